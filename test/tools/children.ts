/** Ends the servers that a test or a tool started and did not stop. */
import type { ChildProcess } from "node:child_process";

const running = new Set<ChildProcess>();

/** Kills `child` when this process ends, if it still runs. */
export function killAtExit(child: ChildProcess): void {
  running.add(child);
  child.once("close", () => running.delete(child));
}

export function killChildren(): void {
  for (const child of running) child.kill("SIGKILL");
}

process.on("exit", killChildren);
