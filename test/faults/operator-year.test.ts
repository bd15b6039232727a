/** An operator follows the manual's first recipes, beside a client that caches the keys and resumes its watch. */
import { afterAll, expect, test } from "bun:test";
import { join } from "node:path";
import { KV, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import { Event_EventType } from "../../src/proto/gen/etcd/kv_pb";
import { backupStatus, put, seriesIn, untilPaused } from "../tools/backups";
import type { ClusterMember } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { runToEnd } from "../tools/install";
import { type ManagedCluster, newManagedCluster, waitsWith } from "../tools/managed-cluster";
import { manualBlock } from "../tools/manual";
import { commandOn } from "../tools/member-guard";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until } from "../tools/until";

const minuteMs = 60_000;
/** For the upload, and for the tick that starts it. */
const archiveSlackMs = 3_000;
const everyKey = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
const text = (bytes: Uint8Array) => Buffer.from(bytes).toString();

const folder = scratchDir("operator-year");
const backups = join(folder, "backups");
const flags = manualBlock("schedule backups").trim().replace("/var/backups/keelson", backups).split(" ");
const clusters: ManagedCluster[] = [];
afterAll(() => Promise.all(clusters.map((cluster) => cluster.kill())));

/** Like a Kubernetes API server, it lists the keys only at first and after a compaction. */
class CachingClient {
  values: Record<string, string> = {};
  #revision: bigint | undefined;

  /** Resumes the watch, and follows it up to the member's revision. */
  async catchUp({ clientUrl }: ClusterMember): Promise<void> {
    const client = new GrpcClient(clientUrl);
    try {
      const { header, kvs } = await client.call(KV.method.range, everyKey);
      if (this.#revision !== undefined && (await this.#follow(client, header!.revision))) return;
      this.values = Object.fromEntries(kvs.map(({ key, value }) => [text(key), text(value)]));
      this.#revision = header!.revision;
    } finally {
      client.close();
    }
  }

  /** False if the watch was canceled by a compaction. */
  async #follow(client: GrpcClient, untilRevision: bigint): Promise<boolean> {
    const watch = client.stream(Watch.method.watch);
    const value = { ...everyKey, startRevision: this.#revision! + 1n };
    watch.send({ requestUnion: { case: "createRequest", value } });
    while (this.#revision! < untilRevision) {
      const { canceled, events } = await watch.next();
      if (canceled) return false;
      for (const { type, kv } of events) {
        if (type === Event_EventType.DELETE) delete this.values[text(kv!.key)];
        else this.values[text(kv!.key)] = text(kv!.value);
        this.#revision = kv!.modRevision;
      }
    }
    return true;
  }
}

async function valuesAt(member: ClusterMember): Promise<Record<string, string>> {
  const fresh = new CachingClient();
  await fresh.catchUp(member);
  return fresh.values;
}

/** Every cluster gets production's backup flags, as when its deployment files are copied. */
async function newCluster(size: number): Promise<ManagedCluster> {
  clusters.push(await newManagedCluster({ size, flags }));
  return clusters.at(-1)!;
}

async function launchAll(cluster: ManagedCluster, ...more: string[]): Promise<void> {
  await Promise.all(cluster.members.map((member) => cluster.launch(member, { flags: more })));
}

async function expectNoBackupsFrom(copy: ManagedCluster): Promise<void> {
  const [member] = copy.members as [ClusterMember];
  await copy.voters();
  expect(await valuesAt(member)).toMatchObject({ owner: "production" });
  await put(member.clientUrl, "owner", "test");
  await untilPaused(member.clientUrl);
  expect(await commandOn(member, "status")).toEqual({
    code: 1,
    output: expect.stringContaining("Backups are paused"),
  });
}

/** Returns the series, once the status is up to date. */
async function untilBackupsRun(member: ClusterMember, earlier: readonly string[]): Promise<string> {
  const isNew = async () => {
    await Bun.sleep(250);
    const [{ series = "", newest } = {}] = (await backupStatus(member.clientUrl)).destinations;
    return newest !== undefined && !earlier.includes(series);
  };
  await until("a new series has a backup", isNew, 2 * minuteMs);
  await until(
    "the backups are up to date",
    async () => (await commandOn(member, "backup status")).code === 0,
  );
  return (await backupStatus(member.clientUrl)).destinations[0]!.series!;
}

test("a year of backups, test clusters and disasters, without any safety option", async () => {
  const production = await newCluster(3);
  const [first, second, third] = production.members as [ClusterMember, ClusterMember, ClusterMember];
  const client = new CachingClient();
  const ownSeries: string[] = [];
  await launchAll(production);
  await production.voters();
  await put(first.clientUrl, "owner", "production");
  ownSeries.push(await untilBackupsRun(first, ownSeries));
  expect((await commandOn(first, "backup now")).code).toBe(0);

  // A test cluster from a snapshot, and a rehearsed recovery. Both keep running, and production is idle.
  const [clone, rehearsal] = [await newCluster(1), await newCluster(1)];
  const snapshot = join(folder, "snapshot.db");
  expect((await commandOn(first, `snapshot save ${snapshot}`)).code).toBe(0);
  runToEnd([...keelsonCommand(), "snapshot", "restore", snapshot, "--data-dir", clone.members[0]!.dataDir]);
  await Promise.all([launchAll(clone), launchAll(rehearsal, `--restore-from=${backups}`)]);
  await Promise.all([clone, rehearsal].map(expectNoBackupsFrom));

  // The quorum is lost, with a write that the survivor lacks.
  await first.stop();
  await production.leader();
  await put(second.clientUrl, "lost-with-the-quorum", "seen");
  await client.catchUp(second);
  await Promise.all([second, third].map((member) => production.wipe(member)));
  await launchAll(production, `--force-new-cluster-on=${first.name}`);
  await production.voters();
  for (const key of ["a", "b"]) await put(first.clientUrl, key, "after the quorum loss");
  await client.catchUp(first);
  expect(client.values).toEqual({
    owner: "production",
    a: "after the quorum loss",
    b: "after the quorum loss",
  });
  ownSeries.push(await untilBackupsRun(first, ownSeries));

  // Every disk is lost, more than a minute after the last backup.
  const writes: { key: string; atMs: number }[] = [];
  for (
    const endMs = performance.now() + minuteMs + 3 * archiveSlackMs;
    performance.now() < endMs;
    await Bun.sleep(500)
  ) {
    const key = `write-${writes.length}`;
    await put(first.clientUrl, key, "acknowledged");
    writes.push({ key, atMs: performance.now() });
  }
  await client.catchUp(first);
  const lostAtMs = performance.now();
  await Promise.all(production.members.map((member) => production.wipe(member)));
  await launchAll(production);
  for (const member of production.members) await waitsWith(member, "an empty cluster is not created");
  await production.kill();
  await launchAll(production, `--restore-from=${backups}`);
  await production.voters();

  await put(first.clientUrl, "c", "after the total loss");
  const recovered = await valuesAt(first);
  await client.catchUp(first);
  expect(client.values).toEqual(recovered);
  expect(recovered).toMatchObject({ owner: "production", b: "after the quorum loss" });
  const older = writes.filter(({ atMs }) => atMs < lostAtMs - minuteMs - archiveSlackMs);
  expect([older.length > 0, older.filter(({ key }) => !(key in recovered))]).toEqual([true, []]);
  ownSeries.push(await untilBackupsRun(first, ownSeries));
  expect(seriesIn(backups).toSorted()).toEqual(ownSeries.toSorted());
});
