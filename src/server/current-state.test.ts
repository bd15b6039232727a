/** What a member serves while it lacks the cluster's data, or while its data is stale. */
import { afterEach, expect, test } from "bun:test";
import { join } from "node:path";
import { at, RestHarness, untilFormed } from "../../test/rest/harness";
import { frame, GrpcClient, statusOfReply } from "../../test/tools/grpc-client";
import { freePorts, scratchDir } from "../../test/tools/server";
import { until } from "../../test/tools/until";
import { methods } from "../api/methods";
import { GrpcCode } from "../base/errors";
import { Health, HealthCheckResponse_ServingStatus as Serving } from "../proto/gen/grpc/health_pb";
import { Cluster, KV, Maintenance } from "../proto/gen/etcd/rpc_pb";
import { Visitor } from "../../test/console/visitor";
import { enableUsers } from "../../test/tools/users";
import { hex16 } from "../base/ids";

const key = Buffer.from("a");
const running = new Set<RestHarness>();
const clients: GrpcClient[] = [];
afterEach(async () => {
  for (const client of clients.splice(0)) client.close();
  await stop(...running);
});

async function stop(...members: RestHarness[]): Promise<void> {
  for (const member of members) running.delete(member);
  await Promise.all(members.map((member) => member.stop()));
}

function clientOf({ url }: RestHarness): GrpcClient {
  clients.push(new GrpcClient(url));
  return clients.at(-1)!;
}

/** Returns a function that starts one of three initial members. With `isAlone`, it does not wait for a leader. */
async function threeMembers() {
  const directory = scratchDir("current-state");
  const urls = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`);
  return async (index: number, isAlone = false): Promise<RestHarness> => {
    const flags = [
      `--name=m${index}`,
      `--initial-cluster=${urls.map((url, other) => `m${other}=${url}`).join()}`,
      `--initial-advertise-peer-urls=${urls[index]}`,
      `--listen-peer-urls=${urls[index]}`,
      `--wait-cluster-ready-timeout=${isAlone ? "1ms" : "5m"}`,
      "--bcrypt-cost=4",
      "--heartbeat-interval=50",
      "--election-timeout=400",
    ];
    const member = await RestHarness.start(flags, join(directory, `m${index}`));
    running.add(member);
    return member;
  };
}

test("a member without the cluster's data serves only probes, metrics and its own status, also after a restart", async () => {
  const start = await threeMembers();
  const others = await Promise.all([start(0), start(1)]);
  await clientOf(others[0]).call(KV.method.put, { key });
  await stop(...others);
  await stop(await start(2, true));
  const late = await start(2, true);
  const client = clientOf(late);
  const noData = "has not received the cluster's data";

  expect(await client.unary(KV.method.range, { key, serializable: true })).toMatchObject({
    code: GrpcCode.unavailable,
  });
  for (const { path, gatewayPaths } of methods) {
    if (path.startsWith("/grpc.") || path.endsWith("Maintenance/Status")) continue;
    expect((await client.raw(path, frame(new Uint8Array(0)))).status?.text).toContain(noData);
    for (const target of gatewayPaths)
      expect(await (await fetch(late.url + target, { method: "POST", body: "{}" })).text()).toContain(noData);
  }
  const pages = ["/ui/", "/ui/login", "/ui/keys", "/ui/live?page=strip"];
  for (const target of ["/api/v1/kv/a?serializable=true", "/api/v1/overview", "/api/v1/auth", ...pages])
    expect([target, (await fetch(late.url + target)).status]).toEqual([target, 503]);
  expect((await late.ask("POST", "/snapshots")).text).toContain(noData);

  for (const target of ["/livez", "/metrics", "/version"])
    expect([target, (await fetch(late.url + target)).status]).toEqual([target, 200]);
  expect(await (await fetch(`${late.url}/readyz?exclude=linearizable_read`)).text()).toContain(noData);
  expect((await client.call(Health.method.check, {})).status).toBe(Serving.NOT_SERVING);
  expect((await client.call(Maintenance.method.status, {})).errors.join()).toContain(noData);
  expect(at((await late.ask("GET", "/status")).json, "errors")).toContain(noData);

  await start(0);
  await until(
    "it serves",
    async () => (await client.call(Health.method.check, {})).status === Serving.SERVING,
  );
  expect((await client.call(KV.method.range, { key, serializable: true })).count).toBe(1n);
});

test("a transaction that has only comparisons sees the writes that a stale member has missed", async () => {
  const start = await threeMembers();
  const members = await Promise.all([start(0), start(1), start(2)]);
  await stop(members[2]);
  await clientOf(members[0]).call(KV.method.put, { key });
  await stop(members[0], members[1]);
  const client = clientOf(await start(2, true));
  const compare = [{ key, targetUnion: { case: "version", value: 0n } } as const];
  const isAbsent = client.unary(KV.method.txn, { compare });
  expect((await client.call(KV.method.range, { key, serializable: true })).count).toBe(0n);
  await start(0);
  expect(await isAbsent).not.toMatchObject({ message: { succeeded: true } });
});

test("a stale member authorizes changes on the current users, and maintains its own files without a quorum", async () => {
  const start = await threeMembers();
  const members = await Promise.all([start(0), start(1), start(2)]);
  await untilFormed(members);
  await stop(members[2]);
  await enableUsers(clientOf(members[0]));
  await stop(members[0], members[1]);
  const stale = await start(2, true);
  const client = clientOf(stale);
  const { id, state } = stale.server.member;
  const before = state.cluster.members().map(({ peerURLs }) => peerURLs.join());
  const visitor = new Visitor(stale.url);
  const { fields } = (await visitor.get("/ui/snapshots")).form("/ui/snapshots/take");

  await client.call(Maintenance.method.defragment, {});
  expect((await stale.ask("POST", "/snapshots")).status).toBe(202);

  const peerURLs = ["http://127.0.0.1:1"];
  const overGrpc = [
    client.unary(Cluster.method.memberAdd, { peerURLs, isLearner: true }),
    client.unary(Cluster.method.memberUpdate, { ID: id, peerURLs }),
    client.unary(Cluster.method.memberRemove, { ID: members[1].server.member.id }),
  ];
  const body = JSON.stringify({ peerURLs: ["http://127.0.0.1:2"], isLearner: true });
  const overGateway = fetch(`${stale.url}/v3/cluster/member/add`, { method: "POST", body });
  const overHttp = [
    stale.ask("PUT", `/members/${hex16(id)}`, { body: { peerUrls: ["http://127.0.0.1:3"] } }),
    visitor.submit(
      { action: "/ui/members/add", method: "post", multipart: false, fields },
      { url: "http://127.0.0.1:4" },
    ),
  ];
  await Promise.all([start(0), start(1)]);

  // On a slow machine, the requests may time out before a leader is elected.
  const refusal = /user name is empty|timed out/;
  for (const reply of await Promise.all(overGrpc)) expect(statusOfReply(reply).text).toMatch(refusal);
  expect(await (await overGateway).text()).toMatch(refusal);
  for (const { status } of await Promise.all(overHttp)) expect([401, 503, 504]).toContain(status);
  await stale.server.member.linearizable();
  expect(state.cluster.members().map(({ peerURLs }) => peerURLs.join())).toEqual(before);
});
