/** The interface of a migration's target cluster. */
import type { LeaseId, Revision } from "../base/ids";
import type { AuthContents } from "../state/auth/auth-table";
import type { EtcdDatabase, EtcdRow } from "../storage/etcd-files/database";
import type { Progress } from "../storage/snapshot-file";
import type { Changes } from "./follower";
import type { LeaseTtls } from "./source";

export const changedAfterChecks = "--to: the target was changed after it was checked; stop its clients";

export class Superseded extends Error {
  constructor(consequence = "", options?: ErrorOptions) {
    super(`another run has continued or ended this migration${consequence}`, options);
  }
}

/** What a migration reads from a snapshot of the source. */
export interface SourceSnapshot
  extends
    Pick<EtcdDatabase, "compactedRevision" | "leases" | "auth" | "generations" | "restoredRevision">,
    Disposable {
  readonly bolt: Pick<EtcdDatabase["bolt"], "bytes" | "readBytes">;
  rows(): Iterable<EtcdRow>;
}

/** The messages and progress output of a migration. */
export interface Display {
  say(line: string): void;
  /** Prints `line`, then runs `work` and shows its progress. */
  during<Result>(
    line: string,
    work: (progress: Progress) => Promise<Result>,
    unit?: "bytes" | "keys",
  ): Promise<Result>;
}

/** Controls a target that is a standby, whose leader follows the source until the cut-over. */
export interface StandbyControl {
  /** Updates the target's `revision` while the leader follows. */
  refresh(): Promise<void>;
  /** Pauses the leader's engine, so that this run can write. */
  takeOver(): Promise<unknown>;
  /** Lets the leader follow again. Does not reject. */
  resume(): Promise<void>;
}

export interface Target extends Disposable {
  readonly standby?: StandbyControl;
  /** The last source revision that was applied to the target. */
  readonly revision: Revision;
  /** True if the target preserves the source's revisions and history. Except for a standby, it then has the same HashKV. */
  readonly isExact: boolean;
  /** Marks the target, so that a later run recognizes the unfinished migration. */
  begin(): Promise<void>;
  /** Does the initial copy, up to a revision from which a watch on the source can continue. */
  copy(snapshot: () => Promise<SourceSnapshot>): Promise<void>;
  /** Applies source revisions. The leases that they refer to must already be granted. */
  apply(revisions: readonly Changes[]): Promise<void>;
  /** Grants leases on the target. They do not expire before {@link finish}. */
  grant(leases: LeaseTtls): Promise<void>;
  /** Revokes the target's leases that are not in `ids` and have no keys. */
  keepLeases(ids: ReadonlySet<LeaseId>): Promise<void>;
  /** Resolves with true if the target has also stored the credential generations. */
  replaceAuth(auth: AuthContents, generations: ReadonlyMap<string, number>): Promise<boolean | void>;
  /** Compacts the target after the source was compacted to `revision`. */
  compact(revision: Revision): Promise<void>;
  finish(): Promise<void>;
  /** Whether another run has taken over the target. */
  isSuperseded(): Promise<boolean>;
}
