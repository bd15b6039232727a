/** What a move needs from the cluster that it fills. */
import type { LeaseId, Revision } from "../../ids";
import type { AuthContents } from "../../state/auth/auth-table";
import type { EtcdDatabase } from "../../storage/etcd-files/database";
import type { Progress } from "../../storage/snapshot-file";
import type { Changes } from "./follower";
import type { LeaseTtls } from "./source";

/** How a move talks to its user. */
export interface Display {
  say(line: string): void;
  /** Says what begins, and shows its progress. */
  during<Result>(
    line: string,
    work: (progress: Progress) => Promise<Result>,
    unit?: "bytes" | "keys",
  ): Promise<Result>;
}

export interface Target extends Disposable {
  /** The revision of the source that the target has. */
  readonly revision: Revision;
  /** Whether it has the source's revisions and history, and so its HashKV. */
  readonly isExact: boolean;
  /** Marks the target, so that a second run knows it as half filled. */
  begin(): Promise<void>;
  /** Brings the target to a revision from which a watch can go on. */
  copy(snapshot: () => Promise<EtcdDatabase>): Promise<void>;
  /** The leases that the changes name were granted before. */
  apply(revisions: readonly Changes[]): Promise<void>;
  /** These leases do not expire until {@link finish}. */
  grant(leases: LeaseTtls): Promise<void>;
  /** Removes all other leases that have no keys. */
  keepLeases(ids: ReadonlySet<LeaseId>): Promise<void>;
  replaceAuth(auth: AuthContents): Promise<void>;
  /** Follows a compaction of the source. */
  compact(revision: Revision): Promise<void>;
  finish(): Promise<void>;
}
