/** The profile `control-plane`: what the store of a running Kubernetes cluster costs. */
import { lastRelease } from "../../tools/released";
import { ctlGetScenario } from "../ctl-scenarios";
import { allPhases, sampled } from "../large/large-objects";
import { type Bench, higher, lower, outcomeOf, type Row, type Scenario } from "../scenario";
import { busyMachineScenarios } from "./busy-machine";
import { type Interval, measureInterval } from "./interval";
import { ControlPlaneLoad, Latencies } from "./load";
import { type Members, startMembers } from "./members";
import { realApiServerScenario } from "./real-api-server";

const full = {
  pods: 10_000,
  // One event TTL plus two compaction intervals, so that cleanup from the previous rate is not measured.
  settleMs: 50_000,
  firstMinuteMs: 60_000,
  durationMs: 30_000,
  compactionMs: 10_000,
  restartPauseMs: 15_000,
};
const quick: typeof full = {
  pods: 300,
  settleMs: 0,
  firstMinuteMs: 1_000,
  durationMs: 1_500,
  compactionMs: 1_000,
  restartPauseMs: 300,
};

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

/** What the phases of one sample share. */
interface Run {
  readonly load: ControlPlaneLoad;
  readonly members: Members;
  readonly options: typeof full;
}

interface Phase {
  readonly name: string;
  readonly rows: readonly Row[];
  /** Returns the results, keyed like `rows`. They are read after the load stops, so watch lag includes late events. */
  measure(run: Run): Promise<Readonly<Record<string, number>>>;
}

function intervalRows(title: string, goals: Partial<Interval>): Row[] {
  return [higher("rate", `${title}: writes`, "/s"), ...figures].map((row) => {
    const ratioGoal = goals[row.key as keyof Interval];
    return ratioGoal === undefined ? row : { ...row, ratioGoal };
  });
}

const firstMinute: Phase = {
  name: "first-minute",
  rows: intervalRows("50/s, 300 pods, first minute", { cpu: 0.8, p99: 1.2, resident: 1.3, anonymous: 1 }),
  measure: ({ load, members, options }) => measureInterval(load, members.servers, options.firstMinuteMs),
};

async function changeRate({ load, options }: Run, perSecond: number): Promise<void> {
  if (load.perSecond === perSecond) return;
  load.setRate(perSecond);
  await load.run(options.settleMs);
}

function steady(name: string, title: string, perSecond: number, goals: Partial<Interval>): Phase {
  return {
    name,
    rows: intervalRows(title, goals),
    async measure(run) {
      await changeRate(run, perSecond);
      return await measureInterval(run.load, run.members.servers, run.options.durationMs);
    },
  };
}

const rollingRestart: Phase = {
  name: "rolling-restart",
  rows: [
    lower("p99", "500/s, rolling restart: p99 of a write and its get", "ms", 1),
    lower("p50", "  p50", "ms"),
    lower("slowest", "  slowest", "ms"),
    lower("retries", "  requests that the other members failed", "count"),
  ],
  async measure(run) {
    const { load, members, options } = run;
    await changeRate(run, 500);
    const { operations } = (load.latencies = new Latencies());
    await load.restartEach(members, options.restartPauseMs);
    const [p50, p99, slowest] = [50, 99, 100].map((percentile) => operations.percentileMs(percentile));
    return { p50: p50!, p99: p99!, slowest: slowest!, retries: load.retries };
  },
};

/** Runs the phases one after the other on one cluster. */
function inOneCluster(
  name: string,
  variant: { readonly pods?: number; readonly syncDelayMs?: number },
  phases: readonly Phase[],
): Scenario {
  return {
    name,
    pairs: 3,
    phases: phases.map((phase) => phase.name),
    rows: phases.flatMap((phase) => phase.rows.map((row) => ({ ...row, key: `${phase.name} ${row.key}` }))),
    async run(bench) {
      const options = { ...(bench.quick ? quick : full), ...variant };
      const members = await startMembers(bench, variant);
      const pods = bench.objects ?? options.pods;
      using load = await ControlPlaneLoad.start(members, { ...options, pods, perSecond: 50 });
      const measured = new Map<string, Readonly<Record<string, number>>>();
      for (const phase of phases.filter(({ name }) => bench.runs(name)))
        measured.set(phase.name, await phase.measure({ load, members, options }));
      await load.finish();
      const entries = [...measured].flatMap(([phase, values]) =>
        Object.entries(values).map(([key, value]) => [`${phase} ${key}`, value]),
      );
      return outcomeOf(Object.fromEntries(entries));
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
  against: lastRelease,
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
  inOneCluster("heavy-load", {}, [
    steady("saturated", "128 in flight", Infinity, {
      rate: 2,
      cpu: 0.5,
      p99: 1,
      written: 0.7,
      lagP99: 1.2,
      resident: 0.75,
    }),
    steady("steady-500", "500/s", 500, { cpu: 0.8 }),
    rollingRestart,
  ]),
  inOneCluster("light-load", { pods: 300 }, [firstMinute]),
  inOneCluster("slow-disk", { syncDelayMs: 5 }, [
    steady("slow-syncs", "500/s, syncs of 5 ms", 500, { p50: 0.33, p99: 0.45 }),
  ]),
  coldStart,
  ...busyMachineScenarios,
  realApiServerScenario,
  ctlGetScenario,
  readsAndMaintenance,
];
