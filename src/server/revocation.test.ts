/** Revoking a credential ends the calls that are open with it. */
import { afterEach, describe, expect, setSystemTime, test } from "bun:test";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { signedIn } from "../../test/console/signing-in";
import { Visitor } from "../../test/console/visitor";
import { at, RestHarness } from "../../test/rest/harness";
import { GrpcClient, refusal, statusOfReply } from "../../test/tools/grpc-client";
import { scratchDir } from "../../test/tools/server";
import { until } from "../../test/tools/until";
import { enableUsers, loggedIn, passwordOf } from "../../test/tools/users";
import type { RefusalName } from "../base/errors";
import { Permission_Type as Type } from "../proto/gen/etcd/auth_pb";
import { Election } from "../proto/gen/etcd/election_pb";
import { Lock } from "../proto/gen/etcd/lock_pb";
import { Auth, KV, Lease, Maintenance } from "../proto/gen/etcd/rpc_pb";

const bytes = (text: string) => Buffer.from(text);
const alice = { alice: [Type.READWRITE, "a"] } as const;
const basic = (user: string) => `Basic ${btoa(`${user}:${passwordOf(user)}`)}`;
type Login = { readonly metadata?: Record<string, string> };

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  setSystemTime();
  for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
});

async function start(...flags: string[]) {
  const server = await RestHarness.start(["--bcrypt-cost=4", ...flags]);
  const client = new GrpcClient(server.url);
  cleanups.push(
    () => server.stop(),
    () => client.close(),
  );
  return { server, client };
}

/** Opens a keep-alive and an observer, and queues a lock and a campaign behind a holder. */
async function openCalls(client: GrpcClient, login: Login, root: Login) {
  const name = bytes("a");
  for (const ID of [1n, 2n, 3n]) await client.call(Lease.method.leaseGrant, { ID, TTL: 3_600n }, login);
  const holder = await client.call(Lock.method.lock, { name, lease: 1n }, root);
  const keepAlive = client.stream(Lease.method.leaseKeepAlive, login);
  keepAlive.send({ ID: 2n });
  const observer = client.stream(Election.method.observe, login);
  observer.send({ name });
  await Promise.all([keepAlive.next(), observer.next()]);
  const queued = async (as: Login) =>
    (await client.call(KV.method.range, { key: name, rangeEnd: bytes("b") }, as)).count;
  const lock = client.unary(Lock.method.lock, { name, lease: 2n }, login);
  await until("the lock waits", async () => (await queued(root)) === 2n);
  const campaign = client.unary(Election.method.campaign, { name, lease: 3n }, login);
  await until("the campaign waits", async () => (await queued(root)) === 3n);
  return { holder, keepAlive, observer, lock, campaign, queued };
}

const revocations: [string, RefusalName, (client: GrpcClient, root: Login) => Promise<unknown>][] = [
  [
    "changing the password",
    "invalidAuthToken",
    (client, root) => client.call(Auth.method.userChangePassword, { name: "alice", password: "new" }, root),
  ],
  [
    "deleting the user",
    "invalidAuthToken",
    (client, root) => client.call(Auth.method.userDelete, { name: "alice" }, root),
  ],
  [
    "revoking the role",
    "permissionDenied",
    (client, root) => client.call(Auth.method.userRevokeRole, { name: "alice", role: "alice" }, root),
  ],
];

