/** Steal time: how long the host of a virtual machine kept its processors waiting. */
import { readFileSync } from "node:fs";

interface CpuTicks {
  readonly total: number;
  readonly steal: number;
}

/** Reads the first line of /proc/stat, which sums all processors. */
export function readCpuTicks(stat = readFileSync("/proc/stat", "latin1")): CpuTicks {
  // Steal is the eighth field. The guest fields after it are left out: "user" and "nice" include them.
  const ticks = stat.split(/\s+/, 9).slice(1).map(Number);
  return { total: ticks.reduce((sum, each) => sum + each, 0), steal: ticks[7]! };
}

export function stealShare(before: CpuTicks, after: CpuTicks): number {
  return (after.steal - before.steal) / Math.max(1, after.total - before.total);
}
