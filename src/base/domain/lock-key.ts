/** Recognizes the keys of locks and elections. Members apply this rule to log entries, so a change needs a new feature level. */
import { hexId, type LeaseId } from "../ids";

/** etcd's locks and elections name a contender's key after its lease. The JavaScript library writes the ID in decimal. */
export const isLockKey = (key: string, lease: LeaseId): boolean =>
  lease !== 0n && (key.endsWith(`/${hexId(lease)}`) || key.endsWith(`/${lease}`));
