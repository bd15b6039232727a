/** Majority arithmetic, for Raft and for everything that predicts or reports its quorum. */

/** The smallest number that is more than half of `total`. Any two such groups have a member in common. */
export function majorityOf(total: number): number {
  return Math.floor(total / 2) + 1;
}

export function isMajority(count: number, total: number): boolean {
  return count >= majorityOf(total);
}

/** How many of `count` can be lost before they are no longer a majority of `total`. Negative if they are not one now. */
export function spareOf(count: number, total: number): number {
  return count - majorityOf(total);
}
