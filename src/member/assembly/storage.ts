/** Assembles what writes, copies or replaces the database: the applier, housekeeping, snapshots and restores. */
import type { WatchHub } from "../../watch/hub";
import { Applier } from "../applier";
import { Encryption } from "../encryption/encryption";
import { Housekeeping } from "../housekeeping/housekeeping";
import { IndexSaver } from "../integrity/index-saver";
import { LogScrub } from "../integrity/log-scrub";
import { RestartFiles } from "../integrity/restart-files";
import { Scrub } from "../integrity/scrub";
import { OnlineRestore } from "../restore/online-restore";
import { CurrentDatabase } from "../snapshots/current-database";
import type { GiveWayParts } from "../snapshots/give-way";
import { PinnedSnapshots } from "../snapshots/pinned";
import { SnapshotTransfers } from "../snapshots/transfers";
import type { ClusterParts } from "./cluster";
import type { QuotaLimiter } from "../quotas/limiter";
import type { AuthListener, Core, HostOf } from "./core";
import type { HealthParts } from "./health";
import type { LeaseParts } from "./leases";
import type { RequestParts } from "./requests";

type Host = HostOf<typeof Housekeeping> &
  HostOf<typeof OnlineRestore> & {
    readonly hub: WatchHub;
    readonly quotas: Pick<QuotaLimiter, "charges">;
    readonly space: ReturnType<GiveWayParts["space"]>;
  };

export interface StorageParts {
  readonly housekeeping: Housekeeping;
  readonly applier: Applier;
  readonly database: CurrentDatabase;
  readonly snapshots: PinnedSnapshots;
  readonly transfers: SnapshotTransfers;
  readonly restore: OnlineRestore;
  readonly indexSaver: IndexSaver;
  readonly scrub: Scrub;
  readonly logScrub: LogScrub;
  readonly encryption: Encryption;
  readonly restartFiles: RestartFiles;
}

export function assembleStorage(
  member: Host,
  core: Core,
  parts: RequestParts & ClusterParts & LeaseParts & HealthParts,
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
    compressor: core.opened.compressor,
    jobs: core.ports.startDatabaseJobs(databasePath, core.state),
    keepFrom: () => transfers.sender.keepFrom,
    logTruncated: (index, term) => core.raft.compactTo(index, term),
  });
  const indexSaver = new IndexSaver({
    ...core,
    bounds: core.options.bounds?.savedIndex,
    isDiskShort: () => member.space.isShort,
    isDamaged: () => parts.damage.current !== undefined,
    coveredIndex: () => housekeeping.coveredIndex,
  });
  core.lifecycle.onDamage = () => indexSaver.damaged();
  const scrub = new Scrub({
    ...core,
    bounds: core.options.bounds?.scrub,
    openReader: () => housekeeping.openRowReader(),
    damage: parts.damage,
  });
  const logScrub = new LogScrub({ ...core, log, housekeeping, bounds: core.options.bounds?.scrub });
  const applier: Applier = new Applier({
    ...core,
    proposals: parts.proposals,
    hub: member.hub,
    charges: member.quotas.charges,
    leases: parts.lessor,
    observer: core.events.applyObserver,
    warningApplyMs: core.options.warningApplyMs,
    builtTxnBytesMax: core.options.builtTxnBytesMax,
    host: {
      holding: () => housekeeping.holding,
      restore(entry) {
        // A snapshot from the leader includes the restore, and is received into the same folder.
        if (transfers.receiver.status === undefined) restore.restorer.apply(entry);
      },
      compacted: () => housekeeping.compaction.start(),
      configurationChanged: parts.configurationChanged,
      published: () => parts.featureLevel.check(),
      authChanged,
      slow: (fields) => core.warn("apply request took too long", fields),
    },
  });
  const database: CurrentDatabase = new CurrentDatabase({
    ...core,
    path: databasePath,
    hub: member.hub,
    releaseJobs: async (reason) => {
      await Promise.all([housekeeping.releaseJobs(reason), indexSaver.release()]);
    },
    closeSnapshots: (reason) => snapshots.closeAll(reason),
    replaced(path) {
      housekeeping.useJobs(core.ports.startDatabaseJobs(path, core.state));
      indexSaver.start(path);
      scrub.start();
      parts.lessor.demote();
      member.space.measureDatabase();
      parts.configurationChanged();
      authChanged(undefined);
      core.wake();
    },
  });
  const snapshots = new PinnedSnapshots({
    ...core,
    beginSnapshot: (path, closed, onDamage) =>
      core.ports.beginSnapshot(path, closed, onDamage, core.keyRing.keys),
    databasePath: () => database.path,
    holding: () => housekeeping.holding,
    space: () => member.space,
    observer: core.options.observer,
    onDamage: (error) => parts.damage.note(error),
  });
  const transfers = new SnapshotTransfers({
    ...core,
    ...parts,
    log,
    applier,
    housekeeping,
    database,
    scrub,
    isDiskTight: () => !member.space.hasSpareBytes(),
  });
  const restore = new OnlineRestore({
    ...core,
    member,
    calls: parts.calls,
    database,
    checkpoint: async () => (await housekeeping.holdImage()).close(),
    graft: (entry, staged, to) => housekeeping.graft(entry, staged, to),
  });
  const { receiver } = transfers;
  const encryption = new Encryption({
    ...core,
    log,
    housekeeping,
    indexSaver,
    calls: parts.calls,
    isSending: () => transfers.sender.hasImage,
    databasePath: () => database.path,
    isInstalling: () =>
      (receiver.status ?? restore.restorer.attempt) !== undefined || restore.files.isReceiving,
    arrivals: () => receiver.succeeded + receiver.failed + restore.files.arrivals,
  });
  const restartFiles = new RestartFiles({
    ...core,
    log,
    disk: core.ports.disk,
    dataDirectory: core.options.dataDirectory,
    databasePath: () => database.path,
    replaceLog: (file) => logScrub.noteLost(file),
  });
  core.conditions.add(
    () => restartFiles.condition(),
    () => restartFiles.recheck(),
  );
  return {
    encryption,
    restartFiles,
    housekeeping,
    applier,
    database,
    snapshots,
    transfers,
    restore,
    indexSaver,
    scrub,
    logScrub,
  };
}
