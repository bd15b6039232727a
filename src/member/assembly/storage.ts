/** Assembles what writes or replaces the database: the applier, housekeeping and snapshots. */
import type { WatchHub } from "../../watch/hub";
import { Applier } from "../applier";
import { Housekeeping } from "../housekeeping/housekeeping";
import { Snapshots } from "../snapshots/transfers";
import type { ClusterParts } from "./cluster";
import type { AuthListener, Core, HostOf } from "./core";
import type { LeaseParts } from "./leases";
import type { RequestParts } from "./requests";

type Host = HostOf<typeof Housekeeping> & HostOf<typeof Snapshots> & { readonly hub: WatchHub };

export interface StorageParts {
  readonly housekeeping: Housekeeping;
  readonly applier: Applier;
  readonly snapshots: Snapshots;
}

export function assembleStorage(
  member: Host,
  core: Core,
  parts: RequestParts & ClusterParts & LeaseParts,
): StorageParts {
  const { log, databasePath, loggedBytes } = core.opened;
  const authChanged: AuthListener = (result) => {
    for (const listener of core.authListeners) listener(result);
  };
  const housekeeping: Housekeeping = new Housekeeping({
    ...core,
    member,
    log,
    loggedBytes,
    jobs: core.ports.startDatabaseJobs(databasePath, core.state),
    keepFrom: () => snapshots.keepFrom,
    logTruncated: (index, term) => core.raft.compactTo(index, term),
  });
  const applier: Applier = new Applier({
    ...core,
    proposals: parts.proposals,
    hub: member.hub,
    leases: parts.lessor,
    observer: core.events.applyObserver,
    warningApplyMs: core.options.warningApplyMs,
    host: {
      holding: () => housekeeping.holding,
      restore: (entry) => snapshots.restore(entry),
      compacted: () => housekeeping.compaction.start(),
      configurationChanged: parts.configurationChanged,
      published: () => parts.featureLevel.check(),
      authChanged,
      slow: (fields) => core.warn("apply request took too long", fields),
    },
  });
  const snapshots = new Snapshots({
    ...core,
    ...parts,
    member,
    log,
    applier,
    databasePath,
    authChanged: () => authChanged(undefined),
  });
  return { housekeeping, applier, snapshots };
}
