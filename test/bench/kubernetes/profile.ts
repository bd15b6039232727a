/** The profile `kubernetes`: what a control plane's writes cost. The most important rows come first. */
import { controlPlaneScenarios, lightLoadScenario } from "../control-plane";
import { largeObjectScenarios } from "../large/large-objects";
import { smallValueScenario } from "../large/small-values";
import { noisyNeighbourScenarios } from "../noisy-neighbour/scenarios";
import { higher, lower, type Scenario } from "../scenario";
import { apiServerWriteScenarios } from "./api-server-writes";
import { realApiServerScenario } from "./real-api-server";

const others = [
  ...controlPlaneScenarios,
  ...largeObjectScenarios,
  ...noisyNeighbourScenarios,
  smallValueScenario,
];

/** A scenario of another profile, with fewer objects and phases, and with this profile's rows. */
function reduced(
  name: string,
  { objects, ...changes }: Partial<Scenario> & Pick<Scenario, "rows"> & { readonly objects?: number },
): Scenario {
  const { heavy: _, ...scenario } = others.find((one) => one.name === name)!;
  return {
    ...scenario,
    ...changes,
    pairs: 3,
    run: (bench) =>
      scenario.run(
        // A copy would lose the getters.
        Object.assign(Object.create(bench) as typeof bench, {
          objects: bench.objects ?? (bench.quick ? undefined : objects),
          runs: (phase: string) => changes.phases?.includes(phase) === true && bench.runs(phase),
        }),
      ),
  };
}

export const kubernetesScenarios: readonly Scenario[] = [
  ...apiServerWriteScenarios,
  reduced("objects", {
    objects: 50_000,
    phases: ["load", "snapshot"],
    rows: [
      higher("load", "transactions of 32 puts: 50,000 objects of 4 KB", "/s", 1.3),
      lower("load-cpu", "  CPU per object", "us"),
      lower("load-cpu-deferred", "    deferred, until idle", "us"),
      lower("size", "  database size when idle", "MB", 0.45),
      lower("snapshot-time", "snapshot of these objects: duration", "ms", 1.2),
      lower("snapshot-cpu", "  CPU", "ms"),
      lower("snapshot-p99", "  probe p99", "ms"),
    ],
  }),
  reduced("objects-20k", {
    objects: 50_000,
    rows: [
      higher("load", "transactions of 32 puts: 10,000 objects of 20 KB", "/s", 1),
      lower("load-cpu", "  CPU per object", "us"),
      lower("load-cpu-deferred", "    deferred, until idle", "us"),
    ],
  }),
  reduced("start", { rows: [lower("time", "start of a new cluster of three", "ms", 1.5)] }),
  reduced("small", { phases: ["put"], rows: [lower("put", "CPU per put of 256 B", "us", 1)] }),
  realApiServerScenario,
  lightLoadScenario,
  reduced("noisy-neighbour", {
    phases: ["writes", "off"],
    isKeelsonOnly: true,
    rows: [
      { ...lower("writes p99", "other tenants' p99 during a write flood", "ms"), ownGoal: 25 },
      { ...higher("writes share", "  the flood's rate, of that without scheduling", "x"), ownGoal: 0.3 },
    ],
  }),
  reduced("objects", {
    name: "reads-and-maintenance",
    against: "0.3.0",
    objects: 40_000,
    phases: ["list", "watch", "compaction", "start"],
    rows: [
      lower("list-cpu", "40,000 objects of 4 KB: CPU of two full lists", "ms", 1.1),
      lower("watch-cpu", "  CPU of a watch catch-up", "ms", 1.1),
      lower("compaction-cpu", "  CPU of a compaction", "ms", 1.1),
      lower("start-cpu", "  CPU of the startup after kill -9", "ms", 1.1),
    ],
  }),
];
