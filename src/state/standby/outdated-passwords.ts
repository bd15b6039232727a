/** What happens to suspended passwords when users leave a standby without its source: by promotion, export or restore. */
import type { User } from "../../proto/gen/etcd/auth_pb";
import { type AuthTable, inByteOrder, rootName } from "../auth/auth-table";
import { listText } from "../auth/restored-access";
import { hasOutdatedPasswords, type OutdatedPasswords, type StandbyRecord } from "./record";

/** Undefined unless the record is that of a standby whose passwords and revocations may be outdated. */
export function outdatedPasswordsOf(
  record: StandbyRecord | undefined,
  users: readonly User[],
): OutdatedPasswords | undefined {
  if (record?.role !== "standby" || !hasOutdatedPasswords(record.access)) return undefined;
  const verified = new Set(record.access!.verifiedUsers);
  const nameOf = ({ name }: User): string => Buffer.from(name).toString();
  const suspended = users.filter((user) => user.options?.noPassword !== true && !verified.has(nameOf(user)));
  // Without the administrators' passwords, nobody might be able to set new ones.
  const { removed = [], kept = [] } = Object.groupBy(suspended, ({ password, roles }) =>
    password.length > 0 && roles.includes(rootName) ? "kept" : "removed",
  );
  return { removed: inByteOrder(removed.map(nameOf)), kept: inByteOrder(kept.map(nameOf)) };
}

export function removeOutdatedPasswords(state: {
  readonly standby: { readonly record: StandbyRecord | undefined };
  readonly auth: AuthTable;
}): OutdatedPasswords | undefined {
  const outdated = outdatedPasswordsOf(state.standby.record, state.auth.contents().users);
  state.auth.removePasswords(outdated?.removed ?? []);
  return outdated;
}

export function outdatedPasswordsWarning({ removed, kept }: OutdatedPasswords): string {
  const list = (names: readonly string[]): string => listText(names.map((name) => JSON.stringify(name)));
  return [
    "the standby had not copied its source's latest passwords and revocations",
    ...(removed.length > 0
      ? [`set new passwords for ${list(removed)}, who cannot log in with a password until then`]
      : []),
    ...(kept.length > 0
      ? [`change the passwords of ${list(kept)}, whose earlier ones stay valid because of the root role`]
      : []),
    "repeat any recent revocations of certificates",
  ].join("; ");
}

/** For spreading into the facts about a snapshot or a restore. */
export function warningOf(outdated: OutdatedPasswords | undefined): { readonly warning?: string } {
  return outdated === undefined ? {} : { warning: outdatedPasswordsWarning(outdated) };
}
