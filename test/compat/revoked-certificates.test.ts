/** Revoking the certificates of a cluster with `--secure`. The tests build on each other. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { once } from "node:events";
import { cpSync, readFileSync, renameSync } from "node:fs";
import { join } from "node:path";
import { connect } from "node:tls";
import { Cluster, KV, Lease, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import { issueWithoutGeneration } from "../fixtures/old-certificates";
import type { ClusterMember } from "../tools/cluster";
import { GrpcClient, refusal, statusOfReply } from "../tools/grpc-client";
import { ensureReleased } from "../tools/released";
import { ask, logs, newSecureCluster, quickFlags, type SecureCluster, urlOf } from "../tools/secure-cluster";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";

const folder = scratchDir("revoked-certificates");
const backups = join(folder, "backups");
const key = Buffer.from("a");
const clients: GrpcClient[] = [];
let cluster: SecureCluster;

const filesOf = (dir: string, user: string) => ({
  caFile: join(folder, dir, "ca.crt"),
  certFile: join(folder, dir, `${user}.crt`),
  keyFile: join(folder, dir, `${user}.key`),
});
type Files = ReturnType<typeof filesOf>;
const pemOf = ({ caFile, certFile, keyFile }: Files) => ({
  ca: readFileSync(caFile),
  cert: readFileSync(certFile),
  key: readFileSync(keyFile),
});

async function issue(dir: string, user: string, ...flags: string[]) {
  await cluster.succeeds("credentials", `--dir=${join(folder, dir)}`, `--client=${user}`, ...flags);
  return filesOf(dir, user);
}

function runReleased(...words: string[]) {
  const connection = [`--cluster-secret-file=${cluster.secretFile}`, `--endpoints=${cluster.endpoints}`];
  return Bun.spawn([ensureReleased(), ...words, ...connection], { stdout: "ignore", stderr: "ignore" })
    .exited;
}

const revoke = async (user: string) =>
  JSON.parse(await cluster.succeeds(`ctl user revoke-credentials ${user} -w json`));

/** The distinct HTTP statuses that the members answer with. */
async function statusesOf(files: Files) {
  const answers = cluster.running.map(async (member) => {
    // A linearizable read, so that the member has applied the latest change.
    await ask(member, "/api/v1/users", {}, cluster.rootTls);
    return (await ask(member, "/api/v1/members", {}, files)).status;
  });
  return [...new Set(await Promise.all(answers))];
}

function clientOf(member: ClusterMember, files: Files) {
  clients.push(new GrpcClient(urlOf(member), { tls: pemOf(files) }));
  return clients.at(-1)!;
}

