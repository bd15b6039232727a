import { withinDeadline } from "../../test/tools/deadline";

/**
 * A deadline for work that waits for timeouts under `ignorePauses`. It is measured by their clock, because on a busy
 * machine they take much longer in real time.
 */
export function withinSteadyDeadline<Result>(
  deadlineMs: number,
  work: () => Promise<Result>,
): Promise<Result> {
  return withinDeadline(deadlineMs, work, () => performance.now());
}
