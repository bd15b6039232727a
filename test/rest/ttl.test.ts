/** `PUT /kv/KEY?ttl=`, and the advice for a key that differs by a slash. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { GrpcClient } from "../tools/grpc-client";
import { until } from "../tools/until";
import { enableUsers, passwordOf } from "../tools/users";
import { at, RestHarness } from "./harness";

let server: RestHarness;

beforeAll(async () => {
  server = await RestHarness.start(["--bcrypt-cost=4", "--heartbeat-interval=10", "--election-timeout=100"]);
  const client = new GrpcClient(server.url);
  await enableUsers(client, { writer: [Type.WRITE, "apps/"], reader: [Type.READ, "apps/"] });
  client.close();
});
afterAll(() => server.stop());

/** Sends a request over HTTP, so that single keys take the fast path. */
async function send(
  method: string,
  path: string,
  headers: Record<string, string> = {},
  user = "root",
  body?: object,
) {
  const response = await fetch(`${server.url}/api/v1${path}`, {
    method,
    headers: {
      authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}`,
      ...(method === "POST" && { "content-type": "application/json" }),
      ...headers,
    },
    body: method === "PUT" ? '"value"' : (JSON.stringify(body) ?? null),
  });
  const json: unknown = await response.json();
  return { status: response.status, lease: response.headers.get("keelson-lease"), json };
}

const leaseIds = () => Array.from(server.server.member.state.leases.each(), ({ id }) => id);

test.each([
  ["/kv/a?ttl=600", "600"],
  ["/kv/b?ttl=900s", "900"],
  ["/kv64/Yw?ttl=7d&prev", "604800"],
])("%s attaches the key to a new lease", async (path, ttl) => {
  const { status, lease, json } = await send("PUT", path);
  expect([status, json]).toMatchObject([201, { lease, ttl, created: true }]);
  expect((await send("GET", `/leases/${lease}`)).json).toMatchObject({ grantedTtl: ttl, keys: [{}] });
  expect((await send("GET", path.split("?")[0]!)).lease).toBe(lease);
});

test("the key expires", async () => {
  expect((await send("PUT", "/kv/brief?ttl=1")).status).toBe(201);
  await until("the key has expired", async () => (await send("GET", "/kv/brief")).status === 404);
});

test("repeated puts leave one lease, also for a user who may only write", async () => {
  const before = leaseIds().length;
  for (const ttl of [600, 600, 700]) {
    const { lease, json } = await send("PUT", `/kv/apps/beat?ttl=${ttl}`, {}, "writer");
    expect(json).toMatchObject({ lease: lease!, ttl: String(ttl) });
    expect(leaseIds().length).toBe(before + 1);
  }
});

test("a lease that another key uses is kept", async () => {
  const { lease } = await send("PUT", "/kv/first?ttl=600");
  await send("PUT", `/kv/second?lease=${lease}`);
  await send("PUT", "/kv/first?ttl=600");
  expect(await send("GET", "/kv/second")).toMatchObject({ status: 200, lease });
});

test("a pending rollback keeps the lease that it would restore", async () => {
  const { lease } = await send("PUT", "/kv/risky?ttl=600");
  const { status, json } = await send("POST", "/rollbacks", {}, "root", { key: "risky", value: "new" });
  expect(status).toBe(201);
  const swept = (await send("PUT", "/kv/swept?ttl=600")).lease;
  await send("DELETE", "/kv/swept");
  await until("the sweep has run", async () => (await send("GET", `/leases/${swept}`)).status === 404);
  expect((await send("POST", `/rollbacks/${at(json, "revision")}/roll-back`)).status).toBe(200);
  expect(await send("GET", "/kv/risky")).toEqual({ status: 200, lease, json: "value" });
});

test("a rejected put leaves no lease, and the key keeps its own", async () => {
  const { lease } = await send("PUT", "/kv/apps/kept?ttl=600");
  const before = leaseIds();
  for (const [query, status, headers, user] of [
    ["ttl=60", 412, { "if-none-match": "*" }],
    ["ttl=60", 403, {}, "reader"],
    [`ttl=60&lease=${lease}`, 400],
    ["ttl=60&ignoreLease", 400],
    ...["", "0", "-5", "1.5s", "soon", "9000000001"].map((ttl) => [`ttl=${ttl}`, 400] as const),
  ] as const) {
    const { json } = await send("PUT", `/kv/apps/kept?${query}`, headers, user);
    expect([query, json]).toMatchObject([query, { status, outcome: "not-applied" }]);
    if (status === 400) expect(at(json, "detail")).toContain("ttl");
  }
  expect(leaseIds()).toEqual(before);
  expect((await send("GET", "/kv/apps/kept")).lease).toBe(lease);
});

test.each(["", "&prev"])("a retry with an idempotency key returns the first lease (%p)", async (more) => {
  const path = `/kv/once${more.length}?ttl=600${more}`;
  const headers = { "idempotency-key": `once${more}` };
  const first = await send("PUT", path, headers);
  const before = leaseIds();
  expect(await send("PUT", path, headers)).toEqual(first);
  expect(leaseIds()).toEqual(before);
  const later = await send("PUT", path);
  expect(await send("PUT", path, headers)).toEqual(first);
  expect((await send("GET", path.split("?")[0]!)).lease).toBe(later.lease);
});

test("a missing key points to the one that differs by a slash, if the caller may read that", async () => {
  for (const key of ["/config/a%20b", "/apps/hidden", "plain"]) await send("PUT", `/kv/${key}`);
  const fix = async (key: string, user?: string) =>
    at((await send("GET", `/kv/${key}`, {}, user)).json, "fix");
  expect(await fix("config/a%20b")).toEndWith("double slash in the path: /api/v1/kv//config/a%20b");
  expect(await fix("/plain")).toEndWith("single slash: /api/v1/kv/plain");
  expect(await fix("config/none")).toContain("create it with PUT");
  expect(await fix("apps/hidden")).toContain("double slash");
  expect(await fix("apps/hidden", "reader")).toBe(await fix("apps/none", "reader"));
  expect(await fix("plain/")).toEndWith("trailing slash: /api/v1/kv/plain");
  await send("PUT", "/kv/apps");
  expect(await fix("apps/")).toContain("trailing slash");
  expect(await fix("apps/", "reader")).toBe(
    "Use GET /api/v1/keys?prefix=apps/ to list the keys with this prefix.",
  );
});
