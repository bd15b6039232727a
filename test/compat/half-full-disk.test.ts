/** A database that fills half of its disk: users take snapshots of it, and a new member gets its data from it. */
import { afterAll, expect, test } from "bun:test";
import { statSync } from "node:fs";
import { join } from "node:path";
import { KV, Maintenance } from "../../src/proto/gen/etcd/rpc_pb";
import { SmallDisk } from "../faults/disks";
import { Cluster, type ClusterMember } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { keelsonCommand, scratchDir } from "../tools/server";

const calibrating = process.env["KEELSON_TEST_SUBJECT"] === "etcd";
/** Beside the database lie the log, SQLite's log, and the reserve below which nothing may be written. */
const diskMebibytes = 400;
const databaseBytes = 110e6;
const valueBytes = 1e6;
const disks: SmallDisk[] = [];

afterAll(() => {
  for (const disk of disks) disk.unmount();
});

/** A member whose data directory is a disk of its own. */
async function placeFor(cluster: Cluster): Promise<ClusterMember> {
  const member = await cluster.newMember();
  disks.push(SmallDisk.mount(member.dataDir, diskMebibytes));
  return member;
}

async function put(client: GrpcClient, key: string, value: Uint8Array): Promise<void> {
  const reply = await client.unary(KV.method.put, { key: Buffer.from(key), value });
  if (!reply.ok) throw new Error(reply.text);
}

test.skipIf(calibrating)("snapshots work without free space for a copy of the database", async () => {
  const cluster = new Cluster({ size: 0, flags: ["--snapshot-catchup-entries", "5"] });
  const first = await placeFor(cluster);
  cluster.founders = [first];
  await first.start();
  const client = new GrpcClient(first.clientUrl);
  const value = crypto.getRandomValues(new Uint8Array(valueBytes));
  for (let i = 0; i * valueBytes < databaseBytes; i++) await put(client, `k${i}`, value);
  const database = join(first.dataDir, "state-1", "state.db");
  // A checkpoint brought most of it there, and the log was cut.
  expect(statSync(database).size).toBeGreaterThan(databaseBytes / 2);

  // Writes go on, and change what is being read.
  const until = new AbortController();
  const writing = (async () => {
    for (let i = 0; !until.signal.aborted; i = (i + 1) % 100) {
      await put(client, `small${i}`, Buffer.alloc(1_000, i));
      await Bun.sleep(5);
    }
  })();
  const folder = scratchDir("half-full");
  const etcdctl = await cluster.etcdctl([first]);
  await etcdctl.ok(["snapshot", "save", join(folder, "etcdctl.db")]);
  const keelson = (...argv: string[]): Promise<number> =>
    Bun.spawn([...keelsonCommand(), "snapshot", ...argv], { stdout: "ignore", stderr: "inherit" }).exited;
  const own = join(folder, "keelson.db");
  expect(await keelson("save", own, "--endpoints", first.clientUrl)).toBe(0);
  for (const file of [own, join(folder, "etcdctl.db")]) {
    expect(statSync(file).size).toBeGreaterThan(databaseBytes);
    expect(await keelson("status", file)).toBe(0);
  }
  // One that stays has to have room.
  const kept = await fetch(`${first.clientUrl}/api/v1/snapshots`, { method: "POST" });
  const { id } = (await kept.json()) as { id: string };
  let job: { state: string; error?: string };
  do {
    await Bun.sleep(100);
    job = (await (await fetch(`${first.clientUrl}/api/v1/jobs/${id}`)).json()) as typeof job;
  } while (job.state === "running");
  expect(job.error).toContain("not enough disk space for a snapshot");

  const second = await placeFor(cluster);
  await second.start({ begin: ["--name", second.name, "--join", first.clientUrl] }, 60_000);
  until.abort();
  await writing;
  expect(second.server!.log()).toContain("installed the leader's snapshot");
  const { revision } = (await client.unary(KV.method.range, { key: Buffer.from("k") }).then((reply) => {
    if (!reply.ok) throw new Error(reply.text);
    return reply.message.header!;
  }))!;
  const hashOf = async ({ clientUrl }: ClusterMember): Promise<number> => {
    const asked = new GrpcClient(clientUrl);
    for (;;) {
      const reply = await asked.unary(Maintenance.method.hashKV, { revision });
      if (reply.ok) return reply.message.hash;
      // It gets its vote once it is close to the leader.
      if (!/learner|future revision/.test(reply.text)) throw new Error(reply.text);
      await Bun.sleep(50);
    }
  };
  expect(await hashOf(second)).toBe(await hashOf(first));
  await cluster.stop();
});
