/**
 * When users leave a standby without its source, by a promotion, a snapshot or a restore, its suspended passwords become
 * valid again. Every such command says so.
 */
import { hasOutdatedPasswords, type StandbyRecord } from "./record";

export const outdatedPasswordsWarning =
  "the standby may lack its source's latest passwords and revocations, so wherever its users take effect, earlier ones are valid again, and new users have no password; repeat recent password changes and revocations";

export function suspendsPasswords(record: StandbyRecord | undefined): boolean {
  return record?.role === "standby" && hasOutdatedPasswords(record.access);
}

/** etcd 3.4 does not report a changed password, so its standby cannot know whether the copied ones are current. */
export function missesPasswordChanges(record: StandbyRecord | undefined): boolean {
  return record?.role === "standby" && record.access?.hasUsers === true && record.access.revision === 0;
}

export function mayHaveOldPasswords(record: StandbyRecord | undefined): boolean {
  return suspendsPasswords(record) || missesPasswordChanges(record);
}

/** For spreading into the facts about a snapshot or a restore. */
export function warningOf(isOutdated: boolean | undefined): { readonly warning?: string } {
  return isOutdated === true ? { warning: outdatedPasswordsWarning } : {};
}
