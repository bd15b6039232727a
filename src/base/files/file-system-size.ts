/** Converts the numbers that `statfs` reports to bytes. */
import type { StatsFs } from "node:fs";

type Blocks = Pick<StatsFs, "blocks" | "bavail" | "bsize" | "frsize">;

/**
 * Converts a number of blocks to bytes. Blocks are counted in units of `frsize`; `bsize` is only the best
 * size for reads.
 */
function bytesIn(count: number, { blocks, bsize, frsize }: Blocks): number {
  // A file system that reports no blocks has no limit.
  return blocks === 0 ? Number.POSITIVE_INFINITY : count * (frsize || bsize);
}

/** Bytes that this process may still write to a file system. */
export function freeBytesOf(system: Blocks): number {
  return bytesIn(system.bavail, system);
}

/** Size of a file system in bytes. */
export function sizeBytesOf(system: Blocks): number {
  return bytesIn(system.blocks, system);
}
