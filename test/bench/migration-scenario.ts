/** Moves a million keys from a running etcd into the server that is measured, up to the compared hashes. */
import { join } from "node:path";
import { keelsonCommand, startEtcd } from "../tools/server";
import { processCpuMs, runBench } from "./load";
import type { Scenario } from "./scenarios";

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
  ],
  async run(bench) {
    const keys = bench.quick ? 100_000 : 1_000_000;
    const source = await startEtcd({ dataDir: join(bench.scratch, "source") });
    try {
      const filled = await runBench(
        source,
        `put --sequential --clients 100 --in-flight 10 --key-space ${keys} --total ${keys}`.split(" "),
      );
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
        measures: { migration: { value, serverCpuMicroseconds: (1_000 * processCpuMs(target.pid)) / keys } },
        stallMs: 0,
        failures: [...filled.failures, ...(isWhole ? [] : [`the migration failed: ${out}${said}`])],
      };
    } finally {
      await source.stop();
    }
  },
};
