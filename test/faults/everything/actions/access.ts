/** Access is granted step by step, and withdrawn in each possible way. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Auth, KV } from "../../../../src/proto/gen/etcd/rpc_pb";
import type { ClusterMember } from "../../../tools/cluster";
import { GrpcClient } from "../../../tools/grpc-client";
import { utf8 } from "../../workloads";
import { change, succeeds, viaCommand, viaRest } from "../change";
import { checkEverywhere, readKeys } from "../checks/effects";
import { shuffled } from "../draw";
import { clearScratch, newName, newPrefix } from "../scratch";
import { newSecret } from "../secrets";
import type { Action, World } from "../world";
import { narrowGroupRules } from "./group-rules";

interface User {
  readonly name: string;
  readonly password: string;
}

const [exists, notFound, notGranted] = [
  { done: /already exists/ },
  { done: /not found/ },
  { done: /not granted/ },
];

export async function addUser(world: World): Promise<User> {
  const [name, password] = [newName("user"), newSecret()];
  const file = world.secrets.write(
    "setup.yaml",
    JSON.stringify({ users: [{ name, passwordEnv: "PASSWORD" }] }),
  );
  const forms = [
    viaRest("POST", "/users", { name, password }),
    viaCommand(["ctl", "user", "add", `${name}:${password}`]),
    viaCommand(["apply", `--file=${file}`], { env: { PASSWORD: password } }),
  ];
  await change(world, "add a user", forms, exists);
  return { name, password };
}

export function deleteUser(world: World, { name }: User): Promise<void> {
  const forms = [viaRest("DELETE", `/users/${name}`), viaCommand(["ctl", "user", "delete", name])];
  return change(world, "delete a user", forms, notFound);
}

async function logIn(at: ClusterMember, user: User): Promise<string> {
  const client = new GrpcClient(at.clientUrl);
  return (await client.call(Auth.method.authenticate, user).finally(() => client.close())).token;
}

export function checkNoLogin(world: World, user: User): Promise<void> {
  const ask = (at: ClusterMember) => succeeds(logIn(at, user), /authentication failed/);
  return checkEverywhere(world, "removed access stays removed", `the login of ${user.name}`, ask, false);
}

/** The second password must replace the first. The operator's certificate keeps working. */
export async function resetRootPassword(world: World): Promise<void> {
  const secretFlag = `--cluster-secret-file=${join(world.secrets.directory, "cluster-secret")}`;
  const reset = async (): Promise<User> => {
    await change(world, "reset root's password", [
      viaCommand(["credentials", "--reset-password", secretFlag]),
    ]);
    const password = readFileSync(join(world.directory, "credentials/root.password"), "utf8").trim();
    return { name: "root", password };
  };
  const [old, current] = [await reset(), await reset()];
  await checkNoLogin(world, old);
  const ask = (at: ClusterMember) => succeeds(logIn(at, current), /authentication failed/);
  await checkEverywhere(world, "access is as granted", "the login of root", ask, true);
}

function addRole(world: World, role: string): Promise<void> {
  const forms = [viaRest("POST", "/roles", { name: role }), viaCommand(["ctl", "role", "add", role])];
  return change(world, "add a role", forms, exists);
}

function grantPermission(world: World, role: string, prefix: string): Promise<void> {
  return change(world, "grant a permission", [
    viaRest("POST", `/roles/${role}/permissions`, { access: "readwrite", prefix }),
    viaCommand(["ctl", "role", "grant-permission", role, "readwrite", prefix, "--prefix"]),
  ]);
}

type Withdrawal = (world: World, grant: { user: string; role: string; prefix: string }) => Promise<void>;

const revokePermission: Withdrawal = (world, { role, prefix }) => {
  const forms = [
    viaRest("DELETE", `/roles/${role}/permissions?prefix=${prefix}`),
    viaCommand(["ctl", "role", "revoke-permission", role, prefix, "--prefix"]),
  ];
  return change(world, "revoke a permission", forms, notGranted);
};

const revokeRole: Withdrawal = (world, { user, role }) => {
  const forms = [
    viaRest("DELETE", `/users/${user}/roles/${role}`),
    viaCommand(["ctl", "user", "revoke-role", user, role]),
  ];
  return change(world, "revoke a role", forms, notGranted);
};

/** A new role with the same name must not return to the old one's users. */
const recreateRole: Withdrawal = async (world, { role, prefix }) => {
  const forms = [viaRest("DELETE", `/roles/${role}`), viaCommand(["ctl", "role", "delete", role])];
  await change(world, "delete a role", forms, notFound);
  await addRole(world, role);
  await grantPermission(world, role, prefix);
};

/** Keeps its tokens for as long as they are valid, so that a member cannot hide a decision that it has cached. */
class Visitor {
  readonly #tokens = new Map<ClusterMember, string>();

  constructor(private readonly user: User) {}

  async mayReadAndWrite(at: ClusterMember, key: string): Promise<boolean[]> {
    const token = this.#tokens.get(at) ?? (await logIn(at, this.user));
    this.#tokens.delete(at);
    const client = new GrpcClient(at.clientUrl);
    const [request, options] = [{ key: utf8(key) }, { timeoutMs: 8_000, metadata: { token } }];
    try {
      const mayRead = await succeeds(client.call(KV.method.range, request, options), /permission denied/);
      const mayWrite = await succeeds(client.call(KV.method.put, request, options), /permission denied/);
      this.#tokens.set(at, token);
      return [mayRead, mayWrite];
    } finally {
      client.close();
    }
  }
}

export const withdrawAccess: Action = {
  async run(world) {
    const user = await addUser(world);
    const newGrant = () => ({ user: user.name, role: newName("role"), prefix: newPrefix() });
    const grants = [newGrant(), newGrant(), newGrant()] as const;
    for (const { role, prefix } of grants) {
      await addRole(world, role);
      await grantPermission(world, role, prefix);
      await change(world, "grant a role", [
        viaRest("PUT", `/users/${user.name}/roles/${role}`),
        viaCommand(["ctl", "user", "grant-role", user.name, role]),
      ]);
    }
    const [visitor, remaining] = [new Visitor(user), new Set(grants)];
    function check(grant: (typeof grants)[number]): Promise<void> {
      const has = remaining.has(grant);
      const ask = async (at: ClusterMember) => {
        // A member that is behind may refuse new access, but must never allow withdrawn access.
        if (has) await readKeys(world, grant.prefix, at);
        return visitor.mayReadAndWrite(at, grant.prefix);
      };
      return checkEverywhere(world, "access is as granted", `access as ${grant.role}`, ask, [has, has]);
    }
    for (const grant of grants) await check(grant);
    world.weather.start();
    const withdrawals = [
      () => revokePermission(world, grants[0]),
      () => revokeRole(world, grants[1]),
      () => recreateRole(world, grants[2]),
    ];
    for (const [at, withdraw] of shuffled(world.rng, [...withdrawals.entries()])) {
      await withdraw();
      remaining.delete(grants[at]!);
      for (const grant of [grants[at]!, ...remaining]) await check(grant);
    }
    await deleteUser(world, user);
    await checkNoLogin(world, user);
    await narrowGroupRules(world);
    await clearScratch(world);
  },
};
