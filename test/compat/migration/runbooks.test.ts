/** etcd's procedures for restoring, wiping, replacing and rolling back a member, run against Keelson. */
import { expect, test } from "bun:test";
import { copyFileSync, cpSync, existsSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { etcdFixture } from "../../fixtures/etcd/fixtures";
import { FolderCluster } from "../../fixtures/folder-cluster";
import { programFolder } from "../../terminal/programs";
import { type ClusterMember, startCluster } from "../../tools/cluster";
import { DatagramReceiver } from "../../tools/datagrams";
import { ensureEtcd } from "../../tools/etcd";
import { runToEnd } from "../../tools/install";
import { manualBlock } from "../../tools/manual";
import { keelsonCommand, scratchDir, startEtcd, startKeelson } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import { hashOf, placeFlags, plannedCluster, put, Stage, valuesOf } from "./support";

const ownEtcdutl = () => join(programFolder(), "etcdutl");
const plain = etcdFixture("3.6.16/plain");
const other = etcdFixture("3.6.16/auth");

test("etcd cannot start on data that Keelson took over or created, and a takeover extends systemd's timeout", async () => {
  await using stage = new Stage();
  const dataDir = FolderCluster.unpack("scenarios/takeover").path("data");
  expect(
    await stage.migrate("--from-data-dir", dataDir, "--data-dir", `${dataDir}.copy`).refusal(),
  ).toContain("etcd's files there are outdated");
  const [upgraded, native] = await Promise.all([
    stage.own(startKeelson({ dataDir })),
    stage.own(startKeelson()),
  ]);
  expect(await valuesOf(stage.client(upgraded.url))).toMatchObject({ "since the takeover": "v" });
  for (const server of [upgraded, native]) {
    await server.kill();
    expect(await stage.own(startEtcd({ dataDir: server.dataDir })).catch(String)).toContain("proxy");
  }
  expect(existsSync(join(native.dataDir, "member"))).toBe(false);

  const systemd = stage.adopt(new DatagramReceiver(join(scratchDir("notify"), "socket")), (one) =>
    one.close(),
  );
  await stage.own(
    startKeelson({ dataDir: etcdFixture("3.6.16/plain").data, env: { NOTIFY_SOCKET: systemd.name } }),
  );
  let heard = await systemd.next();
  expect(heard).toBe("EXTEND_TIMEOUT_USEC=300000000");
  while (heard?.startsWith("EXTEND") === true) heard = await systemd.next();
  expect(heard).toBe("READY=1");
});

test("a member folder from either etcdutl replaces the data, also when the same snapshot is restored twice", async () => {
  await using stage = new Stage();
  let server = await stage.own(startKeelson());
  const { dataDir } = server;
  const { etcdutl } = await ensureEtcd();
  const folder = dirname(dataDir);
  cpSync(plain.snapshot, join(folder, "snapshot.db"));
  const run = (mark: string, program: string) =>
    runToEnd(["bash", "-ec", manualBlock(mark)], {
      cwd: folder,
      env: { PATH: `${dirname(program)}:${process.env["PATH"]}` },
    });
  for (const program of [etcdutl, etcdutl, ownEtcdutl()]) {
    await put(stage.client(server.url), "before the restore");
    await server.stop();
    run("runbook: restore", program);
    server = await stage.own(startKeelson({ dataDir }));
    expect((await hashOf(stage.client(server.url))).hash).toBe(plain.expected.hashkv.hash);
  }
  await server.stop();
  const kept = readdirSync(dataDir).filter((name) => name.startsWith("previous-"));
  expect(kept).toHaveLength(3);
  const previous = await stage.own(startKeelson({ dataDir: join(dataDir, kept.sort()[0]!) }));
  expect(await valuesOf(stage.client(previous.url))).toEqual({ "before the restore": "v" });

  rmSync(join(dataDir, "member"));
  expect(await stage.own(startKeelson({ dataDir })).catch(String)).toMatch(
    new RegExp(`"code":1.*To wipe the member, empty ${dataDir}`, "s"),
  );
  writeFileSync(join(dataDir, "member"), "");
  const again = await stage.own(startKeelson({ dataDir }));
  expect((await hashOf(stage.client(again.url))).hash).toBe(plain.expected.hashkv.hash);

  await put(stage.client(again.url), "before the rollback");
  await again.kill();
  run("runbook: roll back", ownEtcdutl());
  const etcd = await stage.own(startEtcd({ dataDir }));
  expect(await valuesOf(stage.client(etcd.url))).toMatchObject({ "before the rollback": "v" });
});

test("members restored from different snapshots with one token reject each other, and a second restore fails", async () => {
  await using stage = new Stage();
  const cluster = await plannedCluster(stage);
  const [first, second, stranger] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  const restore = (program: string[], file: string, member: ClusterMember) => {
    const flags = ["--initial-cluster-token=same", "--bump-revision=1000", "--mark-compacted"];
    return stage.start([...program, "snapshot", "restore", file, ...placeFlags(member), ...flags]).output();
  };
  await Promise.all([
    restore(keelsonCommand(), plain.snapshot, first),
    restore([ownEtcdutl()], plain.snapshot, second),
    restore(keelsonCommand(), other.snapshot, stranger),
  ]);
  for (const member of cluster.members) await member.launch();
  for (const { server } of [first, second]) await server!.ready(60_000);
  expect(await hashOf(stage.client(second.clientUrl))).toEqual(await hashOf(stage.client(first.clientUrl)));
  await until("it says why", () => stranger.server!.log().includes("restored from a different snapshot"));
  expect((await fetch(`${stranger.clientUrl}/readyz`).catch(() => undefined))?.ok).not.toBe(true);

  // It would return under its old id, without the votes and entries that it has acknowledged.
  await second.kill();
  rmSync(second.dataDir, { recursive: true });
  await restore(keelsonCommand(), plain.snapshot, second);
  expect(await second.refused({}, 60_000)).toMatchObject({
    code: 1,
    log: expect.stringContaining("restore all members"),
  });
});

test("a replaced member names the directory to empty; the cluster then converts to etcd, without a stale member", async () => {
  await using stage = new Stage();
  const cluster = await stage.own(startCluster({ size: 3 }));
  const [first, second, replaced] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  const client = stage.client(first.clientUrl);
  const { header } = await stage.client(replaced.clientUrl).call("status", {});
  await replaced.stop();
  const change = (call: () => Promise<unknown>) =>
    untilAnswered("the call succeeds", () => call().then(Boolean), 60_000);
  await change(() => client.call("memberRemove", { ID: header!.memberId }));
  rmSync(join(replaced.dataDir, "member"), { recursive: true, force: true });
  await change(() => client.call("memberAdd", { peerURLs: [replaced.peerUrl] }));
  const begin = replaced.clusterFlags("existing", cluster.members);
  expect(await replaced.refused({ begin }, 60_000)).toMatchObject({
    code: 1,
    log: expect.stringContaining(`empty ${replaced.dataDir}`),
  });
  rmSync(replaced.dataDir, { recursive: true });
  await replaced.start({ begin }, 60_000);

  await replaced.kill();
  await change(() => put(client, "missing on one member"));
  const hash = await hashOf(client);
  await hashOf(stage.client(second.clientUrl));
  await cluster.kill();
  const converted = (await Promise.all(
    cluster.members.map(({ dataDir }) => stage.migrate("--to-etcd", "--data-dir", dataDir).result()),
  )) as { clusterId: string }[];
  expect(converted.map(({ clusterId }) => clusterId === converted[0]!.clusterId)).toEqual([
    true,
    true,
    false,
  ]);
  const newest = join(scratchDir("newest"), "newest.db");
  copyFileSync(join(first.dataDir, "member/snap/db"), newest);
  const { etcd, etcdutl } = await ensureEtcd();
  const startEtcds = () =>
    cluster.members.map((member) =>
      stage.start([etcd, ...member.addressFlags(), ...member.clusterFlags("new", cluster.members)]),
    );
  const expectData = async ({ clientUrl }: ClusterMember) => {
    await change(async () => (await fetch(`${clientUrl}/health`)).ok);
    expect(await hashOf(stage.client(clientUrl))).toEqual(hash);
  };
  const etcds = startEtcds();
  for (const member of [first, second]) await expectData(member);
  await etcds[2]!.says("cluster ID mismatch");

  // The manual's remedy gives all three the newest data.
  for (const { child } of etcds) child.kill("SIGKILL");
  await Promise.all(etcds.map(({ child }) => child.exited));
  const members = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  for (const { name, peerUrl, dataDir } of cluster.members) {
    const remedy = manualBlock("runbook: roll back to the newest data")
      .replace("etcdutl", etcdutl)
      .replace("newest.db", newest)
      .replace(/db-1=\S+/, members)
      .replace("https://db-1:2380", peerUrl)
      .replace("db-1", name)
      .replaceAll(" data/", ` ${dataDir}/`);
    await stage.start(["sh", "-ec", remedy], scratchDir("remedy")).output();
  }
  startEtcds();
  for (const member of cluster.members) await expectData(member);
});
