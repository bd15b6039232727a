/** What `etcdctl snapshot save` of a million keys takes, and what it costs the writers meanwhile. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { checkSnapshot } from "../../src/storage/snapshot-file";
import { Etcdctl } from "../tools/etcdctl";
import { processCpuMs, runBench } from "./load";
import type { Bench, Outcome, Scenario } from "./scenario";

async function snapshots(bench: Bench): Promise<Outcome> {
  const server = await bench.start();
  const keys = bench.quick ? 100_000 : 1_000_000;
  const puts = (flags: string, until?: Promise<unknown>) =>
    runBench(server, `put ${flags}`.split(" "), until);
  const steady = "--rate 1000 --clients 20 --connections 4 --duration";
  const ctl = await Etcdctl.for(server.url);
  const [quietFile, busyFile] = [join(bench.scratch, "quiet.db"), join(bench.scratch, "busy.db")];
  const save = async (file: string): Promise<number> => {
    const startedAtMs = performance.now();
    await ctl.ok(["snapshot", "save", file]);
    return performance.now() - startedAtMs;
  };
  const residentBytes = async () =>
    1024 * Number(/^VmRSS:\s+(\d+)/m.exec(await Bun.file(`/proc/${server.pid}/status`).text())![1]);

  const filled = await puts(
    `--sequential --clients 50 --in-flight 10 --no-probe --key-space ${keys} --total ${keys}`,
  );
  // Checkpoints and garbage of the filling are not the snapshot's.
  await Bun.sleep(bench.quick ? 1_000 : 5_000);
  const resident = [await residentBytes()];
  const sampler = setInterval(async () => resident.push(await residentBytes()), 50);
  const cpuBeforeMs = processCpuMs(server.pid);
  const quietMs = await save(quietFile).finally(() => clearInterval(sampler));
  const serverCpuMicroseconds = ((processCpuMs(server.pid) - cpuBeforeMs) * 1_000) / keys;

  const before = await puts(`${steady} ${bench.quick ? 2 : 6}s`);
  const saved = Bun.sleep(500).then(() => save(busyFile));
  const during = await puts(`${steady} 10m`, saved);
  const busyMs = await saved;

  const failures = [filled, before, during].flatMap((load) => load.failures);
  for (const file of [quietFile, busyFile]) {
    const found = checkSnapshot(file, () => {}).keys;
    if (found < keys) failures.push(`the snapshot has ${found} of ${keys} keys`);
    rmSync(file);
  }
  const measures = {
    "snapshot-time": { value: quietMs, serverCpuMicroseconds },
    "snapshot-memory": { value: (Math.max(...resident) - resident[0]!) / 1e6 },
    "snapshot-busy": { value: busyMs },
    "snapshot-put": { value: during.latencyMs!.p99 / before.latencyMs!.p99 },
    "snapshot-during": { value: during.latencyMs!.p99 },
    "snapshot-stall": { value: during.stallMs },
  };
  return { measures, stallMs: during.stallMs, failures };
}

export const snapshotScenarios: readonly Scenario[] = [
  {
    name: "snapshot",
    heavy: true,
    rows: [
      {
        key: "snapshot-time",
        title: "snapshot of a million keys",
        unit: "ms",
        better: "lower",
        ratioGoal: 1,
      },
      { key: "snapshot-memory", title: "memory that it adds", unit: "MB", better: "lower" },
      { key: "snapshot-busy", title: "the same at 1,000 puts/s", unit: "ms", better: "lower" },
      {
        key: "snapshot-put",
        title: "put p99 meanwhile, against before",
        unit: "x",
        better: "lower",
        ownGoal: 1.5,
      },
      { key: "snapshot-during", title: "put p99 meanwhile", unit: "ms", better: "lower" },
      { key: "snapshot-stall", title: "longest stall meanwhile", unit: "ms", better: "lower", ownGoal: 20 },
    ],
    run: snapshots,
  },
];
