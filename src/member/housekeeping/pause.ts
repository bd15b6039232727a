/** Remembers why a background job is not advancing, for the status. */
import type { Clock } from "../../base/ports";

/** Shorter pauses are normal, and would make the status flicker. */
const lastingMs = 5_000;

export const diskIsFull = "the disk is full; free up disk space";

export class Pause {
  #current: { readonly reason: string; readonly sinceMs: number } | undefined;

  constructor(private readonly clock: Pick<Clock, "monotonicMs">) {}

  /** Call this at each attempt, with undefined if the job has advanced or ended. */
  note(reason: string | undefined): void {
    const sinceMs = this.#current?.sinceMs ?? this.clock.monotonicMs();
    this.#current = reason === undefined ? undefined : { reason, sinceMs };
  }

  /** Undefined unless the pause has lasted for some seconds. */
  get reason(): string | undefined {
    const current = this.#current;
    return current && this.clock.monotonicMs() - current.sinceMs >= lastingMs ? current.reason : undefined;
  }
}
