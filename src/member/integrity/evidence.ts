/** Remembers when a periodic check last passed, and reports it as a condition that expires. */
import { type Condition, notChecked, overdue, verified, warning } from "../../base/domain/condition";
import type { Clock } from "../../base/ports";

/** How late a result may be. A scrub of a large database on a busy disk takes hours. */
const lateMsMax = 24 * 3_600_000;
/** A process that was suspended could not check anything, so it gets this long from its first attempt. */
const attemptMs = 3_600_000;

export class Evidence {
  readonly #startedAtMs: number;
  #passedAtMs: number | undefined;
  #firstAttemptAtMs: number | undefined;

  constructor(
    private readonly clock: Pick<Clock, "monotonicMs">,
    private readonly intervalMs: number,
  ) {
    this.#startedAtMs = clock.monotonicMs();
  }

  attempted(): void {
    this.#firstAttemptAtMs ??= this.clock.monotonicMs();
  }

  passed(): void {
    this.#passedAtMs = this.clock.monotonicMs();
    this.#firstAttemptAtMs = undefined;
  }

  /** `subject` starts a sentence, such as "The database". `error` is why the last attempt gave no result. */
  condition(name: "scrub" | "log-scrub", subject: string, error: string | undefined): Condition {
    const nowMs = this.clock.monotonicMs();
    const ageMs = this.#passedAtMs === undefined ? undefined : nowMs - this.#passedAtMs;
    const isLate = (ageMs ?? nowMs - this.#startedAtMs + this.intervalMs) > this.intervalMs + lateMsMax;
    const cause = error === undefined ? "" : `: ${error}`;
    if (isLate && nowMs - (this.#firstAttemptAtMs ?? -Infinity) > attemptMs)
      return overdue(name, `${subject} has not been verified in time${cause}.`, ageMs);
    if (error !== undefined) return warning(name, `${subject} could not be verified${cause}.`);
    if (ageMs === undefined || isLate) return notChecked(name, `${subject} is still being verified.`);
    return verified(name, `${subject} matches its checksums.`, ageMs);
  }
}
