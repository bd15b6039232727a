/** Standby clusters, of the seed's cluster and of a real etcd. */
import { pick, shuffled } from "../draw";
import * as endings from "../standby/endings";
import { StandbyOfCluster } from "../standby/of-cluster";
import { followEtcd } from "../standby/of-etcd";
import type { Step } from "../standby/scene";
import type { Action, World } from "../world";
import { compactHistory } from "./space";

async function ensureStandby(world: World): Promise<void> {
  if (world.standby !== undefined) return;
  const standby = new StandbyOfCluster(world);
  world.standby = standby;
  await standby.start();
}

export const startStandby: Action = { isCalm: true, run: ensureStandby };

export const missCompaction: Action = {
  isCalm: true,
  async run(world) {
    await ensureStandby(world);
    await world.standby!.whileStopped(() => compactHistory(world));
  },
};

const sourceActions = [
  ["miss-compaction"],
  ["kill-all", "stop-majority", "switch-build", "replace-member"],
  ["rotate-certificates"],
  ["change-password", "withdraw-access", "switch-authentication"],
  ["restore-store", "restore-empty-cluster", "force-survivor"],
];

/** A seed rarely has time for further actions, so this one brings one of each kind that concerns a standby. */
export const disturbStandbySource: Action = {
  ...startStandby,
  followedBy: ({ rng }) => shuffled(rng, sourceActions).map((names) => pick(rng, names)),
};

/** It is calm, because faults of the seed's cluster would only take CPU time from the standby. */
const endingIn = (ending: Step): Action => ({ isCalm: true, run: (world) => followEtcd(world, ending) });

export const cutOver = endingIn(endings.cutOver);
export const abandonCutOver = endingIn(endings.abandonCutOver);
export const releaseAfterLoss = endingIn(endings.releaseAfterLoss);
export const releaseAfterRestore = endingIn(endings.releaseAfterRestore);
export const releaseAfterWipe = endingIn(endings.releaseAfterWipe);
