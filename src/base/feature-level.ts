/**
 * A cluster's feature level is a number that says which commands and formats all its members understand. In peer
 * handshakes, each member announces the newest level that it knows. When all members know a newer level, the leader
 * raises the cluster's level (`member/membership/feature-level.ts`).
 *
 * `Command.version` is the level at which a command was written. Every member applies the command by the rules of that
 * level, even if the member knows newer levels.
 *
 * Each constant below names one capability and the level from which it is available. Several capabilities share a level.
 * Give a new capability its own constant, so that every comparison says what it protects.
 */

/** The first release (0.1.0). */
export const firstLevel = 1;
/**
 * From this level on, log time can go backwards. Log time is the leader's clock as recorded in log entries. It must be
 * set back if an earlier leader's clock was ahead (`state/database/generation.ts`).
 */
export const timeGoesBackLevel = 2;
/** From this level, a follower with a full disk asks the leader to execute writes (`member/requests/writes.ts`). */
export const writesForOthersLevel = 2;
/** This level adds users, roles and permissions. Every member checks permissions (`state/auth/authorize.ts`). */
export const usersLevel = 3;

// Level 4 (release 0.2.0)

/** The state has named records: replicated values outside the key space (`state/database/named-records.ts`). */
export const recordsLevel = 4;
/** A request for a read index carries the follower's term (`member/requests/peer-router.ts`). */
export const readsWithTermLevel = 4;
/** A live migration can write into the cluster (`state/migration.ts`). */
export const migrationLevel = 4;
/** Users can create moments (named points in time) and make writes with automatic rollback (`state/safeguards/`). */
export const safeguardsLevel = 4;
/** The history distinguishes a lease expiry from a client's deletion (`state/history/writers.ts`). */
export const leaseExpiryWriterLevel = 4;

// Level 5 (release 0.3.0)

/** Access is denied by default, and a member's internal commands are marked as internal (`state/auth/authorize.ts`). */
export const strictAuthLevel = 5;
/** A password change invalidates the user's existing logins (`state/auth/auth-table.ts`). */
export const passwordRevisionsLevel = 5;
/** A console session is valid on every member (`service/auth/shared-sessions.ts`). */
export const sharedSessionsLevel = 5;
/** One command changes users, roles and named records together (`state/setup.ts`). */
export const setupLevel = 5;
/** Prefixes and users can have quotas, and full pools keep a reserve for other users (`state/quotas/`). */
export const quotasLevel = 5;
/** Idempotency keys are scoped to a user (`state/idempotency/stored-results.ts`). */
export const userIdempotencyLevel = 5;
/** A transaction is refused if its response or its scans exceed a limit (`state/txn/txn-cost.ts`). */
export const responseLimitsLevel = 5;
/** A lease command can require that no key is attached, or that no restore has run since it was proposed. */
export const leaseConditionsLevel = 5;
/** The log, the database and the entries that members send each other can be compressed. */
export const compressedDataLevel = 5;
/** The files in the data directory can be encrypted (`member/encryption/active-key.ts`). */
export const encryptionAtRestLevel = 5;
/** The backup schedule can name recipients, for which backups are encrypted (`state/backup-records.ts`). */
export const encryptedBackupsLevel = 5;
/** The leader can add, repair and remove members automatically (`member/managed/controller.ts`). */
export const managedModeLevel = 5;
/** The leader transfers leadership to a member with a higher priority (`member/membership/leader-priority.ts`). */
export const leaderPriorityLevel = 5;
/** A member can relay a call to the other members (`service/relay.ts`). */
export const relayedCallsLevel = 5;
/** The cluster can have a name and a color (`state/label-record.ts`). */
export const clusterLabelLevel = 5;
/** The cluster reports the version of etcd that this build implements (`member/membership/feature-level.ts`). */
export const currentEtcdVersionLevel = 5;
/** The database gets the format number `guardedFormat`. */
export const guardedFormatLevel = 5;

// Level 6 (release 0.4.0)

/** The cluster stores issuers, and a command carries the subject of its token (`state/auth/auth-table.ts`). */
export const singleSignOnLevel = 6;
/** Byte quotas also count the versions that rollbacks save, and deleted keys over 1 KiB (`state/quotas/growth.ts`). */
export const retainedBytesLevel = 6;
/** A restore with users can keep authentication enabled (`member/restore/coordinator.ts`). */
export const restoreKeepsAuthLevel = 6;
/** Operators can rotate the data keys (`service/data-key-rotation.ts`). */
export const dataKeyRotationLevel = 6;

// Level 7 (release 0.5.0)

/** Members keep a digest of the applied entries, and compare it (`state/digest.ts`). */
export const digestLevel = 7;
/** Members compare their stored state, and managed mode repairs one that differs (`member/agreement/`). */
export const storedComparisonLevel = 7;
/** Every leader honors the members that were added or removed by name (`member/managed/named-change.ts`). */
export const namedMembersLevel = 7;
/** A user's credentials can be revoked, and stay revoked after a restore or migration (`state/auth/generations.ts`). */
export const revocationLevel = 7;
/** Login tokens are part of the replicated state (`state/auth/token-table.ts`). */
export const durableTokensLevel = 7;
/** A member retries a write that was refused only because of an unrelated change of access (`member/member.ts`). */
export const authRetryLevel = 7;
/** An issuer can list the scopes that the console requests (`service/setup/sections/issuers.ts`). */
export const issuerScopesLevel = 7;
/** The cluster records what the setup file last contained, and the access that it granted (`service/setup/`). */
export const setupBaselineLevel = 7;
/** Applying an entry depends on nothing that a backup omits (`backup/omitted-records.ts`). */
export const exactReplayLevel = 7;
/** The cluster records verifications and trial restores of its backups (`service/backups/verifier.ts`). */
export const backupVerificationLevel = 7;
/** An online restore can install a replayed database without converting it (`service/backups/backups.ts`). */
export const replayedDatabaseLevel = 7;
/** A live migration can erase its target and start again (`service/rpc/migration.ts`). */
export const migrationResetLevel = 7;
/** The cluster can remove the extra quota that a database inherited from 0.4.0 (`member/housekeeping/conversion.ts`). */
export const allowanceEndLevel = 7;
/** A member repeats its checks on request, before another is reported safe to stop (`service/status/stop-check.ts`). */
export const stopRecheckLevel = 7;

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
 * The format number that a database gets once its cluster has reached `guardedFormatLevel`. The schema is that of format 2.
 * The number alone makes older releases refuse the database: 0.1.0 does not read the feature level, and would serve all keys
 * without authentication.
 */
export const guardedFormat = 3;

/** The newest level that this build knows. */
export const newestLevel = 10;

/**
 * The lowest value of `--hold-feature-level`. Lower levels lack parts of authentication, managed mode and the setup file,
 * without which a new cluster may never serve.
 */
export const heldLevelMin = 7;

/** What waits while a lower level is held. Every level above `heldLevelMin` needs an entry. */
export const featuresByLevel: ReadonlyMap<number, string> = new Map([
  [standbyLevel, "running as a standby cluster"],
  [receiptsLevel, "detection of old copies of a member's disk"],
  [restoreKeepsLocksLevel, "replacing the whole store while locks are in use"],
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

/** The newest level that both members can use. Undefined if their ranges of levels do not overlap. */
export function commonLevel(a: FeatureLevels, b: FeatureLevels): number | undefined {
  const newest = Math.min(a.supported ?? a.newest, b.supported ?? b.newest);
  return newest >= Math.max(a.oldest, b.oldest) ? newest : undefined;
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
