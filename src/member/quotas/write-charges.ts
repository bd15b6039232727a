/** Admission charges a write for its estimated bytes. This corrects the charge when the outcome is known. */
import { StoreError } from "../../base/errors";
import type { RevisionChanges } from "../../state/mvcc/changes";
import { recordValue } from "../../state/mvcc/record";
import type { ApplyResult } from "../../state/results";
import type { Meter } from "./meter";
import type { Meters } from "./meters";

/** The bytes that admission has taken from each limit on the write rate. */
export type Estimates = ReadonlyMap<Meter, number>;

/** A write's result, or the error with which its proposal failed. */
export type Outcome = ApplyResult | { readonly kind: "failed"; readonly error: unknown };

interface Written {
  readonly changes: RevisionChanges | undefined;
  /** See `StateMachine.copiedBytes`. */
  readonly copiedBytes: number;
}

export class WriteCharges {
  readonly #written = new WeakMap<ApplyResult, Written>();
  #unsettled = 0;

  constructor(private readonly meters: Meters) {}

  /** Called with each entry for which a client of this member waits, before the client gets `result`. */
  noticeApplied(result: ApplyResult, changes: RevisionChanges | undefined, copiedBytes: number): void {
    if (this.#unsettled > 0) this.#written.set(result, { changes, copiedBytes });
  }

  /** Returns the function that corrects the charge. Call it exactly once. */
  open(user: string, estimates: Estimates): (outcome: Outcome) => void {
    this.#unsettled++;
    return (outcome) => {
      this.#unsettled--;
      const isUnlogged =
        outcome.kind === "failed" && outcome.error instanceof StoreError && outcome.error.definite;
      const written = outcome.kind === "failed" ? undefined : this.#written.get(outcome);
      const putBytes = this.#putBytesOf(user, written?.changes);
      for (const [meter, estimate] of estimates) {
        const storedBytes = (putBytes.get(meter) ?? 0) + (written?.copiedBytes ?? 0);
        // A request that changes nothing is still written to the Raft log, so it keeps its estimate.
        const extraBytes = isUnlogged ? -estimate : Math.max(0, storedBytes - estimate);
        meter.buckets.writeBytesPerSecond.take(extraBytes);
        meter.admitted.writeBytesPerSecond += extraBytes;
      }
    };
  }

  #putBytesOf(user: string, changes: RevisionChanges | undefined): Map<Meter, number> {
    const sums = new Map<Meter, number>();
    for (const change of changes?.changes ?? []) {
      if (change.type !== "put") continue;
      const bytes = change.key.length + recordValue(change.record).length;
      for (const meter of this.meters.covering(user, change.key))
        sums.set(meter, (sums.get(meter) ?? 0) + bytes);
    }
    return sums;
  }
}
