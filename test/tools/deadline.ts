/** Asserts an upper bound on elapsed time. `test/tools/README.md`, "Time in tests", says when to use it. */

/** A busy machine can pause a process for about a second, so shorter deadlines are flaky. */
const deadlineMsMin = 2_000;

/** Returns the result of `work`, or rejects if it took longer than `deadlineMs`. Does not cancel `work`. */
export async function withinDeadline<Result>(
  deadlineMs: number,
  work: () => Promise<Result> | Result,
  // Uses real time, because `ignorePauses` makes `performance.now()` exclude long synchronous work.
  nowMs = (): number => Bun.nanoseconds() / 1e6,
): Promise<Result> {
  if (deadlineMs < deadlineMsMin) {
    throw new Error(`a deadline below ${deadlineMsMin} ms is a speed threshold: count the work instead`);
  }
  const beganMs = nowMs();
  const result = await work();
  const tookMs = nowMs() - beganMs;
  if (tookMs > deadlineMs)
    throw new Error(`took ${tookMs.toFixed(0)} ms, with a deadline of ${deadlineMs} ms`);
  return result;
}
