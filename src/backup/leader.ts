/** The interface through which backups use the Raft leader. An instance is valid for one term and one destination. */
import type { Entry } from "../consensus/types";
import type { LogIndex, Revision } from "../base/ids";
import type { AlarmMember } from "../proto/gen/etcd/rpc_pb";
import type { Rng } from "../base/rng";
import type { Progress } from "../state/backup-records";
import type { LastRecipients } from "../state/lineage";
import type { StoredHashes } from "../state/database/stored-hashes";
import type { StateMachine } from "../state/state-machine";
import type { DatabaseFacts } from "../storage/ports";
import type { VoterSite } from "./copies";
import type { HashSource } from "./state-hash";

export interface SnapshotSource extends Omit<DatabaseFacts, "members"> {
  readonly alarms: readonly AlarmMember[];
  readonly tables?: StoredHashes;
  read(offset: number, length: number): Promise<Uint8Array>;
  close(): unknown;
}

export interface Leader {
  readonly cluster: string;
  /** The end of the log when this member was last started with --force-new-cluster. */
  readonly forcedAtIndex: LogIndex | undefined;
  readonly rng: Rng;
  readonly hasMasterKey?: boolean;
  readonly state: HashSource["state"] &
    Pick<
      StateMachine,
      "appliedIndex" | "digest" | "lineage" | "namedRecords" | "resetIndex" | "sizes" | "standby" | "store"
    >;
  readonly log: {
    readonly firstIndex: LogIndex;
    read(low: LogIndex, high: LogIndex, bytesMax: number): Entry[];
  };
  /** The wall clock without its jumps: log time, as in the archived entries. */
  wallMs(): number;
  /** Waits until `wallMs` is confirmed by a majority in this term, or the log says that it is uncertain. */
  clockChecked(): Promise<void>;
  monotonicMs(): number;
  featureLevel(): number;
  /** Where the voters run, as of a few seconds ago. */
  voters(): readonly VoterSite[];
  pause(durationMs: number): Promise<void>;
  /** Lets other work run. */
  yield(): Promise<void>;
  /** False once the term is over, or the destination is paused or has left the backup schedule. */
  isCurrent(): boolean;
  /** Confirms leadership with a quorum and waits until committed entries are applied. Rejects if not the leader. */
  confirm(): Promise<void>;
  /** The log entry that last replaced the whole store, or 0. The archive cannot continue past it without a backup. */
  lastRestoreIndex(): LogIndex;
  /** If the log entry `index` is a restore, returns the last revision before it. */
  revisionBeforeRestore(index: LogIndex): Revision | undefined;
  pin(): Promise<SnapshotSource>;
  /** The cluster's age recipients, sorted. Without any, files are not encrypted. */
  recipients(): readonly string[];
  /** How often the recipients have changed. */
  recipientChanges(): number;
  /** Stores these recipients, unless the cluster's own are newer. Rejects instead of storing untrusted ones. */
  inheritRecipients(last: LastRecipients, isTrusted: boolean): Promise<void>;
  /** Records the given recipients as replaced, except those in use. Release 0.5.0 kept no such record. */
  rememberReplaced(checksums: number[]): Promise<void>;
  progress(): Progress | undefined;
  /**
   * Stores the progress through Raft, as a compare-and-swap: rejects if another update is applied first.
   * Do not `await` between reading {@link progress} and calling this. An update applied during that wait would be
   * overwritten.
   */
  save(progress: Progress): Promise<void>;
  report(level: "info" | "warn", message: string, fields: Record<string, unknown>): void;
  count(work: "backup" | "archive", result: "success" | "failure"): void;
}
