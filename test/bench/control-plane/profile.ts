/** The profile `control-plane`: what the store of a running Kubernetes cluster costs. */
import { allPhases, sampled } from "../large/large-objects";
import { type Bench, higher, lower, outcomeOf, type Row, type Scenario } from "../scenario";
import { busyMachineScenarios } from "./busy-machine";
import { type Interval, measureInterval } from "./interval";
import { ControlPlaneLoad } from "./load";
import { startMembers } from "./members";
import { realApiServerScenario } from "./real-api-server";

const full = { pods: 10_000, warmUpMs: 60_000, durationMs: 30_000, compactionMs: 10_000 };
const quick = { pods: 300, warmUpMs: 0, durationMs: 2_500, compactionMs: 1_000 };

const figures: readonly Row[] = [
  lower("cpu", "  CPU per write, three members", "us"),
  lower("written", "  written to disk per write, three members", "B"),
  lower("p50", "  write p50", "ms"),
  lower("p99", "  write p99", "ms"),
  lower("getP99", "  linearizable get p99", "ms"),
  lower("lagP99", "  watch lag p99", "ms"),
  lower("resident", "  resident memory per member", "MB"),
  lower("anonymous", "    anonymous", "MB"),
  lower("peak", "    highest sample", "MB"),
  lower("disk", "  data directory", "MB"),
  lower("generator", "  CPU of the load generator", "cores"),
];

function steady(
  name: string,
  title: string,
  variant: { readonly perSecond: number; readonly pods?: number; readonly syncDelayMs?: number },
  goals: Partial<Interval>,
): Scenario {
  return {
    name,
    pairs: 3,
    rows: [higher("rate", `${title}: writes`, "/s"), ...figures].map((row) => {
      const ratioGoal = goals[row.key as keyof Interval];
      return ratioGoal === undefined ? row : { ...row, ratioGoal };
    }),
    async run(bench) {
      const options = { ...(bench.quick ? quick : full), ...variant };
      const members = await startMembers(bench, options.syncDelayMs);
      using load = await ControlPlaneLoad.start(members, { ...options, pods: bench.objects ?? options.pods });
      await load.run(options.warmUpMs);
      const interval = await measureInterval(load, members.servers, options.durationMs);
      await load.finish();
      return outcomeOf(interval);
    },
  };
}

const coldStart: Scenario = {
  name: "cold-start",
  pairs: 3,
  rows: [lower("time", "cold start: a new cluster starts and stores 11,000 objects", "ms")],
  async run(bench) {
    const startedAtMs = performance.now();
    const options = { ...(bench.quick ? quick : full), perSecond: 50 };
    using load = await ControlPlaneLoad.start(await startMembers(bench), options);
    await load.finish();
    return outcomeOf({ time: performance.now() - startedAtMs });
  },
};

const maintenancePhases = ["list", "watch", "compaction", "second-compaction", "start"];

/** Checks lists, watches, compaction and startup for CPU regressions against the last release. */
const readsAndMaintenance: Scenario = {
  name: "reads-and-maintenance",
  pairs: 3,
  against: "0.4.0",
  phases: maintenancePhases,
  rows: [
    lower("list-cpu", "40,000 objects of 4 KB: CPU of two full lists", "ms", 1.1),
    lower("watch-cpu", "  CPU of a watch catch-up", "ms", 1.1),
    lower("compaction-cpu", "  CPU of the first compaction", "ms", 1.1),
    lower("second-compaction-cpu", "  CPU of the second compaction", "ms", 1.1),
    lower("start-cpu", "  CPU of the startup after kill -9", "ms", 1.1),
  ],
  run: (bench) =>
    sampled(allPhases)(
      // A copy would lose the getters.
      Object.assign(Object.create(bench) as Bench, {
        objects: bench.objects ?? (bench.quick ? undefined : 40_000),
        runs: (phase: string) => maintenancePhases.includes(phase) && bench.runs(phase),
      }),
    ),
};

export const controlPlaneScenarios: readonly Scenario[] = [
  steady(
    "saturated",
    "128 in flight",
    { perSecond: Infinity },
    { rate: 2, cpu: 0.5, p99: 1, written: 0.7, lagP99: 1.2 },
  ),
  steady("slow-disk", "500/s, syncs of 5 ms", { perSecond: 500, syncDelayMs: 5 }, { p50: 0.33, p99: 0.45 }),
  steady("steady-500", "500/s", { perSecond: 500 }, { cpu: 0.8, resident: 1 }),
  steady("steady-50", "50/s, 300 pods", { perSecond: 50, pods: 300 }, { resident: 2.2 }),
  coldStart,
  ...busyMachineScenarios,
  realApiServerScenario,
  readsAndMaintenance,
];
