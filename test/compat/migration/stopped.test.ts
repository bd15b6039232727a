/** Keelson in the place of a stopped etcd. */
import { expect, test } from "bun:test";
import { cpSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { allKeys } from "../../../src/migration/cluster-reader";
import { etcdFixture } from "../../fixtures/etcd/fixtures";
import { type ClusterMember, startCluster } from "../../tools/cluster";
import { ensureEtcd } from "../../tools/etcd";
import { runToEnd } from "../../tools/install";
import { ask, newSecureCluster, quickFlags } from "../../tools/secure-cluster";
import { scratchDir, startEtcd, startKeelson } from "../../tools/server";
import { until } from "../../tools/until";
import {
  bytes,
  enableAuth,
  hashOf,
  placeFlags,
  plannedCluster,
  put,
  quickEtcd,
  Stage,
  valuesOf,
} from "./support";

const filesOf = (folder: string) =>
  runToEnd(["find", folder, "-mindepth", "1", "-printf", "%P %s %T@ %C@\n"]);

test("a single member takes over from a killed etcd, and converts back to etcd", async () => {
  await using stage = new Stage();
  const flags = ["--wal-dir", join(scratchDir("moving"), "wal")];
  const etcd = await stage.own(startEtcd({ flags: [...flags, "--backend-batch-interval=1h"] }));
  const options = { dataDir: etcd.dataDir, flags };
  const source = stage.client(etcd.url);
  expect(await stage.own(startKeelson(options)).catch(String)).toContain("etcd is running");
  // More than one segment of the log.
  for (let at = 0; at < 66; at++) await put(source, "large", String(at).padEnd(1_000_000));
  const { header } = await put(source, "last");
  const hash = await hashOf(source);
  await etcd.kill();
  expect(readdirSync(flags[1]!).filter((name) => name.endsWith(".wal"))).toHaveLength(2);
  const files = filesOf(join(etcd.dataDir, "member"));

  const keelson = await stage.own(startKeelson(options));
  const target = stage.client(keelson.url);
  expect(await hashOf(target)).toEqual(hash);
  const next = (await put(target, "next")).header!;
  expect(next).toMatchObject({
    clusterId: header!.clusterId,
    memberId: header!.memberId,
    revision: header!.revision + 1n,
  });
  expect(next.raftTerm).toBeGreaterThan(header!.raftTerm);
  await keelson.kill();
  const again = await stage.own(startKeelson(options));
  expect(Object.keys(await valuesOf(stage.client(again.url)))).toEqual(["large", "last", "next"]);
  const newest = await hashOf(stage.client(again.url));
  await again.kill();
  const kept = readdirSync(etcd.dataDir).find((name) => name.startsWith("member.etcd-"))!;
  expect(filesOf(join(etcd.dataDir, kept))).toBe(files);

  expect(await stage.own(startEtcd(options)).catch(String)).toContain("invalid datadir");
  await stage.migrate("--to-etcd", "--data-dir", etcd.dataDir, ...flags).result();
  const back = stage.client((await stage.own(startEtcd(options))).url);
  expect(await hashOf(back)).toEqual(newest);
  const last = (await put(back, "in etcd again")).header!;
  expect(last).toMatchObject({ clusterId: header!.clusterId, memberId: header!.memberId });
  expect(last.raftTerm).toBeGreaterThan(next.raftTerm);
});

test("members that etcdutl restored from one snapshot form a cluster, and one from another is rejected", async () => {
  await using stage = new Stage();
  const { snapshot, expected } = etcdFixture("3.5.36/plain");
  const cluster = await plannedCluster(stage);
  const { etcdutl } = await ensureEtcd();
  for (const member of cluster.members) {
    runToEnd([
      etcdutl,
      "snapshot",
      "restore",
      member.position < 2 ? snapshot : etcdFixture("3.5.36/auth").snapshot,
      ...placeFlags(member),
    ]);
    await member.launch();
  }
  const [first, second, stranger] = cluster.members.map(({ server }) => server!);
  for (const server of [first!, second!]) {
    await server.ready(60_000);
    expect((await hashOf(stage.client(server.url))).hash).toBe(expected.hashkv.hash);
  }
  await put(stage.client(first!.url), "new");
  expect(await valuesOf(stage.client(second!.url))).toMatchObject({ new: "v" });
  await until("it is refused", () => /cluster ID mismatch|another cluster/.test(stranger!.log()));
});

test("a killed cluster migrates from the directories of a majority, but not of a minority", async () => {
  await using stage = new Stage();
  const etcd = await stage.own(
    startCluster({ size: 3, kind: "etcd", flags: ["--backend-batch-interval=1h", "--snapshot-count=40"] }),
  );
  const leader = await etcd.leader();
  const [behind, follower] = etcd.members.filter((member) => member !== leader);
  const source = stage.client(leader.clientUrl);
  for (let at = 0; at < 100; at++) {
    if (at === 50) await behind!.kill();
    await put(source, `key ${at}`);
  }
  const hash = await hashOf(source);
  await etcd.kill();

  expect(await stage.own(startKeelson({ dataDir: leader.dataDir })).catch(String)).toContain(
    "keelson migrate --from-data-dir",
  );
  const cluster = await plannedCluster(stage);
  const from = (...members: ClusterMember[]) =>
    members.flatMap(({ dataDir }) => ["--from-data-dir", dataDir]);
  const inPlace = ["--data-dir", behind!.dataDir];
  expect(await stage.migrate(...from(behind!, behind!), ...inPlace).refusal()).toContain("majority");
  expect(await stage.migrate(...from(behind!), ...inPlace, "--allow-minority").result()).toMatchObject({
    from: behind!.dataDir,
  });
  for (const member of cluster.members) {
    expect(await stage.migrate(...from(behind!, follower!), ...placeFlags(member)).result()).toMatchObject({
      from: follower!.dataDir,
      keys: 100,
    });
    await member.launch();
  }
  await cluster.ready(60_000);
  for (const { clientUrl } of cluster.members) expect(await hashOf(stage.client(clientUrl))).toEqual(hash);
  const alone = await stage.own(startKeelson({ dataDir: leader.dataDir, flags: ["--force-new-cluster"] }));
  // A forced recovery raises the store's revision, but not those of the keys.
  const keysAt = async (url: string) => (await stage.client(url).call("range", allKeys)).kvs;
  expect(await keysAt(alone.url)).toEqual(await keysAt(cluster.members[0]!.clientUrl));
});

test("a write that etcd acknowledged is kept even if Keelson would have rejected it", async () => {
  await using stage = new Stage();
  const keelson = await stage.own(startKeelson());
  await put(stage.client(keelson.url), "vault/a");
  expect((await fetch(`${keelson.url}/api/v1/protected/vault/`, { method: "PUT" })).ok).toBe(true);
  const [file, dataDir] = [`${keelson.dataDir}.db`, `${keelson.dataDir}.etcd`];
  const { etcdctl, etcdutl } = await ensureEtcd();
  runToEnd([etcdctl, "--endpoints", keelson.url, "snapshot", "save", file]);
  runToEnd([etcdutl, "snapshot", "restore", file, "--data-dir", dataDir]);
  const etcd = await stage.own(startEtcd({ dataDir, flags: ["--backend-batch-interval=1h"] }));
  await stage.client(etcd.url).call("deleteRange", { key: bytes("vault/"), rangeEnd: bytes("vault0") });
  await etcd.kill();
  expect(await stage.migrate("--from-data-dir", dataDir, "--data-dir", dataDir).result()).toMatchObject({
    keys: 0,
    revision: 3,
  });
});

test.each([true, false])(
  "--secure keeps root's password only if etcd has checked it: %p",
  async (isEnabled) => {
    await using stage = new Stage();
    const etcd = await stage.own(quickEtcd());
    const login = { name: "root", password: "old" };
    await enableAuth(stage.client(etcd.url), login.password);
    if (!isEnabled) await stage.client(etcd.url, login).call("authDisable", {});
    await etcd.kill();
    const cluster = await stage.own(newSecureCluster({ size: 1, flags: quickFlags }));
    const member = cluster.members[0]!;
    cpSync(etcd.dataDir, member.dataDir, { recursive: true });
    await cluster.launch(member, { flags: ["--name=default"] });
    await cluster.serving();
    const headers = { authorization: `Basic ${btoa("root:old")}` };
    expect((await ask(member, "/api/v1/users", { headers })).status).toBe(isEnabled ? 200 : 401);
  },
);
