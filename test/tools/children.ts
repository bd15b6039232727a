/** Signals the servers that a test or a tool started, and ends those that it did not stop. */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync } from "node:fs";

const running = new Set<ChildProcess>();

/** Kills `child` when this process ends, if it still runs. */
export function killAtExit(child: ChildProcess): void {
  running.add(child);
  child.once("close", () => running.delete(child));
}

function hasUnstoppedThreads(pid: number): boolean {
  try {
    const threads = readdirSync(`/proc/${pid}/task`);
    return threads.some((id) => /\) [RSD] /.test(readFileSync(`/proc/${pid}/task/${id}/stat`, "utf8")));
  } catch {
    // A thread or the process has ended, or there is no /proc.
    return existsSync(`/proc/${pid}`);
  }
}

/**
 * SIGSTOP takes effect only when one of the process's threads is next scheduled, and until then the others still
 * answer requests. So this waits for it, for a limited time because a thread may hang on a frozen disk.
 */
export function signalChild(child: ChildProcess, signal: NodeJS.Signals): void {
  if (!child.kill(signal) || signal !== "SIGSTOP") return;
  const deadlineMs = performance.now() + 2_000;
  while (hasUnstoppedThreads(child.pid!) && performance.now() < deadlineMs) Bun.sleepSync(1);
}

/** Kills all children and waits up to 1 s, because resource usage includes only reaped children. */
export async function killChildren(): Promise<void> {
  const killed = [...running].filter((child) => child.kill("SIGKILL"));
  await Promise.allSettled(
    killed.map((child) => once(child, "exit", { signal: AbortSignal.timeout(1_000) })),
  );
}

process.on("exit", () => void killChildren());
