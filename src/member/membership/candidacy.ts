/** Whether this member is fit to take over leadership because of its priority. */
import type { LogIndex } from "../../base/ids";

/** A member's own state at one check. */
export interface Condition {
  /** No damage, enough disk space, and no log write that is slow to sync. */
  readonly isDiskHealthy: boolean;
  /** How often this process has given up leadership by itself. */
  readonly stepDowns: number;
  readonly commit: LogIndex;
  readonly applied: LogIndex;
}

export class Candidacy {
  #stepDowns = 0;
  #abstainsUntilMs = Number.NEGATIVE_INFINITY;
  #commit: LogIndex = 0;

  /** After stepping down, a member abstains until its disk has been healthy for `abstainMs`. */
  constructor(private readonly abstainMs: number) {}

  /** Must be called at regular intervals. */
  isFit({ isDiskHealthy, stepDowns, commit, applied }: Condition, nowMs: number): boolean {
    const relapses = !isDiskHealthy && nowMs < this.#abstainsUntilMs;
    if (stepDowns !== this.#stepDowns || relapses) this.#abstainsUntilMs = nowMs + this.abstainMs;
    this.#stepDowns = stepDowns;
    // Under load no member has applied the latest entry, so the last check sets the bar.
    const keepsUp = applied >= this.#commit;
    this.#commit = commit;
    return isDiskHealthy && keepsUp && nowMs >= this.#abstainsUntilMs;
  }
}
