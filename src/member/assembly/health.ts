/** Assembles the checks for damage, corruption and stalls. */
import { storedRestores } from "../../state/restore/restores";
import { StoredComparison } from "../agreement/stored-comparison";
import { defaultComparisonBounds, StoredEvidence } from "../agreement/stored-evidence";
import { StoredScans } from "../agreement/stored-scans";
import { Consistency } from "../consistency";
import { HistoryDispute } from "../agreement/history-dispute";
import { DamageWatch } from "../damage-watch";
import { ReplicationCheck } from "../membership/replication-check";
import { StallDetector } from "../stall-detector";
import type { ClusterParts } from "./cluster";
import type { Core, HostOf } from "./core";
import type { RequestParts } from "./requests";
import type { SpaceParts } from "./space";

type Host = HostOf<typeof DamageWatch> & HostOf<typeof Consistency> & { readonly isStuck: boolean };

export interface HealthParts {
  readonly damage: DamageWatch;
  readonly consistency: Consistency;
  readonly storedScans: StoredScans;
  readonly storedEvidence: StoredEvidence;
  readonly storedComparison: StoredComparison;
  readonly replication: ReplicationCheck;
  readonly dispute: HistoryDispute;
  readonly stalls: StallDetector;
  readonly checkStalls: () => void;
}

export function assembleHealth(
  member: Host,
  core: Core,
  { calls, raiseCorruptAlarm, leaderTransfer, space }: RequestParts & ClusterParts & SpaceParts,
): HealthParts {
  const { options, state, loop } = core;
  const damage = new DamageWatch({
    member,
    stepDown: (mayLead) => leaderTransfer.stepDown(mayLead),
    report: (message, fields) =>
      core.report("error", message, { ...fields, dataDirectory: options.dataDirectory }),
  });
  const isManaged = options.managed !== undefined;
  const consistency = new Consistency({
    ...core,
    member,
    isManaged,
    intervalMs: options.corruptCheckIntervalMs ?? 0,
    compactionIntervalMs: options.compactHashCheckIntervalMs ?? 0,
  });
  const bounds = { ...defaultComparisonBounds, ...options.bounds?.comparison };
  const storedScans = new StoredScans({ ...core, member, sliceRows: bounds.sliceRows });
  const storedEvidence = new StoredEvidence({ ...core, member, scans: storedScans, bounds });
  const storedComparison = new StoredComparison({
    ...core,
    member,
    alarmsForKeys: !isManaged && (options.corruptCheckIntervalMs ?? 0) > 0,
    raiseAlarms: (ids, hasMajority) => consistency.raiseAlarms(ids, hasMajority),
  });
  const replication = new ReplicationCheck({
    ...core,
    calls,
    resigned: () => leaderTransfer.stepDowns++,
    isDiskIdle: () => !space.isShort && !member.isStuck && loop.unpersistedSinceMs === undefined,
  });
  const dispute = new HistoryDispute({ ...core, calls, raiseCorruptAlarm });
  core.conditions.add(() => dispute.condition());
  const stalls = new StallDetector();

  function checkStalls(): void {
    stalls.check({
      ...core.raft.status(),
      applied: state.appliedIndex,
      isLeader: core.view.isLeader,
      isDiskFull: member.isStuck,
      isLogSuspended: core.opened.log.isSuspended,
      hasPendingRestore: storedRestores(state.namedRecords).some(({ restore }) => restore.done === undefined),
    });
  }

  return {
    damage,
    consistency,
    storedScans,
    storedEvidence,
    storedComparison,
    replication,
    dispute,
    stalls,
    checkStalls,
  };
}
