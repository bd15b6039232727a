/** Bad input at the APIs of a leader with TLS and users: it refuses, writes nothing, and stays in office. */
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { refusals } from "../../src/base/errors";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { Auth, KV } from "../../src/proto/gen/etcd/rpc_pb";
import { TestCa } from "../../src/transport/tls/test-support";
import { Cluster, type ClusterMember } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { ensureDebianProgram } from "../tools/install";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, loggedIn, passwordOf } from "../tools/users";
import { guessPasswords, halfHandshakes, idleConnections } from "./strangers";

const cluster = new Cluster({ size: 3, kind: "keelson" });
const key = Buffer.from("apps/a");
let leader: ClusterMember;
let client: GrpcClient;
let expected: Awaited<ReturnType<typeof standing>>;

async function standing() {
  const { header, authRevision } = await client.call(
    Auth.method.authStatus,
    {},
    await loggedIn(client, "root"),
  );
  return { term: header!.raftTerm, revision: header!.revision, authRevision };
}

/** What a good client does: it logs in, and writes. */
async function put(): Promise<void> {
  await client.call(KV.method.put, { key }, await loggedIn(client, "alice"));
  expected.revision++;
}

beforeAll(async () => {
  const { certFile, keyFile } = new TestCa(scratchDir("strangers")).issue("server");
  cluster.founders = [await cluster.newMember(), await cluster.newMember(), await cluster.newMember()];
  for (const member of cluster.members) {
    const urls = `${member.clientUrl},https://127.0.0.1:${member.clientPort}`;
    await member.launch({
      flags: [
        `--listen-client-urls=${urls}`,
        `--cert-file=${certFile}`,
        `--key-file=${keyFile}`,
        "--audit-log=stdout",
        "--log-level=debug",
      ],
    });
  }
  await cluster.ready(60_000);
  leader = await cluster.leader();
  client = new GrpcClient(leader.clientUrl);
  await enableUsers(client, { alice: [Type.READWRITE, "apps/"] });
});

beforeEach(async () => void (expected = await standing()));
afterEach(async () => expect(await standing()).toEqual(expected));

afterAll(async () => {
  client.close();
  await cluster.kill();
});

test("the server survives malformed tokens and headers", async () => {
  for (const token of [
    "",
    ".",
    "a.",
    "a.-1",
    "a.999999999999999",
    "a.1e400",
    "e30.e30.",
    "%00",
    "x".repeat(8_000),
  ]) {
    expect(await client.unary(KV.method.put, { key }, { metadata: { token } })).toMatchObject({
      text: refusals.invalidAuthToken.text,
    });
    for (const authorization of [
      `Bearer ${token}`,
      `Basic ${token}`,
      `Basic ${btoa(`:${token}`)}`,
      `Digest ${token}`,
    ]) {
      const { status } = await fetch(`${leader.clientUrl}/api/v1/kv/apps/a`, {
        method: "PUT",
        body: "1",
        headers: { authorization },
      });
      expect(status).toBeOneOf([401, 429]);
    }
  }
});

test("the server survives malformed permissions and huge passwords", async () => {
  const root = await loggedIn(client, "root");
  const password = "p".repeat(1_000_000);
  const replies = await Promise.all([
    client.unary(Auth.method.roleGrantPermission, { name: "alice" }, root),
    client.unary(Auth.method.roleGrantPermission, { name: "alice", perm: { key, rangeEnd: key } }, root),
    client.unary(Auth.method.userAdd, { name: "huge", password }, root),
    client.unary(Auth.method.authenticate, { name: "root", password }),
    client.unary(Auth.method.authenticate, { name: password }),
  ]);
  const { permissionNotGiven, invalidAuthMgmt, passwordTooLong, authFailed } = refusals;
  expect(replies).toMatchObject([
    permissionNotGiven,
    invalidAuthMgmt,
    passwordTooLong,
    authFailed,
    authFailed,
  ]);
});

test("a user can log in during 1,000 bad logins per second from the same address", async () => {
  const answers = new Map<string, number>();
  const stop = guessPasswords(leader.clientPort, "alice", answers);
  try {
    await until("logins are throttled", () => leader.server!.log().includes(refusals.tooManyLogins.text));
    // The throttle prefers the connection with the fewest attempts. At its first, a guesser looks like a good client.
    await until(
      "all guessers have tried often",
      () => (answers.get(refusals.tooManyLogins.text) ?? 0) >= 200,
      60_000,
    );
    for (let round = 0; round < 50; round++) await put();
  } finally {
    await stop();
  }
  expect(leader.server!.log()).not.toMatch(/Auth\/Authenticate.*"code":[1-9].*request stats/);
  expect([...answers.keys()].sort()).toEqual([refusals.authFailed.text, refusals.tooManyLogins.text]);
  expect(answers.get(refusals.authFailed.text)! * 20).toBeLessThan(answers.get(refusals.tooManyLogins.text)!);
  expect(leader.server!.log().match(/"user":"alice".*"refused"/g)!.length).toBeLessThan(10);
});

test("the server survives 5,000 idle TLS connections and stalled handshakes", async () => {
  const sockets = [
    ...(await idleConnections(leader.clientPort, 5_000)),
    ...(await halfHandshakes(leader.clientPort, 200)),
  ];
  expect(
    (await fetch(`https://127.0.0.1:${leader.clientPort}/health`, { tls: { rejectUnauthorized: false } }))
      .status,
  ).toBe(200);
  await put();
  expect(sockets.slice(0, 5_000).filter(({ destroyed }) => destroyed).length).toBe(0);
  for (const socket of sockets) socket.destroy();
  for (let round = 0; round < 20; round++) await put();
});

test("TLS renegotiation closes the connection", async () => {
  const command = [
    ensureDebianProgram("openssl"),
    "s_client",
    "-tls1_2",
    "-connect",
    `127.0.0.1:${leader.clientPort}`,
  ];
  const openssl = Bun.spawn(command, { stdin: "pipe", stdout: "ignore", stderr: "pipe" });
  await openssl.stdin.write("R\n");
  await openssl.stdin.flush();
  expect(await new Response(openssl.stderr).text()).toMatch(
    /RENEGOTIATING\n.*(no renegotiation|unexpected eof|errno)/,
  );
});

test("CVE-2021-28235: no password is in the log at level debug, or on a page that needs no login", async () => {
  const pages = ["/debug/vars", "/debug/requests", "/metrics"].map(async (path) =>
    (await fetch(leader.clientUrl + path)).text(),
  );
  for (const text of [readFileSync(leader.logFile, "utf8"), ...(await Promise.all(pages))])
    expect(text.includes(passwordOf(""))).toBe(false);
});
