/** The state of the cluster as one member sees it. */
import type { ScheduleReport } from "../../backup/health";
import type { ClusterLabel } from "../../base/domain/cluster-label";
import type { ListedCondition } from "../../base/domain/condition";
import type { ManagedState } from "../managed/state";
import type { Deployment } from "../deployment/advice";
import type { LastBackup } from "../snapshots/last-backup";
import type { MemberView } from "./member-state";
import type { QuotaReport } from "./quota-findings";
import type { ClusterEvent } from "./recent-events";
import type { Verdict } from "./verdict";
import type { StandbyStatus } from "../standby/status";

export interface ClusterView {
  readonly clusterId: string;
  readonly label?: ClusterLabel | undefined;
  /** The id of the member that made this view. */
  readonly self: string;
  readonly leader: string | undefined;
  readonly term: number;
  readonly revision: number;
  /** Negative if the history has never been compacted. */
  readonly compactedRevision: number;
  readonly compactedAtMs: number | undefined;
  readonly featureLevel: number;
  readonly members: readonly MemberView[];
  /** The number of members that have been removed from the cluster. */
  readonly removedMembers: number;
  readonly alarms: readonly { readonly type: "nospace" | "corrupt"; readonly member: string }[];
  readonly verdict: Verdict;
  readonly conditions: readonly ListedCondition[];
  readonly lastBackup: LastBackup | undefined;
  /** Undefined if there is no backup schedule. */
  readonly backupSchedule: ScheduleReport | undefined;
  /** Undefined unless the cluster is a standby. */
  readonly standby?: StandbyStatus | undefined;
  readonly deployment: Deployment;
  /** Undefined unless this member runs in managed mode. */
  readonly managed?: ManagedState | undefined;
  /** The quotas that are nearly exhausted or exceeded. Undefined unless the caller is root. */
  readonly quotas?: readonly QuotaReport[] | undefined;
  /** The latest events of all members, newest first. */
  readonly events: readonly ClusterEvent[];
}

/** What the conditions and the verdict are derived from. */
export type ViewFacts = Omit<ClusterView, "conditions" | "verdict">;
