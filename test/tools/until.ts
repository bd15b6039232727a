/**
 * Pauses between two polls of a wait that began at `startMs`. A poll costs both sides CPU time, so the pause grows with
 * the wait. That delays the end of a wait by at most a tenth.
 */
export function pollPause(startMs: number): Promise<void> {
  return Bun.sleep(Math.min(5 + (performance.now() - startMs) / 10, 50));
}

/** Waits until a condition holds. Rejects after `timeoutMs`. */
export async function until(
  what: string,
  holds: () => Promise<boolean> | boolean,
  timeoutMs = 30_000,
): Promise<void> {
  const startMs = performance.now();
  while (!(await holds())) {
    if (performance.now() - startMs > timeoutMs) throw new Error(`not within ${timeoutMs} ms: ${what}`);
    await pollPause(startMs);
  }
}

/** Like {@link until}, but errors mean that the condition does not hold yet: a member may be down meanwhile. */
export function untilAnswered(
  what: string,
  holds: () => Promise<boolean>,
  timeoutMs?: number,
): Promise<void> {
  return until(what, () => holds().catch(() => false), timeoutMs);
}
