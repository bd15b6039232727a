/** Authentication on whole members: REST, console, watches, several members, a restart. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { refusals } from "../../src/base/errors";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { Auth, KV, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import { TestCa } from "../../src/transport/tls/test-support";
import { GrpcClient } from "../tools/grpc-client";
import { Etcdctl } from "../tools/etcdctl";
import { freePorts, keelsonCommand, scratchDir } from "../tools/server";
import { at, RestHarness } from "./harness";

const adminToken = "a-token-of-more-than-sixteen-characters";
const rootPassword = "the-password-of-root";
const bytes = (text: string) => Buffer.from(text);

async function tokenOf(client: GrpcClient, name: string, password: string): Promise<{ token: string }> {
  const { token } = await client.call(Auth.method.authenticate, { name, password });
  return { token };
}

/** Makes root, and alice who may read and write b…c, and turns authentication on. */
async function enable(client: GrpcClient): Promise<void> {
  await client.call(Auth.method.userAdd, { name: "root", password: rootPassword });
  await client.call(Auth.method.userGrantRole, { user: "root", role: "root" });
  await client.call(Auth.method.userAdd, { name: "alice", password: "a:b" });
  await client.call(Auth.method.roleAdd, { name: "b" });
  const perm = { permType: Type.READWRITE, key: bytes("b"), rangeEnd: bytes("c") };
  await client.call(Auth.method.roleGrantPermission, { name: "b", perm });
  await client.call(Auth.method.userGrantRole, { user: "alice", role: "b" });
  await client.call(Auth.method.authEnable, {});
}

