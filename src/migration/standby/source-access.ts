/** Reads the source's users and roles through its API, which does not return password hashes. */
import { create } from "@bufbuild/protobuf";
import { wasRefused } from "../../client/grpc-client";
import { RoleSchema, UserSchema } from "../../proto/gen/etcd/auth_pb";
import { type AuthContents, rootName } from "../../state/auth/auth-table";
import type { SourceAccess } from "../../state/standby/record";
import { entriesOf } from "../kept-auth";
import { ignoring, inParallel } from "../cluster-reader";
import type { StandbySource } from "./source";

export interface AccessReading extends Pick<SourceAccess, "version" | "revision" | "isEnabled"> {
  /** Takes a request for each user and each role. */
  contents(): Promise<AuthContents>;
}

const requestsAtOnce = 8;

export async function readAccess(source: StandbySource): Promise<AccessReading> {
  const status = await source.callIfKnown("authStatus", {});
  if (status === undefined) return readEtcd34(source);
  const { enabled, authRevision: revision } = status;
  return {
    // Enabling authentication does not raise the auth revision.
    version: `${revision} ${enabled}`,
    revision: Number(revision),
    isEnabled: enabled,
    contents: async () => ({ enabled, revision, ...(await listAccounts(source)) }),
  };
}

/** etcd 3.4 has no AuthStatus RPC. So its version is a hash of the users and roles, which ignores passwords. */
async function readEtcd34(source: StandbySource): Promise<AccessReading> {
  const accounts = await listAccounts(source);
  const enabled = accounts.users.length > 0 && (await source.requiresLogin());
  const contents = { enabled, revision: 0n, ...accounts };
  const version = Bun.SHA256.hash([...entriesOf(contents)].map(String).sort().join("\n"), "base64");
  return { version, revision: 0, isEnabled: enabled, contents: async () => contents };
}

/** A concurrent change may be missed. It changes the version, so the next reading finds it. */
async function listAccounts(source: StandbySource): Promise<Pick<AuthContents, "users" | "roles">> {
  const accounts: Pick<AuthContents, "users" | "roles"> = { users: [], roles: [] };
  await inParallel((await source.call("userList", {})).users, requestsAtOnce, async (name) => {
    const user = await source.call("userGet", { name }).catch(ignoring("userNotFound"));
    if (user)
      accounts.users.push(create(UserSchema, { name: Buffer.from(name), roles: user.roles, options: {} }));
  });
  await inParallel((await source.call("roleList", {})).roles, requestsAtOnce, async (name) => {
    const role = await source.call("roleGet", { role: name }).catch(ignoring("roleNotFound"));
    // The API reports a permission for the root role that is not stored.
    const keyPermission = name === rootName ? [] : role?.perm;
    if (keyPermission) accounts.roles.push(create(RoleSchema, { name: Buffer.from(name), keyPermission }));
  });
  return accounts;
}

/** What to do if the source has rejected the standby's credentials, or the lack of them. Undefined for other errors. */
export function adviceOnDenial(error: unknown): string | undefined {
  if (wasRefused(error, "authFailed"))
    return "check --standby-user and --standby-password-file; the user must exist on the source, and have that password";
  if (wasRefused(error, "noPasswordUser"))
    return "use --standby-cert and --standby-key instead of --standby-user, or set that user's password on the source";
  if (wasRefused(error, "certificateRevoked"))
    return "issue a new certificate on the source, and replace the files of --standby-cert and --standby-key";
  if (wasRefused(error, "userEmpty", "userNotFound", "permissionDenied"))
    return "set --standby-user or --standby-cert to a user with the source's root role";
  return undefined;
}
