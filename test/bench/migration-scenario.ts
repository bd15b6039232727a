/** Migrates a million keys from a running etcd into the server that is measured, up to the compared hashes. */
import { join } from "node:path";
import { GrpcClient, wasRefused } from "../../src/client/grpc-client";
import { benchKey, benchValue } from "../../src/command/bench/requests";
import { inParallel, isTransient } from "../../src/migration/cluster-reader";
import { keelsonCommand, startEtcd } from "../tools/server";
import { processCpuMs } from "./load";
import { type Bench, lower, type Scenario, serversOf } from "./scenario";

const txnPuts = 125;

/** In transactions, because single puts would take longer than what is measured. */
async function fill(url: string, keys: number, valueBytes: number, leases: number): Promise<void> {
  const client = new GrpcClient({ endpoints: [url] });
  const value = benchValue(valueBytes, 1);
  const ids = Array.from({ length: leases }, (_, at) => BigInt(at + 1));
  await inParallel(ids, 64, (ID) => client.call("leaseGrant", { ID, TTL: 7_200n }));
  const put = (index: number) => ({
    request: {
      case: "requestPut" as const,
      value: { key: benchKey({ keyPrefix: "bench/", keyBytes: 24 }, index), value, lease: ids[index] ?? 0n },
    },
  });
  const firsts = Array.from({ length: keys / txnPuts }, (_, txn) => txn * txnPuts);
  await inParallel(firsts, 16, (first) =>
    client.call("txn", { success: Array.from({ length: txnPuts }, (_, at) => put(first + at)) }),
  ).finally(() => client.close());
}

/** Writes about 100 keys per second until the source is frozen. */
async function writeUntilFrozen(url: string, isOver: () => boolean) {
  const client = new GrpcClient({ endpoints: [url] });
  const seen = { writes: 0, lastAtMs: performance.now(), slowestMs: 0 };
  for (; !isOver(); await Bun.sleep(10)) {
    try {
      await client.call("put", { key: Buffer.from(`live/${seen.writes}`) });
    } catch (error) {
      if (wasRefused(error, "corrupt")) break;
      // A timeout counts as waiting.
      if (isTransient(error)) continue;
      throw error;
    }
    seen.writes++;
    seen.slowestMs = Math.max(seen.slowestMs, performance.now() - seen.lastAtMs);
    seen.lastAtMs = performance.now();
  }
  client.close();
  return seen;
}

/** With `isLive`, the store has 1 GB and 10,000 leases, and a client writes to it. */
async function migrate(bench: Bench, isLive: boolean) {
  const keys = bench.quick ? 100_000 : 1_000_000;
  const quota = `--quota-backend-bytes=${8 * 1024 ** 3}`;
  const source = await startEtcd({ dataDir: join(bench.scratch, `source-${isLive}`), flags: [quota] });
  try {
    await fill(source.url, keys, isLive ? 1_000 : 256, isLive ? 10_000 : 0);
    const servers = isLive ? serversOf(await bench.startCluster()) : [await bench.start()];
    const flags = [
      `--from=${source.url}`,
      `--to=${servers.map(({ url }) => url).join()}`,
      `--work-dir=${bench.scratch}`,
    ];
    if (!isLive) flags.push("--freeze-source=false");
    const startedAtMs = performance.now();
    const child = Bun.spawn([...keelsonCommand(), "migrate", "--cut-over", "-w", "json", ...flags], {
      stderr: "pipe",
    });
    const writing = writeUntilFrozen(
      source.url,
      () => !isLive || (child.exitCode ?? child.signalCode) !== null,
    );
    let said = "";
    let completedAtMs: number | undefined;
    for await (const piece of child.stderr) {
      said += Buffer.from(piece).toString();
      if (said.includes("migration complete")) completedAtMs ??= performance.now();
    }
    const [out, code] = await Promise.all([child.stdout.text(), child.exited]);
    const endedAtMs = performance.now();
    const { writes, lastAtMs, slowestMs } = await writing;
    const isWhole = code === 0 && (JSON.parse(out) as { keys: number }).keys === keys + writes;
    return {
      total: {
        value: (endedAtMs - startedAtMs) / 1_000,
        serverCpuMicroseconds: (1_000 * processCpuMs(servers[0]!.pid)) / keys,
      },
      cpu: { value: Number(child.resourceUsage()!.cpuTime.total) / 1e6 },
      // From the last write that the source has acknowledged until a script can switch the clients.
      pause: { value: (completedAtMs ?? endedAtMs) - lastAtMs },
      delay: { value: slowestMs },
      failures: isWhole ? [] : [`the migration failed: ${out}${said}`],
    };
  } finally {
    await source.stop();
  }
}

export const migrationScenario: Scenario = {
  name: "migration",
  heavy: true,
  phases: ["copy", "pause"],
  rows: [
    {
      key: "migration",
      title: "migration of a million keys from an etcd, 256 B",
      unit: "s",
      better: "lower",
      ownGoal: 60,
    },
    { key: "migration-cpu", title: "processor time of keelson migrate for it", unit: "s", better: "lower" },
    {
      ...lower("migration-pause", "write pause at the cut-over, 1 GB and 10,000 leases, 3 members", "ms"),
      ownGoal: 1_000,
    },
    lower("migration-delay", "longest wait of a writer during the copy", "ms"),
  ],
  async run(bench) {
    const idle = bench.runs("copy") ? await migrate(bench, false) : undefined;
    const live = bench.runs("pause") ? await migrate(bench, true) : undefined;
    return {
      measures: {
        ...(idle && { migration: idle.total, "migration-cpu": idle.cpu }),
        ...(live && { "migration-pause": live.pause, "migration-delay": live.delay }),
      },
      stallMs: 0,
      failures: [idle, live].flatMap((one) => one?.failures ?? []),
    };
  },
};
