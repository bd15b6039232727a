/** Who a client is, how long its login lasts, and what other users can learn. */
import { afterEach, describe, expect, test } from "bun:test";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { create, toBinary } from "@bufbuild/protobuf";
import { GrpcClient as OwnClient } from "../../src/client/grpc-client";
import { Watcher } from "../../src/client/watcher";
import { pages } from "../../src/console/pages";
import { GrpcCode, refusals } from "../../src/base/errors";
import { hex16 } from "../../src/base/ids";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { Lock } from "../../src/proto/gen/etcd/lock_pb";
import { Auth, KV, Lease, Maintenance, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import { operations } from "../../src/rest/operations/all";
import { TestCa } from "../../src/transport/tls/test-support";
import { signedIn } from "../console/signing-in";
import { Etcdctl } from "../tools/etcdctl";
import { frame, GrpcClient, methodPath } from "../tools/grpc-client";
import { freePorts, scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, loggedIn, passwordOf } from "../tools/users";
import { RestHarness } from "../rest/harness";

const bytes = (text: string) => Buffer.from(text);
const basic = (user: string) => ({ authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}` });
const invalidToken = { code: GrpcCode.unauthenticated, text: refusals.invalidAuthToken.text };
const jwtSecret = "the key that signs tokens";
const jwtKeyFile = join(scratchDir("identity"), "jwt.key");
writeFileSync(jwtKeyFile, jwtSecret);
const jwtFlag = `--auth-token=jwt,sign-method=HS256,priv-key=${jwtKeyFile}`;

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
});

async function start(...flags: string[]) {
  const server = await startKeelson({ flags: ["--bcrypt-cost=4", ...flags] });
  const client = new GrpcClient(server.url);
  cleanups.push(
    () => server.kill(),
    () => client.close(),
  );
  const rest = (user: string, method: string, path: string, body?: unknown, headers = {}) =>
    fetch(`${server.url}/api/v1${path}`, {
      method,
      headers: {
        ...basic(user),
        ...headers,
        ...(body !== undefined && { "content-type": "application/json" }),
      },
      ...(body !== undefined && { body: JSON.stringify(body) }),
    });
  return { server, client, rest };
}

async function watching(client: GrpcClient, key: string, login = {}) {
  const watch = client.stream(Watch.method.watch, login);
  watch.send({ requestUnion: { case: "createRequest", value: { key: bytes(key) } } });
  await watch.next();
  return watch;
}

describe.each([
  ["simple tokens", "--auth-token=simple"],
  ["JWTs", jwtFlag],
])("with %s", (_kind, flag) => {
  test("a password change invalidates only that user's tokens and streams", async () => {
    const { client, rest } = await start(flag);
    for (let at = 0; at < 8; at++)
      await client.call(KV.method.put, { key: bytes(`large/${at}`), value: Buffer.alloc(1024 ** 2, at) });
    await enableUsers(client, { alice: [Type.READ, "a"] });
    const old = await loggedIn(client, "root");
    const [ofRoot, ofAlice] = [
      await watching(client, "a", old),
      await watching(client, "a", await loggedIn(client, "alice")),
    ];
    const overRest = await rest("root", "GET", "/watch?key=a");
    // As in etcd, other changes of users and roles do not keep root's token from administering.
    for (const name of ["one", "two"]) await client.call(Auth.method.roleAdd, { name }, old);
    const download = client.stream(Maintenance.method.snapshot, old);
    download.send({});
    await download.next();
    download.http2Stream.pause();

    await client.call(Auth.method.userChangePassword, { name: "root", password: "new" }, old);

    download.http2Stream.resume();
    const snapshot = client.stream(Maintenance.method.snapshot, old);
    snapshot.send({});
    snapshot.halfClose();
    const reset = await client.unary(Auth.method.userChangePassword, { name: "root", password: "mine" }, old);
    expect(reset).toMatchObject(invalidToken);
    expect(await client.unary(Auth.method.userGet, { name: "root" }, old)).toMatchObject(invalidToken);
    expect(await client.unary(Lease.method.leaseGrant, { TTL: 60n }, old)).toMatchObject(invalidToken);
    for (const stream of [ofRoot, snapshot, download]) {
      await until("the stream ends", () => stream.status !== undefined);
      expect(stream.status).toEqual(invalidToken);
    }
    const { token } = await client.call(Auth.method.authenticate, { name: "root", password: "new" });
    await client.call(KV.method.put, { key: bytes("a") }, { metadata: { token } });
    expect((await ofAlice.next()).events).toHaveLength(1);
    expect(await overRest.text()).not.toContain("change");
  });
});

test("a password change aborts downloads from REST and the console", async () => {
  const { server, client } = await start();
  const value = Buffer.alloc(1024 ** 2, "v");
  for (const name of [...Array(24).keys(), "last"])
    await client.call(KV.method.put, { key: bytes(`a/${name}`), value });
  await enableUsers(client, { alice: [Type.READ, "a"] });
  const downloads = ["/api/v1/keys?prefix=a/", "/ui/keys/export?prefix=a/&format=ndjson"].map(
    async (target) => {
      const socket = connect(Number(new URL(server.url).port), "127.0.0.1");
      cleanups.push(() => socket.destroy());
      const { authorization } = basic("alice");
      const headers = `Host: 127.0.0.1\r\nAuthorization: ${authorization}\r\nAccept: application/x-ndjson\r\nConnection: close`;
      socket.write(`GET ${target} HTTP/1.1\r\n${headers}\r\n\r\n`);
      // The server resets the connection, so that the client can tell that the download is incomplete.
      socket.on("error", () => socket.destroy());
      await once(socket, "readable");
      await until("the first key has followed the headers", () => socket.readableLength >= 4_096);
      return socket;
    },
  );
  const sockets = await Promise.all(downloads);
  await client.call(
    Auth.method.userChangePassword,
    { name: "alice", password: "new" },
    await loggedIn(client, "root"),
  );
  for (const socket of sockets) {
    let text = "";
    socket.on("data", (piece: Buffer) => (text += piece.toString("latin1")));
    await until("the download ends", () => socket.closed);
    expect([text.slice(0, 12), text.includes("a/0"), text.includes("a/last")]).toEqual([
      "HTTP/1.1 200",
      true,
      false,
    ]);
  }
});

test("a JWT is refused with padding, with a future revision, or from before its user was recreated", async () => {
  const { client } = await start(jwtFlag);
  await enableUsers(client, { alice: undefined });
  const [root, alice] = [await loggedIn(client, "root"), await loggedIn(client, "alice")];
  const { authRevision } = await client.call(Auth.method.authStatus, {}, root);
  const signed = (revision: bigint): string => {
    const content = [{ alg: "HS256" }, { username: "root", revision: Number(revision) }]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".");
    return `${content}.${createHmac("sha256", jwtSecret).update(content).digest("base64url")}`;
  };
  const put = (token: string) => client.unary(KV.method.put, { key: bytes("a") }, { metadata: { token } });
  expect(await put(signed(authRevision))).toMatchObject({ ok: true });
  for (const token of [signed(authRevision + 1n), signed(-1n), `${signed(authRevision)}=`])
    expect(await put(token)).toMatchObject(invalidToken);
  await client.call(Auth.method.userDelete, { name: "alice" }, root);
  await client.call(Auth.method.userAdd, { name: "alice", password: "another" }, root);
  await client.call(Auth.method.userGrantRole, { user: "alice", role: "root" }, root);
  expect(await client.unary(Auth.method.userList, {}, alice)).toMatchObject(invalidToken);
});

test("after auth enable, a watch with credentials resumes and misses nothing, and one without fails", async () => {
  const { server, client } = await start();
  const [named, anonymous] = await Promise.all([
    Etcdctl.for(server.url, [`--user=root:${passwordOf("root")}`]),
    Etcdctl.for(server.url),
  ]);
  const [resuming, failing] = [
    named.start(["watch", "a", "--rev=1"]),
    anonymous.start(["watch", "a", "--rev=1"]),
  ];
  cleanups.push(() => Promise.all([resuming.interrupt(), failing.interrupt()]));
  await client.call(KV.method.put, { key: bytes("a"), value: bytes("before") });
  for (const watch of [resuming, failing]) await watch.until((output) => output.includes("before"), 30_000);
  // The client of `keelson ctl`.
  const own = new OwnClient({
    endpoints: [server.url],
    login: { name: "root", password: passwordOf("root") },
  });
  cleanups.push(() => own.close());
  const responses = new Watcher(own, { key: bytes("a") })[Symbol.asyncIterator]();
  await responses.next();
  await enableUsers(client);
  await client.call(
    KV.method.put,
    { key: bytes("a"), value: bytes("after") },
    await loggedIn(client, "root"),
  );
  expect(await resuming.until((output) => output.includes("after"), 30_000)).toBe(
    "PUT\na\nbefore\nPUT\na\nafter\n",
  );
  expect((await responses.next()).value).toMatchObject({ created: true, canceled: false });
  expect((await responses.next()).value).toMatchObject({ events: [{ kv: { version: 2n } }] });
  const { stdout, stderr } = await failing.done;
  expect(stdout).not.toContain("after");
  expect(stderr).toContain(refusals.userEmpty.text);
});

describe("with several users", () => {
  const users = { alice: [Type.READWRITE, "a"], bob: [Type.READWRITE, "b"], guest: undefined } as const;

  test("requests are attributed to the right user", async () => {
    const { server, client, rest } = await start();
    await enableUsers(client, users);

    // Python's etcd3 sends the token twice over TLS.
    const { token } = (await loggedIn(client, "alice")).metadata;
    const request = frame(toBinary(KV.method.put.input, create(KV.method.put.input, { key: bytes("a") })));
    const putWith = async (...tokens: string[]) =>
      (await client.raw(methodPath(KV.method.put), request, { headers: { token: tokens } })).status;
    expect(await putWith(token, token)).toMatchObject({ code: GrpcCode.ok });
    expect(await putWith(token, "wrong")).toMatchObject({ code: GrpcCode.ok });
    expect(await putWith("wrong", token)).toEqual(invalidToken);
    const headers = [1, 2].map((): [string, string] => ["grpc-metadata-token", token]);
    expect(
      (await fetch(`${server.url}/v3/kv/put`, { method: "POST", headers, body: '{"key":"YQ=="}' })).status,
    ).toBe(200);

    const grant = async (user: string) => {
      const answer = await rest(user, "POST", "/leases", { ttl: 60 }, { "idempotency-key": "same" });
      expect(answer.status).toBe(201);
      return ((await answer.json()) as { id: string }).id;
    };
    const [ofAlice, ofBob] = [await grant("alice"), await grant("bob")];
    expect(ofBob).not.toBe(ofAlice);
    expect([await grant("alice"), await grant("bob")]).toEqual([ofAlice, ofBob]);

    expect(await client.call(Auth.method.authStatus, {})).toMatchObject({ enabled: true });
    // A lock without a lease grants one first.
    expect(await client.unary(Lock.method.lock, { name: bytes("a") })).toMatchObject({ ok: false });
    const { leases } = await client.call(Lease.method.leaseLeases, {}, await loggedIn(client, "root"));
    expect(leases).toHaveLength(2);
    expect((await rest("guest", "DELETE", "/alarms/nospace")).status).toBe(403);
    expect((await rest("root", "DELETE", "/alarms/nospace")).status).toBe(200);

    // Only root and the user who started a write job may follow it.
    const alice = await signedIn(server.url, "alice");
    const file = { name: "keys.ndjson", bytes: bytes('{"key":"a/imported","value":"1"}\n') };
    const plan = await alice.submit((await alice.get("/ui/keys/import")).form("/ui/keys/import/preview"), {
      file,
    });
    const job = await alice.ended(await alice.submit(plan.form("/ui/keys/write")));
    expect(job.text).toContain("Keys written");
    const [, id] = /keelson job wait --endpoints \S+ (\S+)/.exec(job.text)!;
    const statusFor = async (user: string) => (await rest(user, "GET", `/jobs/${id}`)).status;
    expect(await Promise.all(["root", "alice", "guest"].map(statusFor))).toEqual([200, 200, 403]);
  });

  test("no page reveals other users' keys or the backup destination to a user without roles", async () => {
    const hidden = "classified";
    const destination = scratchDir(hidden);
    // The second destination fails, so that errors and alarms are checked too.
    const failing = join(destination, "a-file", "backups");
    writeFileSync(join(destination, "a-file"), "");
    const { server, client, rest } = await start(
      "--backup-schedule=1h",
      "--backup-to",
      `${join(destination, "good")},${failing}`,
      `--prevent-empty-start=${destination}`,
    );
    await client.call(KV.method.put, { key: bytes(`${hidden}/key`), value: bytes(hidden) });
    await enableUsers(client, users);
    for (const [name, prefix] of Object.entries({ others: `${hidden}/`, own: "a/", all: undefined }))
      expect((await rest("root", "PUT", `/moments/${name}`, { prefix })).status).toBe(201);
    const momentsOf = async (user: string) => {
      const { moments } = (await (await rest(user, "GET", "/moments")).json()) as {
        moments: { name: string }[];
      };
      return moments.map(({ name }) => name).sort();
    };
    await until("a backup has failed", async () =>
      /^keelson_snapshot_failing.* 1$/m.test(await (await fetch(`${server.url}/metrics`)).text()),
    );

    const leaks: string[] = [];
    const look = (what: string, text: string) => text.includes(hidden) && leaks.push(what);
    for (const path of ["/metrics", "/debug/vars", "/health", "/readyz?verbose", "/livez?verbose"])
      look(path, await (await fetch(server.url + path)).text());
    for (const { path } of operations.filter(({ method, endless }) => method === "GET" && endless !== true))
      look(path, await (await rest("guest", "GET", path.replace(/\{.*?\}/g, "others"))).text());
    const visitor = await signedIn(server.url, "guest");
    const memberId = (await client.call(Auth.method.authStatus, {}, await loggedIn(client, "root"))).header!
      .memberId;
    for (const { path } of pages.filter(({ permission }) => permission !== "root" && permission !== "open"))
      look(path, (await visitor.get(`/ui${path.replace(/:\w+/g, hex16(memberId))}?name=others`)).html);
    expect(leaks).toEqual([]);
    expect(await (await fetch(`${server.url}/metrics`)).text()).toMatch(
      /keelson_snapshot_overdue\{destination="[\da-f]{8}"\}/,
    );
    expect(await momentsOf("root")).toEqual(["all", "others", "own"]);
    expect(await momentsOf("alice")).toEqual(["all", "own"]);
    expect(await momentsOf("guest")).toEqual(["all"]);
  });
});

test("without users, a client certificate names its holder in the history, the activity and the audit log", async () => {
  const authority = new TestCa(scratchDir("identity"));
  const { certFile, keyFile } = authority.issue("server");
  const [port] = await freePorts(1);
  const url = `https://127.0.0.1:${port}`;
  const harness = await RestHarness.start([
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--cert-file=${certFile}`,
    `--key-file=${keyFile}`,
    `--trusted-ca-file=${authority.caFile}`,
    "--client-cert-auth",
  ]);
  cleanups.push(() => harness.stop());
  const tlsOf = (name: string) => {
    const own = authority.issue(name);
    return {
      ca: readFileSync(authority.caFile),
      cert: readFileSync(own.certFile),
      key: readFileSync(own.keyFile),
    };
  };
  const client = new GrpcClient(url, { tls: tlsOf("over-grpc") });
  cleanups.push(() => client.close());

  await client.call(KV.method.put, { key: bytes("a") });
  await fetch(`${url}/v3/kv/put`, { method: "POST", body: '{"key":"YQ=="}', tls: tlsOf("over-gateway") });
  await fetch(`${url}/api/v1/kv/a`, { method: "PUT", body: "1", tls: tlsOf("over-rest") });
  const history = (await harness.ask("GET", "/history/a")).text;
  for (const name of ["over-grpc", "over-gateway (gateway)", "over-rest"]) expect(history).toContain(name);
  await until("the activity names the client", async () => {
    await client.call(KV.method.put, { key: bytes("a") });
    return (await harness.ask("GET", "/activity")).text.includes("over-grpc");
  });
  await client.call(KV.method.compact, { revision: 2n });
  const audit = await fetch(`${url}/ui/audit?kind=change`, { tls: tlsOf("operator") });
  expect(await audit.text()).toMatch(/over-grpc[^]*KV\/Compact/);
});
