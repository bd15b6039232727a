/**
 * One pass over three real members: gRPC, REST, the console, and the loss of members. `npm test` starts them from the
 * sources, and CI from the executable.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { KV, Lease, Watch } from "../src/proto/gen/etcd/rpc_pb";
import { Visitor } from "./console/visitor";
import { type Cluster, type ClusterMember, listed, startCluster } from "./tools/cluster";
import { GrpcClient } from "./tools/grpc-client";
import { runToEnd } from "./tools/install";
import { keelsonCommand, startKeelson } from "./tools/server";
import { slowTest } from "./tools/slow-test";
import { untilAnswered } from "./tools/until";

let cluster: Cluster;
let members: readonly [ClusterMember, ClusterMember, ClusterMember];

beforeAll(async () => {
  // With the default timeout, a busy machine could cause an election in the middle of a test.
  cluster = await startCluster({ size: 3, flags: ["--election-timeout=3000"] });
  members = [cluster.members[0]!, cluster.members[1]!, cluster.members[2]!];
});
afterAll(() => cluster.kill());

const text = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString();

function restPut(baseUrl: string, key: string, body: string, headers = {}): Promise<Response> {
  return fetch(`${baseUrl}/api/v1/kv/${key}`, { method: "PUT", body, headers });
}

const restGet = (baseUrl: string, key: string): Promise<Response> => fetch(`${baseUrl}/api/v1/kv/${key}`);

/** The value of a key on each running member. */
function valuesOf(key: string): Promise<string[]> {
  return Promise.all(cluster.running.map(async ({ clientUrl }) => (await restGet(clientUrl, key)).text()));
}

test("three members form a cluster with one leader", async () => {
  const list = await listed(members[0]);
  expect(list.map(({ name }) => name).sort()).toEqual(["m1", "m2", "m3"]);
  expect(list.filter(({ leader }) => leader)).toHaveLength(1);
});

test("gRPC: a put on one member is read on the second and watched on the third, until its lease is revoked", async () => {
  const clients = members.map(({ clientUrl }) => new GrpcClient(clientUrl));
  const [writer, reader, watcher] = [clients[0]!, clients[1]!, clients[2]!];
  const key = Buffer.from("grpc");
  const watch = watcher.stream(Watch.method.watch);
  watch.send({ requestUnion: { case: "createRequest", value: { key } } });
  expect((await watch.next(30_000)).created).toBe(true);

  const { ID } = await writer.call(Lease.method.leaseGrant, { TTL: 600n });
  const { header } = await writer.call(KV.method.put, { key, value: Buffer.from("one"), lease: ID });
  const { kvs } = await reader.call(KV.method.range, { key });
  expect(kvs.map(({ value, modRevision }) => [text(value), modRevision])).toEqual([
    ["one", header!.revision],
  ]);
  expect((await watch.next(30_000)).events.map(({ kv }) => text(kv?.value))).toEqual(["one"]);

  await reader.call(Lease.method.leaseRevoke, { ID });
  expect((await watch.next(30_000)).events.map(({ kv }) => kv?.version)).toEqual([0n]);
  expect((await writer.call(KV.method.range, { key })).count).toBe(0n);
  watch.cancel();
  for (const client of clients) client.close();
});

test("REST: a conditional write succeeds once", async () => {
  expect((await restGet(members[0].clientUrl, "rest")).status).toBe(404);
  expect(await (await restPut(members[0].clientUrl, "rest", "one")).json()).toMatchObject({ created: true });
  const condition = { "if-match": (await restGet(members[1].clientUrl, "rest")).headers.get("etag")! };
  expect((await restPut(members[1].clientUrl, "rest", "two", condition)).status).toBe(200);
  expect((await restPut(members[2].clientUrl, "rest", "three", condition)).status).toBe(412);
  expect(await valuesOf("rest")).toEqual(["two", "two", "two"]);
});

test("the console shows the members, serves its assets, and saves a key", async () => {
  const visitor = new Visitor(members[1].clientUrl);
  const overview = await visitor.get("/ui/");
  for (const { name } of members) expect(overview.text).toContain(name);
  const assets = [...overview.html.matchAll(/<(?:script|link)\b[^>]*\s(?:src|href)="(\/[^"]+)"/g)];
  expect(assets.length).toBeGreaterThan(1);
  for (const [, path] of assets) expect([path, (await visitor.get(path!)).status]).toEqual([path, 200]);

  await restPut(members[0].clientUrl, "console", "old");
  const editor = await visitor.get("/ui/key/edit?k=console");
  const preview = await visitor.submit(editor.form("/ui/key/preview"), { value: "new" });
  await visitor.submit(preview.form("/ui/key/save"));
  expect(await valuesOf("console")).toEqual(["new", "new", "new"]);
});

test("ctl writes and reads", () => {
  const ctl = (...words: string[]) =>
    runToEnd([
      ...keelsonCommand(),
      "ctl",
      "--endpoints",
      cluster.endpoints,
      "--command-timeout=30s",
      ...words,
    ]);
  expect(ctl("put", "ctl", "one")).toBe("OK\n");
  expect(ctl("get", "ctl")).toBe("ctl\none\n");
});

test("writes continue after the leader is killed", async () => {
  const leader = await cluster.leader();
  expect((await restPut(leader.clientUrl, "before", "kept")).ok).toBe(true);
  await leader.kill();
  const survivorUrl = cluster.running[0]!.clientUrl;
  await untilAnswered("a write succeeds", async () => (await restPut(survivorUrl, "after", "kept")).ok);
  for (const key of ["before", "after"]) expect(await valuesOf(key)).toEqual(["kept", "kept"]);
});

slowTest("those writes survive a kill of all members", async () => {
  await cluster.kill();
  await Promise.all(members.map((member) => member.start({}, 60_000)));
  for (const key of ["before", "after"]) expect(await valuesOf(key)).toEqual(["kept", "kept", "kept"]);
});

slowTest("the sources run without a build", async () => {
  const server = await startKeelson({ executable: "", readyTimeoutMs: 60_000 });
  expect(server.command[1]).toEndWith("src/main.ts");
  await restPut(server.url, "sources", "one");
  expect(await (await restGet(server.url, "sources")).text()).toBe("one");
  expect((await new Visitor(server.url).get("/ui/keys")).text).toContain("sources");
  expect((await server.stop()).code).toBe(0);
});
