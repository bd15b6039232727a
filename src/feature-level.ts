/**
 * The feature level of a cluster: one number for the commands and formats that every member must know. Each
 * member tells in its handshakes the newest level that it knows. When all members know a newer level, the
 * leader raises the cluster's (`member/membership/feature-level.ts`). A command has the level at which it was
 * written as its version. That decides how every member applies it, whatever newer levels the member knows.
 */

/** The first release (0.1.0). */
export const firstLevel = 1;
/**
 * From this level, log time (the leader's clock in log entries) is set back if it was ahead (`state/generation.ts`).
 */
export const timeGoesBackLevel = 2;
/** From this level, a member with a full disk has the leader execute its writes (`member/requests/writes.ts`). */
export const writesForOthersLevel = 2;
/** From this level, users, roles and permissions exist, and every member checks them (`state/auth/judge.ts`). */
export const usersLevel = 3;
/** From this level, the state has named records: replicated values outside the key space (`state/record-table.ts`). */
export const recordsLevel = 4;
/** From this level, a request for a read index carries the follower's term (`member/requests/peer-router.ts`). */
export const readsWithTermLevel = 4;

/** The newest level that this build knows. */
export const newestLevel = 4;

/**
 * The feature levels that a member can work with: from its cluster's current level to the newest it knows.
 */
export interface FeatureLevels {
  readonly oldest: number;
  readonly newest: number;
}

/** The newest level that both members know. Undefined when neither could understand what the other writes. */
export function commonLevel(a: FeatureLevels, b: FeatureLevels): number | undefined {
  const newest = Math.min(a.newest, b.newest);
  return newest >= Math.max(a.oldest, b.oldest) ? newest : undefined;
}

/**
 * Thrown for data of a newer release that this build does not understand. Skipping
 * it would make members differ.
 */
export class UnknownLevelError extends Error {
  override readonly name = "UnknownLevelError";

  constructor(what: string, level: number, newest: number) {
    super(
      `${what} is of feature level ${level}, and this build knows levels up to ${newest}: start the newer release that ` +
        "wrote it",
    );
  }
}
