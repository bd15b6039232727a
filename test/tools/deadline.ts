/** The one way in which a test limits real time from above (`test/README.md`, "Time in tests"). */

/** A busy machine can hold any process for a second or so. A shorter deadline would test the machine. */
const deadlineMsMin = 2_000;

/** Runs `work` to its end and returns its result. Rejects if that took longer than `deadlineMs`. */
export async function withinDeadline<Result>(
  deadlineMs: number,
  work: () => Promise<Result> | Result,
  nowMs = (): number => performance.now(),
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
