/** Leaked secrets that are replaced in files, and setup files that still list them. */
import { mkdirSync, readFileSync, rmdirSync, rmSync } from "node:fs";
import { Auth } from "../../../../src/proto/gen/etcd/rpc_pb";
import type { Setup } from "../../../../src/service/setup/setup";
import { revocationList } from "../../../../src/transport/tls/test-support";
import type { ClusterMember } from "../../../tools/cluster";
import { GrpcClient } from "../../../tools/grpc-client";
import { shuffled } from "../draw";
import { secureUrl } from "../members";
import { newSecret } from "../secrets";
import type { Action, World } from "../world";
import { restart } from "./restarts";
import { takeOverSetupFile } from "./setup-file";

interface Login {
  readonly name: string;
  readonly password: string;
}

/** As if an outdated copy were from before authentication was enabled. */
const open: Setup = { authentication: false };

async function restartWithFile(
  world: World,
  member: ClusterMember,
  logins: readonly Login[],
  more: Setup = {},
): Promise<void> {
  const { secrets, journal } = world;
  const users = logins.map(({ name, password }) => ({
    name,
    passwordFile: secrets.write(`${member.name}-${name}`, password),
  }));
  const path = secrets.write(`${newSecret()}.yaml`, JSON.stringify({ users, ...more }));
  await restart(world, member, [`--apply-file=${path}`]);
  await journal.until(`${member.name} applies its setup file`, async () =>
    member
      .server!.log()
      .split("\n")
      .some((line) => line.includes(path) && /(applied|skipping) the setup file/.test(line)),
  );
}

async function checkRejected({ journal, operator }: World, login: Login): Promise<void> {
  const reply = await journal.until(`the password of ${login.name} is accepted or rejected`, async () => {
    const client = new GrpcClient(operator.anyMember().clientUrl);
    const one = await client.unary(Auth.method.authenticate, login).finally(() => client.close());
    return (one.ok || one.text.includes("authentication failed")) && one;
  });
  journal.check(
    "removed access stays removed",
    reply.ok ? [`the leaked password of ${login.name} works`] : [],
  );
}

/** Changes access outside the file, and then edits the file, rolls it back, and edits an outdated copy. */
async function editAfterChanges(
  world: World,
  member: ClusterMember,
  outdated: ClusterMember,
  login: Login,
): Promise<void> {
  const { operator, journal, pod } = world;
  const apply = (setup: Setup, more = {}) => operator.send("POST", "/apply", { setup, ...more });
  const issuer = (name: string, rules: Record<string, string>, audience = name) => ({
    name: `${login.name}-${name}`,
    url: pod.issuer.url,
    audience: `${login.name}-${audience}`,
    rules: Object.entries(rules).map(([group, user]) => ({ group, user })),
  });
  const role = (access: "read" | "readwrite") => ({
    name: login.name,
    permissions: [{ key: "listed", access }],
  });
  const roles = [role("read")];
  const issuers = [issuer("kept", { a: "root", b: "root", c: "root" }), issuer("deleted", { a: "pod" })];
  await restartWithFile(world, member, [login], { roles, issuers });
  const narrowed = { b: "pod", added: "pod", c: "root" };
  await apply({ issuers: [pod.issuer, issuer("kept", { a: "root", ...narrowed })] }, { prune: true });
  await apply({ roles: [role("readwrite")] });
  await operator.remove(`/users/${login.name}`);
  const edited = [issuer("kept", { b: "root", c: "root" }), issuer("renamed", { a: "pod" }, "deleted")];
  await restartWithFile(world, member, [], { roles, issuers: edited });
  await restartWithFile(world, member, [login], { roles, issuers: edited });
  const newest = issuer("kept", { newest: "pod", b: "root", c: "root" });
  await restartWithFile(world, member, [login], { roles, issuers: edited.with(0, newest) });
  await restartWithFile(world, outdated, [], { ...open, roles, issuers: edited });
  await checkRejected(world, login);
  // The file with the newest rule waits, because the issuer lacks a rule that was removed outside the file.
  for (const setup of [{ roles }, { issuers: [pod.issuer, issuer("kept", narrowed)] }]) {
    const { changes } = (await apply(setup, { dryRun: true, prune: "issuers" in setup })) as {
      changes: object[];
    };
    journal.check(
      "removed access stays removed",
      changes.map((one) => `the edit needs ${JSON.stringify(one)}`),
    );
  }
  await apply({ issuers: [pod.issuer] }, { prune: true });
  await operator.remove(`/roles/${login.name}`);
}