describe("[E17] one member with users", () => {
  let server: RestHarness;
  let client: GrpcClient;
  const flags = [
    `--admin-token-file=${join(scratchDir("users"), "token")}`,
    "--bcrypt-cost=4",
    "--log-level=debug",
  ];

  beforeAll(async () => {
    writeFileSync(flags[0]!.slice(flags[0]!.indexOf("=") + 1), adminToken);
    server = await RestHarness.start(flags);
    client = new GrpcClient(server.url);
    await enable(client);
  });
  afterAll(async () => {
    client.close();
    await server.stop();
  });

  async function asked(path: string, authorization?: string, init: RequestInit = {}): Promise<string> {
    const headers: Record<string, string> = authorization === undefined ? {} : { authorization };
    const answer = await fetch(`${server.url}/api/v1${path}`, { ...init, headers });
    const text = await answer.text();
    return answer.ok
      ? String(answer.status)
      : `${answer.status} ${at(JSON.parse(text), "type").split(":").at(-1)}`;
  }
  const basic = (user: string) => `Basic ${Buffer.from(user).toString("base64")}`;

  test("REST authenticates by password and by token, and local callers get no extra rights", async () => {
    const put = { method: "PUT", body: "1" };
    expect(await asked("/kv/b1")).toBe("401 unauthorized");
    expect(await asked("/kv/b1", basic("alice:wrong"))).toBe("401 unauthorized");
    expect(await asked("/kv/b1", basic("alice:a:b"), put)).toBe("201");
    expect(await asked("/kv/b1", basic("alice:a:b"))).toBe("200");
    expect(await asked("/kv/a1", basic("alice:a:b"), put)).toBe("403 permission-denied");
    expect(await asked("/kv/a1", basic("alice:a:b"))).toBe("403 permission-denied");
    expect(await asked("/keys?prefix=b", basic("alice:a:b"))).toBe("200");
    expect(await asked("/keys", basic("alice:a:b"))).toBe("403 permission-denied");
    expect(await asked("/history/a1", basic("alice:a:b"))).toBe("403 permission-denied");
    expect(await asked("/watch?prefix=a", basic("alice:a:b"))).toBe("403 permission-denied");
    expect(await asked("/locks/a", basic("alice:a:b"), { method: "POST" })).toBe("403 permission-denied");
    expect(await asked("/members", basic("alice:a:b"))).toBe("200");
    expect(await asked("/maintenance/compact", basic("alice:a:b"), { method: "POST" })).toStartWith("403");
    const { token } = await tokenOf(client, "alice", "a:b");
    expect(await asked("/kv/b1", `Bearer ${token}`)).toBe("200");
    expect(await asked("/kv/a1", `Bearer ${token}`)).toBe("403 permission-denied");
    expect(await asked("/kv/a1", `Bearer ${adminToken}`, put)).toBe("201");
    expect(await asked("/kv/a1", `Bearer ${adminToken}x`)).toBe("401 unauthorized");
  });

  test("a password change invalidates all sessions", async () => {
    const root = { metadata: await tokenOf(client, "root", rootPassword) };
    await client.call(Auth.method.userAdd, { name: "bob", password: "old" }, root);
    const old = await tokenOf(client, "bob", "old");
    expect(await asked("/members", basic("bob:old"))).toBe("200");
    await client.call(Auth.method.userChangePassword, { name: "bob", password: "new" }, root);
    expect(await asked("/members", basic("bob:old"))).toBe("401 unauthorized");
    expect(await asked("/members", `Bearer ${old.token}`)).toBe("401 unauthorized");
    expect(await client.unary(KV.method.range, { key: bytes("b") }, { metadata: old })).toMatchObject({
      text: refusals.invalidAuthToken.text,
    });
    expect(await asked("/members", basic("bob:new"))).toBe("200");
  });

  test("the console signs users in, and reports denied access", async () => {
    const browse = async (path: string, init: RequestInit = {}) => {
      const answer = await fetch(`${server.url}/ui${path}`, { redirect: "manual", ...init });
      return { status: answer.status, headers: answer.headers, text: await answer.text() };
    };
    const cookieIn = (headers: Headers) => (headers.get("set-cookie") ?? "").split(";")[0]!;
    expect((await browse("/")).headers.get("location")).toStartWith("/ui/login");
    const page = await browse("/login");
    const formToken = /name="form-token" value="([^"]+)"/.exec(page.text)![1]!;
    const logIn = (user: string, token: string) =>
      browse("/login", {
        method: "POST",
        body: new URLSearchParams({ "form-token": formToken, user, token, to: "/ui/members" }),
        headers: { cookie: cookieIn(page.headers) },
      });
    const wrong = await logIn("alice", "wrong");
    expect([wrong.status, wrong.text.includes("Invalid user name or password")]).toEqual([401, true]);
    const right = await logIn("alice", "a:b");
    expect([right.status, right.headers.get("location")]).toEqual([303, "/ui/members"]);
    const headers = { cookie: cookieIn(right.headers) };
    expect((await browse("/members", { headers })).status).toBe(200);
    expect((await browse("/keys?prefix=b", { headers })).status).toBe(200);
    for (const path of ["/keys?prefix=a", "/snapshots", "/members/add"]) {
      const { status, text } = await browse(path, { headers });
      expect([path, status, text.includes("Permission denied")]).toEqual([path, 403, true]);
    }
    const admin = await logIn("", adminToken);
    expect((await browse("/snapshots", { headers: { cookie: cookieIn(admin.headers) } })).status).toBe(200);
  });

  test("keelson snapshot save accepts a user", async () => {
    const file = join(scratchDir("users"), "backup.db");
    const saving = (user: string) =>
      Bun.spawn([...keelsonCommand(), "snapshot", "save", file, "--endpoint", server.url, "--user", user], {
        stdout: "ignore",
        stderr: "pipe",
      });
    const refused = saving("alice:a:b");
    expect(await new Response(refused.stderr).text()).toContain(refusals.permissionDenied.text);
    expect(await new Response(saving("alice:wrong").stderr).text()).toContain(". Pass --user");
    expect(await saving(`root:${rootPassword}`).exited).toBe(0);
    expect(existsSync(file)).toBe(true);
  });

  test("a watch ends when its permission is revoked", async () => {
    const root = { metadata: await tokenOf(client, "root", rootPassword) };
    await client.call(Auth.method.roleAdd, { name: "w" }, root);
    const perm = { permType: Type.READ, key: bytes("w") };
    await client.call(Auth.method.roleGrantPermission, { name: "w", perm }, root);
    await client.call(Auth.method.userGrantRole, { user: "alice", role: "w" }, root);
    const stream = client.stream(Watch.method.watch, { metadata: await tokenOf(client, "alice", "a:b") });
    for (const key of ["w", "b"]) {
      stream.send({ requestUnion: { case: "createRequest", value: { key: bytes(key) } } });
      expect(await stream.next()).toMatchObject({ created: true, canceled: false });
    }
    await client.call(KV.method.put, { key: bytes("w") }, root);
    expect((await stream.next()).events).toHaveLength(1);
    await client.call(Auth.method.userRevokeRole, { name: "alice", role: "w" }, root);
    for (const key of ["w", "b"]) await client.call(KV.method.put, { key: bytes(key) }, root);
    expect(await stream.next()).toMatchObject({
      watchId: 0n,
      canceled: true,
      cancelReason: "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
    });
    expect(await stream.next()).toMatchObject({ watchId: 1n, events: [{ kv: { key: bytes("b") } }] });
    stream.cancel();
  });

  test("a REST watch ends too, without reporting missing history", async () => {
    const root = { metadata: await tokenOf(client, "root", rootPassword) };
    const perm = { permType: Type.READ, key: bytes("r") };
    await client.call(Auth.method.roleGrantPermission, { name: "b", perm }, root);
    const headers = { authorization: basic("alice:a:b"), accept: "application/x-ndjson" };
    const answer = await fetch(`${server.url}/api/v1/watch?key=r`, { headers });
    expect(answer.status).toBe(200);
    await client.call(Auth.method.roleRevokePermission, { role: "b", key: bytes("r") }, root);
    expect(await answer.text()).not.toContain("compacted");
    expect(await asked("/watch?key=r", basic("alice:a:b"))).toBe("403 permission-denied");
  });

  test("no password or token is logged, and the state is unchanged after a restart", async () => {
    const root = { metadata: await tokenOf(client, "root", rootPassword) };
    const before = await client.call(Auth.method.authStatus, {}, root);
    const log = JSON.stringify(server.log);
    for (const secret of [rootPassword, "a:b", root.metadata.token]) expect(log.includes(secret)).toBe(false);
    client.close();
    await server.stop();
    server = await RestHarness.start(flags, server.directory);
    client = new GrpcClient(server.url);
    const again = { metadata: await tokenOf(client, "root", rootPassword) };
    const after = await client.call(Auth.method.authStatus, {}, again);
    expect([after.enabled, after.authRevision]).toEqual([true, before.authRevision]);
    expect((await client.call(Auth.method.userList, {}, again)).users).toEqual(["alice", "bob", "root"]);
  });
});

