/** All scenarios of the benchmark, and the profiles that select some of them. */
import { accessScenarios } from "./access-scenarios";
import { controlPlaneScenarios, warmScenario } from "./control-plane";
import { ctlScenarios } from "./ctl-scenarios";
import { kubernetesScenarios } from "./kubernetes/profile";
import { encryptionScenarios } from "./large/encryption";
import { largeObjectScenarios } from "./large/large-objects";
import { largeStoreScenario } from "./large/large-store";
import { manyLeasesScenario } from "./large/many-leases";
import { smallValueScenario } from "./large/small-values";
import { migrationScenario } from "./migration-scenario";
import { noisyNeighbourScenarios } from "./noisy-neighbour/scenarios";
import { repairScenario } from "./repair-scenario";
import { basicScenarios } from "./scenarios";
import { snapshotScenarios } from "./snapshot-scenarios";
import type { Scenario } from "./scenario";

export const usualScenarios = [
  ...basicScenarios,
  ...accessScenarios,
  ...ctlScenarios,
  ...snapshotScenarios,
  migrationScenario,
  repairScenario,
];
export const profiles: Readonly<Record<string, readonly Scenario[]>> = {
  "control-plane": [
    ...controlPlaneScenarios,
    ...basicScenarios.filter(({ name }) => name === "lone3" || name === "failover"),
  ],
  "large-objects": [...largeObjectScenarios, warmScenario, smallValueScenario],
  "large-store": [largeStoreScenario, manyLeasesScenario],
  encryption: encryptionScenarios,
  "noisy-neighbour": noisyNeighbourScenarios,
  kubernetes: kubernetesScenarios,
};
/** A profile can have its own size of a scenario. Without `--profile`, a name means the first one. */
export const scenarios = [...usualScenarios, ...Object.values(profiles).flat()].filter(
  ({ name }, at, all) => all.findIndex((one) => one.name === name) === at,
);
