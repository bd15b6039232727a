import { heapStats } from "bun:jsc";

/** Counts the functions and modules for which this process holds bytecode. Code that was compiled ahead of time has none. */
export function interpretedCount(): number {
  const counts = heapStats().objectTypeCounts;
  return (counts["FunctionCodeBlock"] ?? 0) + (counts["ModuleProgramExecutable"] ?? 0);
}