test("[E17] a token from one member is valid on all others immediately, and so is each change", async () => {
  const members = await RestHarness.startCluster(3);
  const clients = members.map(({ url }) => new GrpcClient(url));
  try {
    await enable(clients[0]!);
    for (let round = 0; round < 6; round++) {
      const metadata = await tokenOf(clients[round % 3]!, "root", rootPassword);
      const other = clients[(round + 1) % 3]!;
      await other.call(KV.method.put, { key: bytes(`b${round}`) }, { metadata });
      const stream = clients[(round + 2) % 3]!.stream(Watch.method.watch, { metadata });
      stream.send({ requestUnion: { case: "createRequest", value: { key: bytes("b") } } });
      expect(await stream.next()).toMatchObject({ created: true, cancelReason: "" });
      stream.cancel();
      const name = `user${round}`;
      await other.call(Auth.method.userAdd, { name, password: "p" }, { metadata });
      await tokenOf(clients[(round + 2) % 3]!, name, "p");
    }
  } finally {
    for (const client of clients) client.close();
    await Promise.all(members.map((member) => member.stop()));
  }
});

test("[E17] over gRPC, a client certificate's name is the user unless another user logs in", async () => {
  const authority = new TestCa(scratchDir("users"));
  const { certFile, keyFile } = authority.issue("server");
  const [port] = await freePorts(1);
  const url = `https://127.0.0.1:${port}`;
  const server = await RestHarness.start([
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--cert-file=${certFile}`,
    `--key-file=${keyFile}`,
    `--trusted-ca-file=${authority.caFile}`,
    "--client-cert-auth",
    "--bcrypt-cost=4",
  ]);
  const ctl = await Etcdctl.for(url);
  const as = async (name: string, ...command: string[]): Promise<string> => {
    const own = authority.issue(name);
    const tls = [`--cacert=${authority.caFile}`, `--cert=${own.certFile}`, `--key=${own.keyFile}`];
    const { stdout, stderr } = await ctl.run([...tls, ...command]);
    return stdout.trim() || (/Error: (.*)/.exec(stderr)?.[1] ?? stderr);
  };
  try {
    for (const command of [
      "user add root --no-password",
      "user grant-role root root",
      "role add b",
      "role grant-permission b readwrite b",
      "user add alice --no-password",
      "user add bob:p",
      "user grant-role alice b",
      "auth enable",
    ]) {
      await as("root", ...command.split(" "));
    }
    expect(await as("alice", "put", "b", "1")).toBe("OK");
    expect(await as("alice", "put", "c", "1")).toBe(refusals.permissionDenied.text);
    expect(await as("stranger", "put", "b", "1")).toBe(refusals.permissionDenied.text);
    expect(await as("root", "put", "c", "1")).toBe("OK");
    expect(await as("root", "--user", "bob:p", "put", "c", "1")).toBe(refusals.permissionDenied.text);
    const { certFile: cert, keyFile: key } = authority.issue("root");
    const tls = { ca: readFileSync(authority.caFile), cert: readFileSync(cert), key: readFileSync(key) };
    const page = await fetch(`${url}/v3/kv/range`, { method: "POST", body: '{"key":"Yg=="}', tls });
    expect(await page.json()).toMatchObject({ message: refusals.userEmpty.text });
  } finally {
    await server.stop();
  }
});
