/**
 * A cluster's feature level is a number that says which commands and formats all its members understand. In peer
 * handshakes, each member announces the newest level that it knows. When all members know a newer level, the leader
 * raises the cluster's level (`member/membership/feature-level.ts`).
 *
 * `Command.version` is the level at which a command was written. Every member applies the command by the rules of that
 * level, even if the member knows newer levels.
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
/** From this level, the state has named records: replicated values outside the key space (`state/database/named-records.ts`). */
export const recordsLevel = 4;
/** From this level, a request for a read index carries the follower's term (`member/requests/peer-router.ts`). */
export const readsWithTermLevel = 4;
/** The level of release 0.3.0. `state/README.md` lists the commands that are applied differently from this level on. */
export const hardeningLevel = 5;
/** The level of release 0.4.0. `state/README.md` lists the commands that are applied differently from this level on. */
export const accountingLevel = 6;
/** From this level, members keep a digest of the applied entries, and compare it and their stored state. */
export const digestLevel = 7;
/** From this level, every leader honors the members that were added or removed by name (`member/managed/named-change.ts`). */
export const namedMembersLevel = 7;

/**
 * The format number that a database gets once its cluster has reached `hardeningLevel`. The schema is that of format 2.
 * The number alone makes older releases refuse the database: 0.1.0 does not read the feature level, and would serve all keys
 * without authentication.
 */
export const hardeningFormat = 3;

/** The newest level that this build knows. */
export const newestLevel = 7;

/**
 * The feature levels that a member can work with: from its cluster's current level to the newest it knows.
 */
export interface FeatureLevels {
  readonly oldest: number;
  readonly newest: number;
}

/** The newest level that both members can use. Undefined if their ranges of levels do not overlap. */
export function commonLevel(a: FeatureLevels, b: FeatureLevels): number | undefined {
  const newest = Math.min(a.newest, b.newest);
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
