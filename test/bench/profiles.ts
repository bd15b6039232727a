/** All scenarios of the benchmark, and the profiles that select some of them. */
import { accessScenarios } from "./access-scenarios";
import { cloudDiskScenarios } from "./cloud-disk/scenarios";
import { controlPlaneScenarios } from "./control-plane/profile";
import { soakScenario } from "./control-plane/soak";
import { ctlBrowseScenarios, ctlListScenario } from "./ctl-scenarios";
import { encryptionScenarios } from "./large/encryption";
import { largeObjectScenarios } from "./large/large-objects";
import { largeStoreScenario } from "./large/large-store";
import { manyLeasesScenario } from "./large/many-leases";
import { migrationScenario } from "./migration-scenario";
import { noisyNeighbourScenarios } from "./noisy-neighbour/scenarios";
import { repairScenario } from "./repair-scenario";
import { basicScenarios } from "./scenarios";
import { restoreHistoryScenario } from "./restore-history-scenario";
import { snapshotScenarios } from "./snapshot-scenarios";
import type { Scenario } from "./scenario";
import { standbyCostScenario } from "./standby-cost-scenario";
import { standbyScenario } from "./standby-scenario";
import { undeleteScenarios } from "./undelete/scenarios";
import { watchResumeScenarios } from "./watch-resume-scenario";

export const profiles: Readonly<Record<string, readonly Scenario[]>> = {
  "control-plane": controlPlaneScenarios,
  "cloud-disk": cloudDiskScenarios,
  soak: [soakScenario],
  standby: [standbyScenario, standbyCostScenario],
  "small-values": basicScenarios,
  operations: [
    ...accessScenarios,
    ctlListScenario,
    ...ctlBrowseScenarios,
    ...snapshotScenarios,
    migrationScenario,
    repairScenario,
  ],
  "large-objects": largeObjectScenarios,
  "large-store": [largeStoreScenario, manyLeasesScenario],
  encryption: encryptionScenarios,
  "noisy-neighbour": noisyNeighbourScenarios,
  undelete: undeleteScenarios,
  "restore-history": [restoreHistoryScenario],
  "watch-resume": watchResumeScenarios,
};
export const scenarios = Object.values(profiles).flat();
