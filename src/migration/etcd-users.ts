/** Copies the migration source's users and roles into a running etcd, through its API. This is idempotent. */
import type { Permission, Role, User } from "../proto/gen/etcd/auth_pb";
import type { AuthContents } from "../state/auth/auth-table";
import type { Store } from "./store";

export const nameOf = ({ name }: User | Role): string => Buffer.from(name).toString();
export const textOf = ({ permType, key, rangeEnd }: Permission): string =>
  `${permType} ${key.toHex()} ${rangeEnd.toHex()}`;

/** Only etcd 3.4 and older lack AuthStatus. They would ignore the password hash and set an empty password. */
export const noPasswordImport =
  "--to: etcd 3.4 cannot import user passwords; restore a snapshot with its etcdctl instead";

export async function replaceUsers(target: Store, { enabled, users, roles }: AuthContents): Promise<void> {
  const status = await target.callIfKnown("authStatus", {});
  if (status === undefined) throw new Error(noPasswordImport);
  if (status.enabled && !enabled) await target.call("authDisable", {});
  const otherRoles = new Set((await target.call("roleList", {})).roles);
  const otherUsers = new Set((await target.call("userList", {})).users);
  for (const role of roles) await writeRole(target, role, otherRoles.delete(nameOf(role)));
  for (const user of users) await writeUser(target, user, otherUsers.delete(nameOf(user)));
  for (const name of otherUsers) await target.call("userDelete", { name });
  // Never delete the role "root". A user can have this role even if it is not in the source's role list. Deleting the
  // role would revoke it from that user.
  for (const role of otherRoles) if (role !== "root") await target.call("roleDelete", { role });
  if (enabled && !status.enabled) await target.call("authEnable", {});
}

async function writeRole(target: Store, role: Role, exists: boolean): Promise<void> {
  const name = nameOf(role);
  if (!exists) await target.call("roleAdd", { name });
  if (name === "root") return;
  const missing = new Map(role.keyPermission.map((perm) => [textOf(perm), perm]));
  for (const perm of (await target.call("roleGet", { role: name })).perm) {
    if (!missing.delete(textOf(perm)))
      await target.call("roleRevokePermission", { role: name, key: perm.key, rangeEnd: perm.rangeEnd });
  }
  for (const perm of missing.values()) await target.call("roleGrantPermission", { name, perm });
}

async function writeUser(target: Store, user: User, exists: boolean): Promise<void> {
  const name = nameOf(user);
  const noPassword = user.options?.noPassword === true;
  // etcd accepts a password hash only in UserChangePassword. So a new user first gets a random password.
  if (!exists)
    await target.call("userAdd", {
      name,
      password: noPassword ? "" : crypto.randomUUID(),
      options: { noPassword },
    });
  const held = new Set((await target.call("userGet", { name })).roles);
  for (const role of user.roles)
    if (!held.delete(role)) await target.call("userGrantRole", { user: name, role });
  for (const role of held) await target.call("userRevokeRole", { name, role });
  if (exists || !noPassword)
    await target.call("userChangePassword", { name, hashedPassword: user.password.toBase64() });
}