describe("keep-alives, observers, and waiting locks and campaigns", () => {
  test.each(revocations)("are closed and dequeued after %s", async (_what, reason, revoke) => {
    const { client } = await start();
    await enableUsers(client, alice);
    const root = await loggedIn(client, "root");
    const open = await openCalls(client, await loggedIn(client, "alice"), root);
    await revoke(client, root);
    expect(await open.observer.ended()).toEqual(refusal(reason));
    for (const reply of [await open.lock, await open.campaign])
      expect(statusOfReply(reply)).toEqual(refusal(reason));
    expect(await open.queued(root)).toBe(1n);
    // A keep-alive stream belongs to no lease, so its permission is checked with each request.
    if (reason === "permissionDenied") open.keepAlive.send({ ID: 1n });
    expect(await open.keepAlive.ended()).toEqual(refusal(reason));
  });

  test("are closed when authentication is enabled, if they are unauthenticated", async () => {
    const { client } = await start();
    const open = await openCalls(client, {}, {});
    await enableUsers(client);
    const expected = refusal("authJustEnabled");
    expect([await open.keepAlive.ended(), await open.observer.ended()]).toEqual([expected, expected]);
    expect([await open.lock, await open.campaign].map(statusOfReply)).toEqual([expected, expected]);
    expect(await open.queued(await loggedIn(client, "root"))).toBe(1n);
  });

  test("continue when their JWT expires, and when other users change", async () => {
    const keyFile = join(scratchDir("revocation"), "jwt.key");
    writeFileSync(keyFile, "the key that signs tokens");
    const { client } = await start(`--auth-token=jwt,sign-method=HS256,priv-key=${keyFile}`);
    await enableUsers(client, alice);
    const login = await loggedIn(client, "alice");
    const open = await openCalls(client, login, login);
    setSystemTime(Date.now() + 3_600_000);
    await client.call(Auth.method.roleAdd, { name: "other" }, await loggedIn(client, "root"));
    expect(await client.unary(KV.method.range, { key: bytes("a") }, login)).toMatchObject(
      refusal("invalidAuthToken"),
    );
    open.keepAlive.send({ ID: 2n });
    expect((await open.keepAlive.next()).TTL).toBe(3_600n);
    const root = await loggedIn(client, "root");
    await client.call(Lock.method.unlock, { key: open.holder.key }, root);
    expect((await open.lock).ok).toBe(true);
    expect((await open.observer.next()).kv?.lease).toBe(2n);
    await client.call(Lease.method.leaseRevoke, { ID: 2n }, root);
    expect((await open.campaign).ok).toBe(true);
  });
});

test("a restore that changes a password ends that user's streams", async () => {
  const { server, client } = await start();
  await enableUsers(client, alice);
  async function post(path: string, body: object) {
    const headers = { authorization: basic("root"), "content-type": "application/json" };
    const response = await fetch(`${server.url}/api/v1${path}`, {
      method: "POST",
      headers,
      body: JSON.stringify(body),
    });
    return { isAccepted: response.ok, json: await response.json() };
  }
  await post("/snapshots", {});
  let preview = "";
  await until("the snapshot can be opened", async () => {
    const { isAccepted, json } = await post("/previews", {});
    preview = at(json, "id");
    return isAccepted;
  });
  const user = { name: "alice", password: "new" };
  await client.call(Auth.method.userChangePassword, user, await loggedIn(client, "root"));
  const { token } = await client.call(Auth.method.authenticate, user);
  const keepAlive = client.stream(Lease.method.leaseKeepAlive, { metadata: { token } });
  keepAlive.send({ ID: 1n });
  await keepAlive.next();
  await until(
    "the restore starts",
    async () => (await post(`/previews/${preview}/restore`, { withUsers: true })).isAccepted,
  );
  expect(await keepAlive.ended(60_000)).toEqual(refusal("invalidAuthToken"));
});

/** Starts a download over HTTP/1.1 and reads nothing. The returned function reads what the server still sends. */
async function stalledDownload({ url }: RestHarness, target: string, authorization?: string) {
  const socket = connect(Number(new URL(url).port), "127.0.0.1");
  cleanups.push(() => socket.destroy());
  const login = authorization === undefined ? "" : `Authorization: ${authorization}\r\n`;
  const headers = `Host: 127.0.0.1\r\n${login}Accept: application/x-ndjson\r\nConnection: close`;
  socket.write(`GET ${target} HTTP/1.1\r\n${headers}\r\n\r\n`);
  socket.on("error", () => socket.destroy());
  await once(socket, "readable");
  await until("the body has begun", () => socket.readableLength >= 4_096);
  return async (): Promise<string> => {
    let text = "";
    socket.on("data", (piece: Buffer) => (text += piece.toString("latin1")));
    await until("the download ends", () => socket.closed);
    return text;
  };
}

