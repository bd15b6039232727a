/** What processes cost, as Linux counts it in /proc. */
import { readFileSync, statfsSync } from "node:fs";

export function memoryBytes(pid: number, field: "VmRSS" | "RssAnon"): number {
  return (
    Number(new RegExp(`^${field}:\\s+(\\d+)`, "m").exec(readFileSync(`/proc/${pid}/status`, "latin1"))![1]) *
    1024
  );
}

/** The bytes that a process has caused to be written to disk. */
export function bytesWritten(pid: number): number {
  return Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, "latin1"))![1]);
}

export function freeDiskBytes(directory: string): number {
  const { bavail, bsize } = statfsSync(directory);
  return bavail * bsize;
}

export function sumOf<T>(all: Iterable<T>, of: (one: T) => number): number {
  return [...all].reduce((sum, one) => sum + of(one), 0);
}
