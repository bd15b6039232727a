/** Moves a million keys from a running etcd into the server that is measured, up to the compared hashes. */
import { join } from "node:path";
import { GrpcClient } from "../../src/client/grpc-client";
import { benchKey, benchValue } from "../../src/command/bench/requests";
import { inParallel } from "../../src/command/migrate/store";
import { keelsonCommand, startEtcd } from "../tools/server";
import { processCpuMs } from "./load";
import type { Scenario } from "./scenario";

const txnPuts = 125;

/** In transactions, because single puts would take longer than what is measured. */
async function fill(url: string, keys: number): Promise<void> {
  const client = new GrpcClient({ endpoints: [url] });
  const value = benchValue(256, 1);
  const put = (index: number) => ({
    request: {
      case: "requestPut" as const,
      value: { key: benchKey({ keyPrefix: "bench/", keyBytes: 24 }, index), value },
    },
  });
  const firsts = Array.from({ length: keys / txnPuts }, (_, txn) => txn * txnPuts);
  await inParallel(firsts, 16, (first) =>
    client.call("txn", { success: Array.from({ length: txnPuts }, (_, at) => put(first + at)) }),
  ).finally(() => client.close());
}

export const migrationScenario: Scenario = {
  name: "migration",
  heavy: true,
  rows: [
    {
      key: "migration",
      title: "migration of a million keys from an etcd, 256 B",
      unit: "s",
      better: "lower",
      ownGoal: 60,
    },
    { key: "migration-cpu", title: "processor time of keelson migrate for it", unit: "s", better: "lower" },
  ],
  async run(bench) {
    const keys = bench.quick ? 100_000 : 1_000_000;
    const source = await startEtcd({ dataDir: join(bench.scratch, "source") });
    try {
      await fill(source.url, keys);
      const target = await bench.start();
      const flags = [
        "--from",
        source.url,
        "--to",
        target.url,
        "--cut-over",
        "--work-dir",
        bench.scratch,
        "-w",
        "json",
      ];
      const startedAtMs = performance.now();
      const child = Bun.spawn([...keelsonCommand(), "migrate", ...flags], { stderr: "pipe" });
      const [out, said, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
      const value = (performance.now() - startedAtMs) / 1_000;
      const isWhole = code === 0 && (JSON.parse(out) as { keys: number }).keys === keys;
      return {
        measures: {
          "migration-cpu": { value: Number(child.resourceUsage()!.cpuTime.total) / 1e6 },
          migration: { value, serverCpuMicroseconds: (1_000 * processCpuMs(target.pid)) / keys },
        },
        stallMs: 0,
        failures: isWhole ? [] : [`the migration failed: ${out}${said}`],
      };
    } finally {
      await source.stop();
    }
  },
};
