/** A source with a corrupt member is not copied. */
import { expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { AlarmRequest_AlarmAction as AlarmAction, AlarmType } from "../../../src/proto/gen/etcd/rpc_pb";
import { freezeMemberId } from "../../../src/base/domain/migration-freeze";
import { rewriteBoltFile } from "../../../src/storage/etcd-files/bolt-copy";
import { ensureEtcd } from "../../tools/etcd";
import { type ClusterMember, startCluster } from "../../tools/cluster";
import { keelsonCommand, scratchDir, startKeelson } from "../../tools/server";
import { bytes, pairOf, put, quickEtcd, Stage, valuesOf } from "./support";

test("members that differ without an alarm are refused, whether they run or not", async () => {
  await using stage = new Stage();
  const [etcd, to] = await Promise.all([
    stage.own(startCluster({ size: 3, kind: "etcd" })),
    stage.own(startKeelson()),
  ]);
  const [bad, ...good] = etcd.members as [ClusterMember, ClusterMember, ClusterMember];
  const live = ({ clientUrl }: ClusterMember, mode: string) =>
    stage.migrate("--from", clientUrl, "--to", to.url, mode);
  const client = stage.client(bad.clientUrl);
  await Promise.all(Array.from({ length: 20 }, (_, at) => put(client, `a${at}`)));
  await put(client, "balance", "GOODVALUE");
  expect(await live(bad, "--dry-run").result()).not.toHaveProperty("notCompared");
  await bad.stop();
  expect(await live(good[0], "--dry-run").result()).toMatchObject({
    notCompared: expect.stringContaining(bad.name),
  });
  const file = join(bad.dataDir, "member/snap/db");
  writeFileSync(file, readFileSync(file, "latin1").replaceAll("GOODVALUE", "BAD_VALUE"), "latin1");
  await bad.launch();
  await etcd.ready(60_000);
  expect(await live(bad, "--cut-over").refusal()).toContain('at key "balance"');
  expect(await valuesOf(stage.client(to.url))).toEqual({});

  await etcd.kill();
  const stopped = (...members: ClusterMember[]) =>
    stage.migrate(
      "--data-dir",
      scratchDir("migration"),
      ...members.map(({ dataDir }) => `--from-data-dir=${dataDir}`),
    );
  expect(await stopped(bad, ...good).refusal()).toContain("differ from those in");
  expect(await stopped(...good).result()).toMatchObject({ keys: 21 });
});

test("a CORRUPT alarm stops the cut-over, the preview and the imports of a directory", async () => {
  await using stage = new Stage();
  const { from, source, migrate } = await pairOf(stage, quickEtcd(), startKeelson());
  const memberID = (await put(source, "a")).header!.memberId;
  const run = migrate();
  await run.says("following");
  await source.call("alarm", { action: AlarmAction.ACTIVATE, alarm: AlarmType.CORRUPT, memberID });
  run.child.kill("SIGUSR2");
  expect(await run.refusal()).toContain("CORRUPT alarm");
  expect(await migrate("--dry-run").refusal()).toContain("CORRUPT alarm");
  source.close();
  await from.stop();
  const { dataDir } = from;
  expect(await stage.migrate("--from-data-dir", dataDir, "--data-dir", dataDir).refusal()).toContain(
    "CORRUPT alarm",
  );
  expect(await stage.own(startKeelson({ dataDir })).catch(String)).toContain("CORRUPT alarm");
});

test("members that differ only in history, leases or access are refused", async () => {
  await using stage = new Stage();
  const [etcd, to] = await Promise.all([
    stage.own(startCluster({ size: 3, kind: "etcd" })),
    stage.own(startKeelson()),
  ]);
  const [bad, good] = etcd.members as [ClusterMember, ClusterMember];
  const client = stage.client(good.clientUrl);
  const preview = () => stage.migrate("--from", good.clientUrl, "--to", to.url, "--dry-run");
  await client.call("leaseGrant", { ID: 0xabcn, TTL: 3_600n });
  await client.call("roleAdd", { name: "web" });
  await client.call("roleGrantPermission", { name: "web", perm: { key: bytes("GOOD") } });

  const run = preview();
  for (let count = 0; run.child.exitCode === null; count++) {
    const { ID } = await client.call("leaseGrant", { TTL: 3_600n });
    await client.call("roleAdd", { name: `role-${count}` });
    await client.call("compact", { revision: (await put(client, "busy", "v", ID)).header!.revision });
    await client.call("leaseRevoke", { ID });
  }
  // Changes during the comparison are not corruption.
  await run.result();

  for (const value of ["GOOD", "current"]) await put(stage.client(bad.clientUrl), "a", value);
  // The damage accumulates, so this is the reverse of the order of the checks.
  for (const [bucket, fact] of [
    ["authRoles", 'role "web"'],
    ["key", "history"],
    ["lease", "lease abc"],
  ]) {
    await bad.stop();
    rewriteBoltFile(
      join(bad.dataDir, "member/snap/db"),
      () => {},
      (file) => ({
        bucketNames: () => file.bucketNames(),
        *entries(name) {
          for (const entry of file.entries(name)) {
            const value = Buffer.from(entry.value.toString("latin1").replace("GOOD", "EVIL"), "latin1");
            if (name !== bucket) yield entry;
            else if (name !== "lease") yield { ...entry, value };
          }
        },
      }),
    );
    await bad.launch();
    await etcd.ready(60_000);
    expect(await preview().refusal()).toMatch(new RegExp(`corrupt: .*${bad.name}.* in ${fact}`));
  }
});

test("a snapshot with a CORRUPT alarm can be read, but is restored only on request", async () => {
  await using stage = new Stage();
  const { from, to, source } = await pairOf(stage, quickEtcd(), startKeelson());
  const folder = scratchDir("migration");
  const keelson = (words: string) => stage.start([...keelsonCommand(), ...words.split(" ")], folder);
  await put(source, "a", "doubtful");
  for (const [file, memberID] of Object.entries({ frozen: freezeMemberId, corrupt: 7n })) {
    await source.call("alarm", { action: AlarmAction.ACTIVATE, alarm: AlarmType.CORRUPT, memberID });
    await keelson(`ctl snapshot save ${file} --endpoints ${from.url}`).output();
  }
  await stage.start([(await ensureEtcd()).etcdutl, "snapshot", "restore", "corrupt"], folder).output();
  for (const words of [
    "snapshot restore corrupt --data-dir a",
    `restore --file corrupt --yes --endpoints ${to.url}`,
    "migrate --from-data-dir default.etcd --data-dir a",
  ])
    expect(await keelson(words).refusal()).toContain("CORRUPT alarm");
  expect(await keelson("sql corrupt select*from`keys`").output()).toContain("doubtful");
  for (const words of ["frozen --data-dir a", "corrupt --data-dir b --ignore-corrupt-alarm"])
    expect(await keelson(`snapshot restore ${words} -w json`).result()).toMatchObject({ keys: 1 });
});
