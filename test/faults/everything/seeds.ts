/** Runs seeds side by side, and prints how often each action ran and each check was evaluated. */
import { join } from "node:path";
import { ensureEtcd } from "../../tools/etcd";
import { kmsPluginTool } from "../../tools/kms";
import { lanesMax } from "../../tools/scheduler";
import { actionNames } from "./actions/all";
import { ensureReleased } from "../../tools/released";
import { ensureBuilds } from "./builds";
import { periodicJobs } from "./checks/periodic-jobs";
import { checkNames } from "./journal";
import { dependencies, hitName, troubleKinds } from "./outside/trouble";
import type { SeedOptions, SeedResult } from "./seed";
import { events } from "./standby/events";
import { ensureEarlierEtcd } from "./standby/of-etcd";
import { faultNames } from "./weather";

const problemsShownMax = 12;
const firstLane = Number(process.env["TEST_LANE"] ?? 0);

export async function runSeeds(
  seeds: readonly number[],
  jobs: number,
  options: SeedOptions,
): Promise<boolean> {
  kmsPluginTool.ensure();
  await ensureEtcd();
  ensureReleased();
  ensureEarlierEtcd();
  ensureBuilds();
  const names = [
    ...actionNames.map((name) => `action: ${name}`),
    ...faultNames.map((name) => `fault: ${name}`),
    ...dependencies.flatMap((dependency) => troubleKinds.map((kind) => hitName(dependency, kind))),
    ...Object.keys(periodicJobs).map((name) => `job: ${name}`),
    ...Object.keys(events).map((name) => `standby event: ${name}`),
    ...checkNames.map((name) => `check: ${name}`),
  ];
  const totals = new Map(names.map((name) => [name, { times: 0, seeds: 0 }]));
  const queue = [...seeds];
  const failed: number[] = [];
  const running = new Set<Bun.Subprocess>();
  process.on("exit", () => running.forEach((child) => child.kill()));
  const inherited = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !name.startsWith("AWS_")),
  );

  async function runOne(seed: number, lane: number): Promise<void> {
    const startMs = performance.now();
    const command = [
      process.execPath,
      join(import.meta.dir, "seed-worker.ts"),
      String(seed),
      JSON.stringify(options),
    ];
    const env = {
      ...inherited,
      AWS_EC2_METADATA_DISABLED: "true",
      TEST_LANE: String((firstLane + lane) % lanesMax),
    };
    const child = Bun.spawn(command, { env, stdin: "ignore", stderr: "pipe" });
    running.add(child);
    const [code, output, errors] = await Promise.all([
      child.exited,
      child.stdout.text(),
      child.stderr.text(),
    ]);
    running.delete(child);
    const result = output === "" ? undefined : (JSON.parse(output) as SeedResult);
    const { actions = [], counts = {}, problems = [`the seed crashed: ${errors}`], directory } = result ?? {};
    for (const [name, times] of Object.entries(counts)) {
      const total = totals.get(name) ?? { times: 0, seeds: 0 };
      totals.set(name, { times: total.times + times, seeds: total.seeds + Math.sign(times) });
    }
    if (code !== 0) failed.push(seed);
    const cpuSeconds = Number(child.resourceUsage()?.cpuTime.total ?? 0) / 1e6;
    const took = `${((performance.now() - startMs) / 1000).toFixed(0)} s, ${cpuSeconds.toFixed(0)} s of CPU time`;
    console.log(
      `${code === 0 ? "+" : "!"} seed ${seed}: ${code === 0 ? "ok" : "FAILED"}; ${took}; ${actions.join(",")}`,
    );
    for (const problem of problems.slice(0, problemsShownMax)) console.log(`  ! ${problem.slice(0, 2_000)}`);
    if (problems.length > problemsShownMax) console.log(`  ! and ${problems.length - problemsShownMax} more`);
    if (directory !== undefined && (code !== 0 || process.env["KEELSON_TEST_KEEP"] !== undefined))
      console.log(`    journal.log, data and logs: ${directory}`);
  }

  await Promise.all(
    Array.from({ length: jobs }, async (_, lane) => {
      while (queue.length > 0) await runOne(queue.shift()!, lane);
    }),
  );
  console.log(`\n${"times".padStart(8)} seeds`);
  for (const [name, total] of totals)
    console.log(`${String(total.times).padStart(8)} ${String(total.seeds).padStart(5)}  ${name}`);
  if (failed.length > 0) console.log(`failed seeds: ${failed.toSorted((a, b) => a - b).join(",")}`);
  console.log(`${seeds.length - failed.length} passed, ${failed.length} failed`);
  return failed.length === 0;
}
