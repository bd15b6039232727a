/** Leaked secrets that are replaced in files, and setup files that still list them. */
import { mkdirSync, readFileSync, rmdirSync, rmSync } from "node:fs";
import { Auth } from "../../../../src/proto/gen/etcd/rpc_pb";
import type { Setup } from "../../../../src/service/setup/setup";
import { revocationList } from "../../../../src/transport/tls/test-support";
import type { ClusterMember } from "../../../tools/cluster";
import { GrpcClient } from "../../../tools/grpc-client";
import { secureUrl } from "../members";
import { newSecret } from "../secrets";
import type { Action, World } from "../world";
import { restart } from "./restarts";
import { checkLogin, drawMembers, type Login, newLogin, rollOut, tryOnMinority } from "./setup-file";

/** As if an outdated copy were from before authentication was enabled. */
const open: Setup = { authentication: false };

/** Changes access outside the setup file. Then edits the file twice, and starts a member with an outdated copy. */
async function editAfterChanges(
  world: World,
  majority: ClusterMember[],
  outdated: ClusterMember,
): Promise<void> {
  const { operator, journal, pod } = world;
  const login = newLogin(world);
  const apply = (setup: Setup, more = {}) => operator.send("POST", "/apply", { setup, ...more });
  const issuer = (name: string, rules: Record<string, string>) => ({
    name: `${login.name}-${name}`,
    url: pod.issuer.url,
    audience: `${login.name}-${name}`,
    rules: Object.entries(rules).map(([group, user]) => ({ group, user })),
  });
  const role = (access: "read" | "readwrite") => ({
    name: login.name,
    permissions: [{ key: "listed", access }],
  });
  const fileWith = (rules: Record<string, string>, access: "read" | "readwrite"): Setup => ({
    users: [login],
    roles: [role(access)],
    issuers: [issuer("kept", rules), issuer("deleted", { a: "pod" })],
  });
  const first = fileWith({ a: "root", b: "root", c: "root" }, "readwrite");
  await rollOut(world, majority, first);
  const narrowed = { b: "pod", added: "pod", c: "root" };
  await apply({ issuers: [pod.issuer, issuer("kept", { a: "root", ...narrowed })] }, { prune: true });
  await apply({ roles: [role("read")] });
  await operator.remove(`/users/${login.name}`);
  await rollOut(world, majority, fileWith({ b: "root", c: "root" }, "readwrite"));
  await rollOut(world, majority, fileWith({ newest: "pod", b: "root", c: "root" }, "readwrite"));
  await tryOnMinority(world, outdated, { ...first, ...open });
  await checkLogin(world, login, "rejected");
  const setup = { roles: [role("read")] };
  const issuers = { issuers: [pod.issuer, issuer("kept", narrowed)] };
  const changesFor = async (one: Setup, prune: boolean) =>
    ((await apply(one, { dryRun: true, prune })) as { changes: { details: object[] }[] }).changes;
  const changes = [...(await changesFor(setup, false)), ...(await changesFor(issuers, true))];
  // The rule that was removed from the file remains but admits nobody, so that its clients do not match a later rule.
  const isExpected = Bun.deepEquals(
    changes.map(({ details }) => details),
    [[{ field: "rule", before: 'group "a" as ""' }]],
  );
  journal.check(
    "removed access stays removed",
    isExpected ? [] : [`the edit needs ${JSON.stringify(changes)}`],
  );
  await apply({ issuers: [pod.issuer] }, { prune: true });
  await operator.remove(`/roles/${login.name}`);
}

/**
 * Tries a new password on one member, reverts it, and then rolls it out to a majority. Finally, only the first member
 * gets an even newer password.
 */
async function rollOutAfterTrial(
  world: World,
  majority: ClusterMember[],
  login: Login,
  other: Login,
): Promise<void> {
  const [changed, newer] = [newSecret(), newSecret()].map((password) => ({ ...login, password })) as [
    Login,
    Login,
  ];
  const tried = majority[0]!;
  await tryOnMinority(world, tried, { users: [changed, other] });
  await checkLogin(world, changed, "rejected");
  await rollOut(world, [tried], { users: [login, other] });
  await rollOut(world, majority.toReversed(), { users: [changed, other] });
  await tryOnMinority(world, tried, { users: [newer, other] });
  await checkLogin(world, changed, "accepted");
}

/** Both actions are calm, because a member that crashes restarts without their flags. */
export const outdatedSetupFile: Action = {
  isCalm: true,
  async run(world) {
    const { operator } = world;
    const [outdated, ...majority] = drawMembers(world);
    const [reset, deleted] = [newLogin(world), newLogin(world)];
    await rollOut(world, majority, { users: [reset, deleted] });
    await operator.remove(`/users/${deleted.name}`);
    await rollOutAfterTrial(world, majority, reset, deleted);
    await tryOnMinority(world, outdated, { users: [reset, deleted], ...open });
    for (const login of [reset, deleted]) await checkLogin(world, login, "rejected");
    await editAfterChanges(world, majority, outdated);
    for (const member of world.members.serving) await restart(world, member);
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