/** An HTTP/1.1 connection that stays open. */
async function openHttp({ clientPort }: ClusterMember, files: Files, session?: Buffer) {
  const socket = connect({
    host: "127.0.0.1",
    port: clientPort,
    ...pemOf(files),
    ...(session && { session }),
  });
  const sessions: Buffer[] = [];
  socket.on("session", (one) => sessions.push(one)).on("error", () => socket.destroy());
  await once(socket, "secureConnect");
  async function status() {
    socket.write("HEAD /api/v1/members HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
    return Number(String(await once(socket, "data")).split(" ")[1]);
  }
  return { socket, sessions, status };
}

async function launchAll(...flags: string[]) {
  await Promise.all(cluster.members.map((member) => cluster.launch(member, { flags })));
  await cluster.voters();
}

beforeAll(async () => {
  cluster = await newSecureCluster({ size: 3, flags: quickFlags });
  cluster.probeTls = cluster.rootTls;
  await launchAll();
  await cluster.succeeds("ctl user add web --no-password");
  await cluster.succeeds("ctl user grant-role web root");
});
afterAll(async () => {
  for (const client of clients) client.close();
  await cluster.kill();
});

test("every member refuses a revoked certificate, also on open connections and resumed sessions", async () => {
  const leaked = await issue("leaked", "web");
  const open = [];
  for (const member of cluster.members) {
    const client = clientOf(member, leaked);
    const [watch, keepAlive] = [
      client.stream(Watch.method.watch),
      client.stream(Lease.method.leaseKeepAlive),
    ];
    watch.send({ requestUnion: { case: "createRequest", value: { key } } });
    keepAlive.send({ ID: 1n });
    await Promise.all([watch.next(), keepAlive.next()]);
    const http = await openHttp(member, leaked);
    expect(await http.status()).toBe(200);
    open.push({ member, client, watch, keepAlive, http });
  }
  expect(await revoke("web")).toMatchObject({
    remainingAccess: [{ kind: "cluster-secret" }],
    backedUp: false,
    backupText: expect.stringContaining("no backups are scheduled"),
  });
  await Promise.all(open.flatMap(({ watch, keepAlive }) => [watch.ended(1_000), keepAlive.ended(1_000)]));
  for (const { member, client, http } of open) {
    const read = await client.unary(KV.method.range, { key, serializable: true });
    expect(statusOfReply(read)).toEqual(refusal("certificateRevoked"));
    const resumed = await openHttp(member, leaked, http.sessions[0]);
    expect([await http.status(), await resumed.status(), resumed.socket.isSessionReused()]).toEqual([
      401,
      401,
      true,
    ]);
    for (const { socket } of [http, resumed]) socket.destroy();
  }
  expect(await statusesOf(await issue("renewed", "web"))).toEqual([200]);
  expect(await cluster.succeeds("audit --kind=change")).toContain("/users/web/revoke-credentials");
});

test("root's certificates are revoked, also those of 0.4.0, but commands with the secret keep working", async () => {
  const issued = [await issue("root", "root", "--days=2")];
  for (const days of [2, 365]) {
    issueWithoutGeneration(cluster.secretFile, join(folder, `${days}`), "root", days);
    issued.push({ ...filesOf(`${days}`, "root"), caFile: issued[0]!.caFile });
  }
  for (const files of issued) expect(await statusesOf(files)).toEqual([200]);
  const output = await cluster.succeeds("ctl user revoke-credentials root");
  expect(output).toContain("Still accepted:\n  The password.");
  for (const files of issued) expect(await statusesOf(files)).toEqual([401]);
  await cluster.succeeds("ctl put a 1");
  expect(await runReleased("ctl", "put", "a", "2")).toBe(0);
});

test("a name that cannot be part of a URL is not blamed on the server's release", async () => {
  for (const [name, cause] of [
    ["", "requires a user name"],
    ["..", "use the console"],
  ] as const)
    expect((await cluster.run("ctl user revoke-credentials", name)).error).toContain(cause);
});

test("a certificate can be issued offline, with a warning", async () => {
  cpSync(join(folder, "renewed"), join(folder, "copy"), { recursive: true });
  const unused = `--endpoints=unixs://${join(folder, "none.sock")}`;
  for (const [dir, status] of [
    ["copy", 200],
    ["empty", 401],
  ] as const) {
    const result = await cluster.run(
      "credentials --offline --client=web",
      `--dir=${join(folder, dir)}`,
      unused,
    );
    expect(result).toMatchObject({ code: 0, error: expect.stringContaining("warning:") });
    expect(await statusesOf(filesOf(dir, "web"))).toEqual([status]);
  }
});

test("a certificate without a user can do nothing, and a reused name does not revive it", async () => {
  const early = await issue("early", "job");
  const client = clientOf(cluster.members[0]!, early);
  const replies = [
    await client.unary(Cluster.method.memberList, {}),
    await client.unary(Lease.method.leaseGrant, { TTL: 60n }),
  ];
  for (const reply of replies) expect(statusOfReply(reply)).toEqual(refusal("permissionDenied"));
  await cluster.succeeds("ctl user add job --no-password");
  expect(await statusesOf(early)).toEqual([200]);
  await cluster.succeeds("ctl user delete job");
  const later = await issue("later", "job");
  await cluster.succeeds("ctl user add job --no-password");
  expect([await statusesOf(early), await statusesOf(later)]).toEqual([[401], [200]]);
});

test("a revocation that is reported as backed up survives the loss of all members", async () => {
  await cluster.succeeds("backup schedule set --when=daily --log-interval=1h", `--to=${backups}`);
  await cluster.succeeds("backup now");
  renameSync(backups, `${backups}.away`);
  expect(await revoke("root")).toMatchObject({ backedUp: false });
  cpSync(`${backups}.away`, backups, { recursive: true });
  await cluster.succeeds("backup now");
  await until("the revocation is backed up", async () => (await revoke("web")).backedUp);
  const current = await issue("current", "web");
  await Promise.all(cluster.members.map((member) => cluster.wipe(member)));
  await launchAll(`--restore-from=${backups}`, "--client-cert-auth");
  expect(await statusesOf(current)).toEqual([200]);
  for (const member of cluster.members) {
    await expect(ask(member, "/api/v1/members", {}, filesOf("renewed", "web"))).rejects.toThrow();
    await logs(member, "the client certificate has been revoked");
  }
});

test("where a certificate is required, a revoked one loses its connection, so it cannot carry a password", async () => {
  const { socket, status } = await openHttp(cluster.members[0]!, filesOf("current", "web"));
  expect(await status()).toBe(200);
  await revoke("web");
  await until("the connection is closed", () => socket.closed, 1_000);
});