test("downloads end when authentication is enabled, and when their user loses the role", async () => {
  const { server, client } = await start();
  const value = Buffer.alloc(1024 ** 2, "v");
  for (const name of [...Array(48).keys(), "last"])
    await client.call(KV.method.put, { key: bytes(`a/${name}`), value });
  async function endsAfter(revoke: () => Promise<unknown>, reason: RefusalName, user?: string) {
    const login = user === undefined ? {} : await loggedIn(client, user);
    const snapshot = client.stream(Maintenance.method.snapshot, login);
    snapshot.send({});
    // The test client can only pause streams. On the wire, a unary response is a stream with one message.
    const unaryRange = { ...KV.method.range, methodKind: "server_streaming" } as const;
    const ranges = [client.stream(KV.method.rangeStream, login), client.stream(unaryRange, login)];
    for (const range of ranges) {
      range.send({ key: bytes("a"), rangeEnd: bytes("b") });
      range.http2Stream.end();
    }
    const streams = [snapshot, ...ranges];
    for (const stream of streams) stream.http2Stream.pause();
    await until("all have begun", () => streams.every((one) => one.http2Stream.readableLength > 0));
    const targets = ["/api/v1/keys?prefix=a/", "/ui/keys/export?prefix=a/&format=ndjson"];
    const downloads = await Promise.all(
      targets.map((target) => stalledDownload(server, target, user && basic(user))),
    );
    await revoke();
    for (const stream of streams) stream.http2Stream.resume();
    const statuses = await Promise.all(streams.map((stream) => stream.ended(60_000)));
    // Revocation cancels the two streaming calls. Range is unary, and fails its next permission check.
    expect(statuses).toEqual([refusal(reason), refusal(reason), refusal("permissionDenied")]);
    for (const rest of downloads) expect((await rest()).includes("a/last")).toBe(false);
  }

  await endsAfter(() => enableUsers(client, { bob: undefined }), "authJustEnabled");
  const root = await loggedIn(client, "root");
  await client.call(Auth.method.userGrantRole, { user: "bob", role: "root" }, root);
  const revoke = () => client.call(Auth.method.userRevokeRole, { name: "bob", role: "root" }, root);
  await endsAfter(revoke, "permissionDenied", "bob");
});

test("signing out ends a watch that the session has opened through the API explorer", async () => {
  const { server, client } = await start();
  await enableUsers(client);
  const visitor = new Visitor(server.url);
  const form = (await visitor.get("/ui/login")).form("/ui/login");
  const home = await visitor.submit(form, { user: "root", token: passwordOf("root") });
  const { formToken } = JSON.parse((await visitor.get("/ui/api/session")).html) as { formToken: string };
  const watch = await visitor.stream("/ui/api/v1/watch?key=a", { "x-form-token": formToken });
  expect(watch.status).toBe(200);
  let hasEnded = false;
  void Promise.allSettled([watch.text()]).then(() => (hasEnded = true));
  await visitor.submit(home.form("/ui/logout"));
  await until("the watch ends", () => hasEnded);
});

test("the console revokes credentials, and shows the result even to a user whom that signs out", async () => {
  const { server, client } = await start();
  await enableUsers(client, alice);
  const login = await loggedIn(client, "alice");
  const open = await openCalls(client, login, await loggedIn(client, "root"));
  const [root, other] = [await signedIn(server.url, "root"), await signedIn(server.url, "alice")];
  for (const [name, visitor] of [
    ["alice", other],
    ["root", root],
  ] as const) {
    const page = await root.get(`/ui/user/revoke-credentials?name=${name}`);
    const { text } = await root.submit(page.form("/ui/user/revoke-credentials"));
    for (const part of [`Credentials of ${name} revoked`, "The password.", "no backups are scheduled"])
      expect(text).toContain(part);
    expect((await visitor.get("/ui/")).title).toBe("Sign in");
  }
  expect(await open.observer.ended()).toEqual(refusal("invalidAuthToken"));
  for (const reply of [await open.lock, await client.unary(KV.method.range, { key: bytes("a") }, login)])
    expect(statusOfReply(reply)).toEqual(refusal("invalidAuthToken"));
  expect(await open.queued(await loggedIn(client, "alice"))).toBe(1n);
});
