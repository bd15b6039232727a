/** Starts a member with the options of the command line. */
import type { ServerOptions } from "../config/server-options";
import { type Logger, type LogOutput } from "../base/log";
import { Member, type MemberOptions } from "../member/member";
import type { Peers } from "../member/ports";
import type { Disk } from "../base/ports";
import { systemClock, systemRng } from "../base/system";
import { type Metrics } from "../metrics/metrics";
import { workObserver } from "../metrics/observe-work";
import { applyObserver, logObserver } from "../metrics/sample-member";
import { compressInThreadPool } from "../base/compression/zstd";
import { hasCommitSpace } from "../storage/commit-space";
import { startDatabaseJobs } from "../storage/jobs/jobs";
import { beginSnapshot } from "../storage/jobs/pinned-snapshot";
import { openStateDatabase } from "../storage/sqlite";
import { builtTxnBytesMax } from "../base/limits";
import { storeRecoverySnapshot } from "./recovery-snapshot";

/** Callbacks for the cases in which the server ends by itself. */
export interface ServerEnds {
  /** Called when the member's state can no longer be trusted. The process must exit immediately. */
  fatal(error: unknown): void;
  /** Called when the member was removed from its cluster. The server should let open calls finish, and then stop. */
  removed(): void;
  /**
   * Called instead of `removed` if the member learns of its removal before it was ever ready. It was then started with
   * the data of a removed member, which is a failed start.
   */
  removedEarlier?(error: Error): void;
  /** Called whenever a long step of the start advances. */
  progressed?(): void;
  /** Called with the reason while the start waits for the master key, and with "" when it has the key. */
  waitingForKey?(message: string): void;
  /** Where the audit log goes. If unset, only the newest audit entries are kept, in memory. */
  readonly auditOutput?: LogOutput | undefined;
}

export async function startMember(
  options: ServerOptions,
  log: Logger,
  ends: ServerEnds,
  disk: Disk,
  metrics: Metrics,
  peers: Peers,
  beginning: Partial<MemberOptions>,
): Promise<Member> {
  return await Member.start(
    {
      name: options.name,
      nameGiven: options.nameGiven,
      dataDirectory: options.dataDirectory,
      ...(options.walDirectory === undefined ? {} : { logDirectory: options.walDirectory }),
      initialClusterState: options.initialClusterState,
      clientUrls: options.advertiseClientUrls,
      initialCluster: options.initialCluster,
      clusterToken: options.initialClusterToken,
      forceNewCluster: options.forceNewCluster,
      keepsRevisions: options.keepsRevisions,
      storeHistory: (history) =>
        storeRecoverySnapshot(options.dataDirectory, history, log, () => ends.progressed?.()),
      retriesAfterAuthChange: options.managed?.isSecure === true,
      strictReconfiguration: options.strictReconfigurationCheck,
      learnersMax: options.learnersMax,
      heartbeatIntervalMs: options.heartbeatIntervalMs,
      electionTimeoutMs: options.electionTimeoutMs,
      preVote: options.preVote,
      leaderPriority: options.leaderPriority,
      heldLevel: options.heldLevel,
      requestBytesMax: options.requestBytesMax,
      quotaBytes: options.quotaBytes ?? -1,
      quotaCompactionKeepMs: options.quotaCompactionKeepMs,
      hasStandbySource: options.standby !== undefined,
      compression: options.compression,
      autoCompaction: options.autoCompaction,
      compactionBatchRows: options.compactionBatchRevisions,
      compactionPauseMs: options.compactionPauseMs,
      applyCommitIntervalMs: options.backendBatchIntervalMs,
      checkpointEntries: options.snapshotEntries,
      catchupEntries: options.snapshotCatchupEntries,
      watchProgressIntervalMs: options.watchProgressNotifyIntervalMs,
      leaseCheckpoints: options.leaseCheckpoint,
      fairScheduling: options.fairScheduling,
      warningApplyMs: options.warningApplyMs,
      builtTxnBytesMax,
      corruptCheckIntervalMs: options.corruptCheckIntervalMs,
      compactHashCheckIntervalMs: options.compactHashCheckIntervalMs,
      dataKeyRotationMs: options.encryption.rotationPeriodMs,
      masterKeyIntervalMs: options.encryption.pollIntervalMs,
      observer: workObserver(metrics),
      ...beginning,
    },
    {
      clock: systemClock,
      rng: systemRng,
      disk,
      peers,
      compress: compressInThreadPool,
      openDatabase: openStateDatabase,
      hasCommitSpace: ({ filename }, waitingBytes) => hasCommitSpace(filename, waitingBytes),
      startDatabaseJobs,
      beginSnapshot,
    },
    {
      log: (level, message, fields) => log[level](message, fields),
      fatal: ends.fatal,
      removed: ends.removed,
      logObserver: logObserver(metrics),
      applyObserver: applyObserver(metrics),
    },
  );
}
