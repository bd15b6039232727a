/** Three members hold a million leases with one key each through a restart and a leader change. */
import { callOnce } from "../../../src/command/bench/client";
import { KV, Lease } from "../../../src/proto/gen/etcd/rpc_pb";
import { benchValue } from "../../../src/command/bench/requests";
import { eachField } from "../../../src/command/bench/watch-response";
import { encodeField, encodeInt64 } from "../../../src/proto/wire";
import { measureFailover } from "../../faults/failover";
import { methodPath } from "../../tools/grpc-client";
import type { Server } from "../../tools/server";
import { type Bench, higher, lower, type Outcome, type Scenario, serversOf } from "../scenario";
import { callRaw, expectEqual, withClients } from "./calls";
import { largeQuota } from "./large-objects";
import { LongRun } from "./long-run";

const ttlSeconds = 3_600n;
const value = benchValue(100, 1);
const keyOf = (id: number): Buffer => Buffer.from(`/registry/events/default/${id}`);
const allKeys = { key: Buffer.from("/registry/"), rangeEnd: Buffer.from("/registry0") };

const rows = [
  lower("leases", "leases with one key each, three members", "leases"),
  higher("grant", "leases granted and attached", "/s"),
  lower("restart", "all members ready after kill -9", "s"),
  lower("failover", "leader killed until writes succeed", "ms"),
  lower("failover-p99", "write p99 in the three seconds after that", "ms"),
  lower("memory", "peak resident memory of a member", "MB"),
];

async function grant(leader: Server, count: number, signal: AbortSignal, run: LongRun): Promise<void> {
  const [grantPath, putPath] = [methodPath(Lease.method.leaseGrant), methodPath(KV.method.put)];
  const integer = (tag: number, number: bigint) => Buffer.from([tag, ...encodeInt64(number)]);
  const [ttlField, valueField] = [integer(0x08, ttlSeconds), encodeField(0x12, value)];
  let lastId = 0;
  run.showProgress(() => `${lastId} of ${count} leases`);
  await withClients([leader], 10, signal, (connection) => {
    const send = (path: string, ...fields: Uint8Array[]) =>
      callRaw(connection, path, Buffer.concat(fields), () => {});
    const client = async () => {
      while (lastId < count) {
        const id = ++lastId;
        await send(grantPath, ttlField, integer(0x10, BigInt(id)));
        await send(putPath, encodeField(0x0a, keyOf(id)), valueField, integer(0x18, BigInt(id)));
      }
    };
    return Promise.all(Array.from({ length: 100 }, client));
  });
}

/** Checks the numbers of leases and keys, and that the leases of a sample have their key and most of their TTL. */
async function verify(server: Server, count: number, signal: AbortSignal): Promise<void> {
  await withClients([server], 1, signal, async (connection) => {
    const keys = await callOnce(connection, KV.method.range, { ...allKeys, countOnly: true });
    expectEqual("keys", Number(keys.count), count);
    let leases = 0;
    await callRaw(connection, methodPath(Lease.method.leaseLeases), new Uint8Array(0), (bytes) =>
      eachField(bytes, 0, bytes.length, (field) => (leases += field === 2 ? 1 : 0)),
    );
    expectEqual("leases", leases, count);
    for (let id = 1; id <= count; id += Math.ceil(count / 50)) {
      const lease = await callOnce(connection, Lease.method.leaseTimeToLive, { ID: BigInt(id), keys: true });
      const isIntact =
        lease.keys.length === 1 && keyOf(id).equals(lease.keys[0]!) && lease.TTL > ttlSeconds / 2n;
      if (!isIntact) throw new Error(`lease ${id} has ${lease.keys.length} keys and a TTL of ${lease.TTL} s`);
    }
  });
}

async function manyLeases(bench: Bench): Promise<Outcome> {
  const count = Math.ceil((bench.objects ?? (bench.quick ? 1_000 : 3_000_000)) / 3);
  const cluster = await bench.startCluster(largeQuota);
  using run = new LongRun(bench, rows, cluster);
  const verifyAll = async (signal: AbortSignal) => {
    for (const { server } of cluster.running) await verify(server!, count, signal);
  };
  run.record("leases", count);
  const isGranted = await run.phase("grant", 6, async (signal) => {
    const beginMs = performance.now();
    await grant((await cluster.leader()).server!, count, signal, run);
    run.record("grant", (1_000 * count) / (performance.now() - beginMs));
  });
  if (!isGranted) return run.finish();
  await run.phase("restart", 3, async (signal) => {
    await cluster.kill();
    const beginMs = performance.now();
    await Promise.all(cluster.members.map((member) => member.start({}, 120_000)));
    run.record("restart", (performance.now() - beginMs) / 1_000);
    await verifyAll(signal);
  });
  await run.phase("leader change", 3, async (signal) => {
    const leader = await cluster.leader();
    const others = cluster.members.filter((member) => member !== leader);
    run.record("failover", await measureFailover(leader, others));
    const survivors = serversOf(cluster).filter(({ exited }) => exited === undefined);
    const cost = await run.meter.measure(
      survivors,
      signal,
      () => Bun.sleep(bench.quick ? 100 : 3_000),
      "response",
    );
    run.record("failover-p99", cost.probeP99Ms);
    await verifyAll(signal);
  });
  return run.finish();
}

export const manyLeasesScenario: Scenario = {
  name: "leases",
  heavy: true,
  isKeelsonOnly: true,
  reportsPartialResults: true,
  rows,
  run: manyLeases,
};
