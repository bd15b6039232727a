/**
 * A cluster's feature level is a number that says which commands and formats all its members understand. In peer
 * handshakes, each member announces the newest level that it knows. When all members know a newer level, the leader
 * raises the cluster's level (`member/membership/feature-level.ts`).
 *
 * `Command.version` is the level at which a command was written. Every member applies the command by the rules of that
 * level, even if the member knows newer levels.
 *
 * Each constant below names one capability and the level from which it is available. Several capabilities share a level.
 * Give a new capability its own constant, so that every comparison says what it protects. At or below `floorLevel`, a
 * constant is kept only if it affects how stored commands and files are read.
 */

/** The first release (0.1.0). */
export const firstLevel = 1;
/**
 * From this level on, log time can go backwards. Log time is the leader's clock as recorded in log entries. It must be
 * set back if an earlier leader's clock was ahead (`state/database/generation.ts`).
 */
export const timeGoesBackLevel = 2;
/** This level adds users, roles and permissions. Every member checks permissions (`state/auth/authorize.ts`). */
export const usersLevel = 3;

// Level 4 (release 0.2.0)

/** The state has named records: replicated values outside the key space (`state/database/named-records.ts`). */
export const recordsLevel = 4;
/** The history distinguishes a lease expiry from a client's deletion (`state/history/writers.ts`). */
export const leaseExpiryWriterLevel = 4;

// Level 5 (release 0.3.0)

/** Access is denied by default, and a member's internal commands are marked as internal (`state/auth/authorize.ts`). */
export const strictAuthLevel = 5;
/** A password change invalidates the user's existing logins (`state/auth/auth-table.ts`). */
export const passwordRevisionsLevel = 5;
/** Prefixes and users can have quotas, and full pools keep a reserve for other users (`state/quotas/`). */
export const quotasLevel = 5;
/** Idempotency keys are scoped to a user (`state/idempotency/stored-results.ts`). */
export const userIdempotencyLevel = 5;
/** A transaction is refused if its response or its scans exceed a limit (`state/txn/txn-cost.ts`). */
export const responseLimitsLevel = 5;
/** The rows of the database can be compressed. */
export const compressedDataLevel = 5;
/** The database gets the format number `guardedFormat`. */
export const guardedFormatLevel = 5;

// Level 6 (release 0.4.0)

/** The cluster stores issuers, and a command carries the subject of its token (`state/auth/auth-table.ts`). */
export const singleSignOnLevel = 6;
/** Byte quotas also count the versions that rollbacks save, and deleted keys over 1 KiB (`state/quotas/growth.ts`). */
export const retainedBytesLevel = 6;

// Level 7 (release 0.5.0)

/** Members keep a digest of the applied entries, and compare it (`state/digest.ts`). */
export const digestLevel = 7;
/** Members compare their stored state, and managed mode repairs one that differs (`member/agreement/`). */
export const storedComparisonLevel = 7;
/** A user's credentials can be revoked, and stay revoked after a restore or migration (`state/auth/generations.ts`). */
export const revocationLevel = 7;
/** Applying an entry depends on nothing that a backup omits (`backup/omitted-records.ts`). */
export const exactReplayLevel = 7;

// Level 8 (release 0.7.0)

/** The cluster can be a standby of another cluster (`state/standby/`). */
export const standbyLevel = 8;

// Level 9 (release 0.8.0)

/** The cluster remembers what each member has acknowledged, and so detects an old copy of a disk (`consensus/receipts.ts`). */
export const receiptsLevel = 9;

// Level 10 (release 0.9.0)

/** Locks and elections keep their holders when the whole store is replaced (`state/restore/keep-locks.ts`). */
export const restoreKeepsLocksLevel = 10;
/** Every leader renews the lease on its backup series, because none can return to an earlier release. */
export const seriesLeaseLevel = 10;
/** Reusing the name of a user whom a restore has removed revokes their certificates (`state/auth/generations.ts`). */
export const reservedGenerationsLevel = 10;
/** A promotion can remove the passwords that the source may have replaced (`state/standby/apply.ts`). */
export const passwordRemovalLevel = 10;
/**
 * Edits of `--apply-file` are applied, and deleting a user that way revokes no certificate
 * (`service/setup/README.md`).
 */
export const agreedSetupLevel = 10;

/**
 * The format number that a database gets once its cluster has reached `guardedFormatLevel`. The schema is that of format 2.
 * The number alone makes older releases refuse the database: 0.1.0 does not read the feature level, and would serve all keys
 * without authentication.
 */
export const guardedFormat = 3;

/** The newest level that this build knows. */
export const newestLevel = 10;

/**
 * The level of the previous release, and the lowest at which a cluster runs. Commands carry at least this version,
 * peers must support it, and a member is ready only once it has applied it. Lower levels occur only in stored data.
 */
export const floorLevel = 9;

/** The features that are unavailable while a lower level is held. Every level above `floorLevel` needs an entry. */
export const featuresByLevel: ReadonlyMap<number, string> = new Map([
  [restoreKeepsLocksLevel, "replacing the whole store while locks are in use, and changes to --apply-file"],
]);

/**
 * The feature levels that a member can work with: from its cluster's current level to the newest it knows.
 */
export interface FeatureLevels {
  readonly oldest: number;
  /** The leader raises the cluster's level no higher. */
  readonly newest: number;
  /** The newest level of the member's release. Present only if `--hold-feature-level` may keep `newest` below it. */
  readonly supported?: number;
}

/** A hold never lowers a level. Returns the levels of a member whose cluster is known to have reached `level`. */
export function levelsAt(level: number, levels: FeatureLevels): FeatureLevels {
  const { newest, supported = newest } = levels;
  return { ...levels, newest: Math.min(supported, Math.max(newest, level)) };
}

/**
 * The minimum level of a member whose release supports levels up to `supported`. It is below `floorLevel` only in
 * tests, which simulate earlier releases to produce their data.
 */
export function floorOf(supported = newestLevel): number {
  return Math.min(floorLevel, supported);
}

/**
 * The newest level that both releases support. Undefined if the peer does not support the cluster's level, or cannot
 * reach the minimum level.
 */
export function commonLevel(peer: FeatureLevels, own: FeatureLevels): number | undefined {
  const reached = Math.max(peer.oldest, own.oldest);
  const usable = Math.min(levelsAt(reached, peer).newest, levelsAt(reached, own).newest);
  if (usable < Math.max(reached, floorOf(own.newest))) return undefined;
  return Math.min(peer.supported ?? peer.newest, own.supported ?? own.newest);
}

/**
 * Thrown when this build meets data of a newer feature level. It cannot skip the data, because its state would then
 * diverge from the other members.
 */
export class UnknownLevelError extends Error {
  override readonly name = "UnknownLevelError";

  constructor(what: string, level: number, newest: number) {
    super(
      `${what} has feature level ${level}, but this release supports levels up to ${newest}: start the ` +
        "newer release that wrote it",
    );
  }
}
