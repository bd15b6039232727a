/** Errors of clients, from the APIs to the verdict, the activity, the metrics and the console. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { connect } from "node:tls";
import { canWrite } from "../../src/service/status/verdict-types";
import { Permission_Type } from "../../src/proto/gen/etcd/auth_pb";
import { Auth, KV } from "../../src/proto/gen/etcd/rpc_pb";
import type { ActivityJson } from "../../src/rest/operations/activity";
import type { OverviewJson } from "../../src/rest/operations/overview";
import { GrpcClient } from "../tools/grpc-client";
import { until } from "../tools/until";
import { enableUsers, loggedIn } from "../tools/users";
import { RestHarness } from "./harness";

let member: RestHarness;
let client: GrpcClient;
let asRoot: Record<string, string> = {};
const key = Buffer.from("app/a");

beforeAll(async () => {
  member = await RestHarness.start(["--bcrypt-cost=4"]);
  client = new GrpcClient(member.url);
});
afterAll(async () => {
  client.close();
  await member.stop();
});

const get = (path: string, headers = asRoot) => fetch(member.url + path, { headers });
const read = async (agent: string, more = {}) =>
  (await get("/api/v1/kv/app/a", { "user-agent": agent, ...more })).status;
const overview = async () => (await (await get("/api/v1/overview")).json()) as OverviewJson;

/** Waits until the activity lists these errors. One read is not enough, because a report is cached for a few seconds. */
function untilListed(...wanted: string[]): Promise<void> {
  return until(`the activity lists ${wanted.join(", ")}`, async () => {
    const { errors } = (await (await get("/api/v1/activity?window=15m")).json()) as ActivityJson;
    const listed = errors!.map(({ cause, user = "", agent = "" }) => `${cause} ${user}/${agent}`);
    return new Set(listed).isSupersetOf(new Set(wanted));
  });
}

/** Repeats `traffic` until `holds`. */
function during(what: string, traffic: () => Promise<unknown>, holds: () => Promise<boolean>): Promise<void> {
  return until(
    what,
    () =>
      traffic()
        .then(() => Bun.sleep(100))
        .then(holds),
    60_000,
  );
}

test("the wizard lists the clients that authentication would lock out", async () => {
  await client.call(KV.method.put, { key });
  const login = () =>
    fetch(`${member.url}/v3/auth/authenticate`, {
      method: "POST",
      headers: { "user-agent": "prepared/1" },
      body: JSON.stringify({ name: "app", password: "secret" }),
    });
  const page = async () =>
    (await (await get("/ui/users/enable", { "user-agent": "browser/1" })).text()).replace(/<.*?>/g, "");
  await during(
    "both are listed",
    () => Promise.all([read("legacy/1"), login()]),
    async () => /legacy[^]*prepared/.test(await page()),
  );
  const text = await page();
  expect(text).toMatch(
    /would be locked out[^]*127\.0\.0\.1legacy\/1Locked out: no credentials seen[^]*prepared\/1Sends credentials/,
  );
  expect(text).not.toContain("browser/1");
});

test("when the only client gets 401, the verdict says so and names the client", async () => {
  await enableUsers(client, { app: [Permission_Type.READ, "app/"] });
  asRoot = { authorization: `Bearer ${(await loggedIn(client, "root")).metadata.token}` };
  const rejected = async () => expect(await read("legacy/1")).toBe(401);
  await during(
    "the verdict changes",
    rejected,
    async () => (await overview()).verdict.cause === "clients-rejected",
  );
  const found = await overview();
  expect(found.verdict).toMatchObject({ kind: "degraded", word: "Clients rejected" });
  expect(found.verdict.sentence).toEndWith("no credentials, from 127.0.0.1 (legacy/1).");
  expect(canWrite(found)).toBe(true);
  const { methods } = (await (await get("/api/v1/activity")).json()) as ActivityJson;
  expect(methods.find(({ method }) => method === "REST rejected")?.requests).toBeGreaterThan(4);
  await untilListed("no-credentials /legacy/1");
  expect(await (await get("/metrics")).text()).toMatch(
    /keelson_client_errors_total\{cause="no-credentials"\} [1-9]/,
  );
});

test("bad logins beside a working client are counted, but change neither the verdict nor the probes", async () => {
  const asApp = await loggedIn(client, "app");
  const traffic = () =>
    Promise.all([
      client.call(KV.method.range, { key }, asApp),
      ...[1, 2, 3].map(() => read("guesser/1", { authorization: "Bearer wrong" })),
    ]);
  await client.call(Auth.method.authenticate, { name: "root", password: "wrong" }).catch(String);
  await during("only the stranger is rejected", traffic, async () => {
    const { cause, reasons } = (await overview()).verdict;
    return cause === undefined && reasons.some((reason) => /were rejected: .*guesser/.test(reason));
  });
  expect((await overview()).verdict.kind).not.toBe("degraded");
  for (const probe of ["/health", "/livez", "/readyz"]) expect((await get(probe, {})).status).toBe(200);
  await untilListed("bad-credentials /guesser/1", "bad-credentials /");
});

test("errors of gRPC, the gateway and TLS handshakes have their causes; a user sees only its own", async () => {
  const asApp = await loggedIn(client, "app");
  await client.call(KV.method.put, { key }, asApp).catch(String);
  const body = JSON.stringify({ key: key.toBase64() });
  await fetch(`${member.url}/v3/kv/range`, { method: "POST", headers: { "user-agent": "gateway/1" }, body });
  const handshake = connect({ host: "127.0.0.1", port: Number(new URL(member.url).port) });
  await new Promise((resolve) => handshake.on("error", resolve));
  await untilListed("permission-denied app/", "no-credentials /gateway/1", "tls /");
  const own = await get("/api/v1/activity?window=15m", { authorization: `Bearer ${asApp.metadata.token}` });
  expect(((await own.json()) as ActivityJson).errors).toMatchObject([
    { cause: "permission-denied", count: 1 },
  ]);
});
