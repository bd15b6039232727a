/** Sets up users on a server, and logs them in. */
import { prefixRangeEnd } from "../../src/base/bytes";
import type { Permission_Type } from "../../src/proto/gen/etcd/auth_pb";
import { Auth } from "../../src/proto/gen/etcd/rpc_pb";
import type { GrpcClient } from "./grpc-client";

export const passwordOf = (user: string): string => `the-password-of-${user}`;

/** What a user may do with the keys of a prefix. Undefined for a user without a role. */
type Permitted = readonly [type: Permission_Type, prefix: string] | undefined;

/** Adds root and these users, each with a role of his own name, and turns authentication on. */
export async function enableUsers(
  client: GrpcClient,
  users: Readonly<Record<string, Permitted>> = {},
): Promise<void> {
  for (const [name, permitted] of Object.entries<Permitted>({ ...users, root: undefined })) {
    await client.call(Auth.method.userAdd, { name, password: passwordOf(name) });
    if (permitted === undefined) continue;
    const key = Buffer.from(permitted[1]);
    await client.call(Auth.method.roleAdd, { name });
    await client.call(Auth.method.roleGrantPermission, {
      name,
      perm: { permType: permitted[0], key, rangeEnd: prefixRangeEnd(key) },
    });
    await client.call(Auth.method.userGrantRole, { user: name, role: name });
  }
  await client.call(Auth.method.userGrantRole, { user: "root", role: "root" });
  await client.call(Auth.method.authEnable, {});
}

/** Returns the options with which calls are made as this user. */
export async function loggedIn(client: GrpcClient, name: string): Promise<{ metadata: { token: string } }> {
  const { token } = await client.call(Auth.method.authenticate, { name, password: passwordOf(name) });
  return { metadata: { token } };
}
