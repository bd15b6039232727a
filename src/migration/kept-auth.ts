/** Which users and roles a target gets from a source, and how they differ from those that it has. */
import { shortened } from "../base/text/format";
import { type AuthContents, rootName } from "../state/auth/auth-table";
import { type Loss, lossOf } from "./discard-rules";
import { nameOf, textOf } from "./etcd-users";

const isRoot = ({ name }: { readonly name: Uint8Array }) => Buffer.from(name).toString() === rootName;

/**
 * If only the target has authentication enabled, it keeps its root, because the source may have none, or one whose
 * password was never used.
 */
export function withAuthOf(target: AuthContents | undefined, source: AuthContents): AuthContents {
  if (!target?.enabled || source.enabled) return source;
  return {
    ...source,
    enabled: true,
    users: [...source.users.filter((user) => !isRoot(user)), ...target.users.filter(isRoot)],
    roles: source.roles.some(isRoot) ? source.roles : [...source.roles, ...target.roles.filter(isRoot)],
  };
}

export function entriesOf({ enabled, users, roles }: AuthContents): Map<string, string> {
  const entries = new Map([["the authentication setting", String(enabled)]]);
  for (const user of users)
    entries.set(
      `user ${JSON.stringify(nameOf(user))}`,
      JSON.stringify([user.password.toHex(), user.roles.toSorted()]),
    );
  // The root role has all permissions, whether or not it is listed.
  for (const role of roles.filter((one) => !isRoot(one)))
    entries.set(`role ${JSON.stringify(nameOf(role))}`, role.keyPermission.map(textOf).sort().join());
  return entries;
}

/** Names what would change if the users and roles of `source` were copied to `target`. */
export function accessChanges(target: AuthContents, source: AuthContents): string[] {
  const [before, after] = [entriesOf(target), entriesOf(withAuthOf(target, source))];
  return [...new Set([...before.keys(), ...after.keys()])]
    .filter((name) => before.get(name) !== after.get(name))
    .sort();
}

/**
 * A frozen etcd 3.4 or 3.5 lets any client change users and roles. An administrator's change just before the freeze cannot
 * be distinguished from such a change, so neither is copied.
 */
export function frozenAccessLoss(copied: AuthContents, source: AuthContents): Loss | undefined {
  const changes = accessChanges(copied, source);
  if (changes.length === 0) return undefined;
  const entries = entriesOf(source);
  return lossOf(
    `the frozen source differs from the target in ${shortened(changes.join(", "), 400)}. The source's changes are not copied, because this etcd version lets any client change users and roles while it is frozen`,
    changes.map((name) => entries.get(name)),
  );
}