/** Tries a new password on one member, reverts it, and rolls it out from another. Then only `tried` gets a newer one. */
async function rollOutAfterTrial(
  world: World,
  tried: ClusterMember,
  other: ClusterMember,
  login: Login,
): Promise<void> {
  const changed = { ...login, password: newSecret() };
  await restartWithFile(world, other, [login]);
  for (const one of [changed, login]) await restartWithFile(world, tried, [one]);
  for (const member of [other, tried]) await restartWithFile(world, member, [changed]);
  await checkRejected(world, login);
  await restartWithFile(world, tried, [{ ...login, password: newSecret() }]);
}

/** Both actions are calm, because a member that crashes restarts without their flags. */
export const outdatedSetupFile: Action = {
  isCalm: true,
  async run(world) {
    const { members, operator, rng } = world;
    const [first, second] = shuffled(rng, members.serving) as [ClusterMember, ClusterMember];
    const newLogin = (): Login => ({ name: `listed-${rng.below(1_000_000)}`, password: newSecret() });
    const [reset, deleted] = [newLogin(), newLogin()];
    await takeOverSetupFile(world, first);
    await restartWithFile(world, first, [reset]);
    await rollOutAfterTrial(world, first, second, reset);
    await operator.send("POST", "/apply", { setup: { users: [deleted] } });
    await operator.remove(`/users/${deleted.name}`);
    await restartWithFile(world, second, [reset, deleted], open);
    await restartWithFile(world, first, [{ ...reset, password: newSecret() }, deleted]);
    for (const login of [reset, deleted]) await checkRejected(world, login);
    await operator.remove(`/users/${reset.name}`);
    await editAfterChanges(world, first, second, newLogin());
    for (const member of [first, second]) await restart(world, member);
  },
};

/** Revokes a certificate while the member's own key file is unusable. */
async function revokeCertificate(world: World, member: ClusterMember): Promise<void> {
  const { secrets, journal, calendar } = world;
  const { certFile, keyFile } = secrets.authorities.client.issue("leaked", {
    until: new Date(calendar.nowMs() + 3_600_000),
  });
  const tls = { ...secrets.root.tls, cert: readFileSync(certFile), key: readFileSync(keyFile) };
  const connects = async () => {
    const client = new GrpcClient(secureUrl(member), { tls });
    const reply = await client.unary(Auth.method.authStatus, {}).catch(() => undefined);
    client.close();
    return reply?.ok === true;
  };
  const ownKey = readFileSync(`${secrets.directory}/client.pem`);
  await restart(world, member, [
    `--client-crl-file=${secrets.write("crl", revocationList())}`,
    `--key-file=${secrets.write("own.key", ownKey)}`,
  ]);
  await journal.until("the certificate is accepted", connects);
  secrets.write("own.key", "");
  secrets.write("crl", revocationList(tls.cert));
  await journal.until("the revoked certificate is rejected", async () => !(await connects()));
  secrets.write("own.key", ownKey);
}

export const replaceAdminToken: Action = {
  isCalm: true,
  async run(world) {
    const { operator, secrets, journal } = world;
    const [at, leaked, fresh] = [operator.anyMember(), newSecret(), newSecret()];
    const use = (token: string) =>
      operator.call("GET", "/users", { at, headers: { authorization: `Bearer ${token}` } });
    const outcomeOf = (token: string) => use(token).then(() => "accepted", String);
    const isRejected = async (token: string) => (await outcomeOf(token)).includes(": 401 ");
    await restart(world, at, [`--admin-token-file=${secrets.write("admin-token", leaked)}`]);
    await journal.until("the admin token is accepted", () => use(leaked));
    const file = secrets.write("admin-token", fresh);
    await journal.until("the new admin token is accepted", () => use(fresh));
    const outcome = await outcomeOf(leaked);
    journal.check(
      "removed access stays removed",
      outcome.includes(": 401 ") ? [] : [`the replaced admin token: ${outcome}`],
    );
    // Use a directory to make the read fail, because root ignores file permissions.
    rmSync(file);
    mkdirSync(file);
    await journal.until("an unreadable file disables the admin token", () => isRejected(fresh));
    rmdirSync(file);
    secrets.write("admin-token", fresh);
    await journal.until("the restored admin token is accepted", () => use(fresh));
    secrets.write("admin-token", `#${fresh}`);
    for (const token of [fresh, `#${fresh}`])
      await journal.until("a comment disables the admin token", () => isRejected(token));
    const commented = `#!${fresh}`;
    await restart(world, at, [`--admin-token-file=${secrets.write("admin-token", commented)}`]);
    await journal.until("a comment disables the admin token at a start", () => isRejected(commented));
    await revokeCertificate(world, at);
    await restart(world, at);
  },
};
