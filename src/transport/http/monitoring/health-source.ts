/** What the health and version pages need from the member. They need no login, so errors are shown by `publicMessageOf`. */
import type { PublicText } from "../../../base/text/public-text";

export interface Alarm {
  /** "CORRUPT" or "NOSPACE". The page /health shows any other type as UNKNOWN. */
  readonly type: string;
  readonly memberId: bigint;
}

export interface Versions {
  /** The etcd version whose API is implemented, such as "3.6.14". */
  readonly etcdserver: string;
  /** The cluster version. "not_decided" as long as the cluster has none. */
  readonly etcdcluster: string;
  /** The version of the storage format. "unknown" as long as it is not decided. */
  readonly storage: string;
}

export interface HealthSource {
  /** All active alarms of the cluster. */
  alarms(): readonly Alarm[];
  /** True while a migration into this cluster makes it reject writes. */
  isMigrationTarget?(): boolean;
  /** True on a standby that does not keep up with its source. */
  isStandbyBehind?(): boolean;
  /** Why writes make no progress although reads may work. Undefined if they do. */
  writeStall?(): PublicText | undefined;
  /** Why the member serves no clients yet. Undefined if it does. */
  notServing?(): PublicText | undefined;
  /** Whether this member has found damage in its own database. */
  isDamaged?(): boolean;
  hasLeader(): boolean;
  isLearner(): boolean;
  /** Reads one key from this member's own state. Rejects with the reason if that fails. */
  serializableRead(): Promise<void>;
  /** Makes a linearizable read of one key. Rejects with the reason if that fails. */
  linearizableRead(): Promise<void>;
  /** Resolves if this member is a voter that has caught up with the leader. Rejects with the reason. */
  inSync?(timeoutMs: number): Promise<void>;
  /** Whether /readyz includes {@link inSync}, as in managed mode. Otherwise it is only available by name. */
  readonly requiresInSync?: boolean;
  versions(): Versions;
}
