/**
 * Verifies all rows of the database in the background: after a start from a saved key index, and then once a day.
 * A Worker reads the rows, so a slow disk does not block the event loop.
 */
import { type Condition, failed } from "../../base/domain/condition";
import { messageOf } from "../../base/errors";
import type { RowReader } from "../../storage/ports";
import type { Clock } from "../../base/ports";
import { isDamage } from "../../state/database/damage";
import { RowAudit } from "../../state/mvcc/row-audit";
import type { MvccStore } from "../../state/mvcc/store";
import type { StateMachine } from "../../state/state-machine";
import { DatabaseDamagedError, DatabaseJobError } from "../../storage/jobs/job-thread";
import { Evidence } from "./evidence";
import { explanationOf } from "../../base/explained-error";

export interface ScrubBounds {
  /** The delay before the first scrub. After a start, clients reconnect and list everything, which needs the disk. */
  readonly startDelayMs: number;
  readonly intervalMs: number;
  /** The time from an error that is not damage to the next attempt. */
  readonly retryMs: number;
}

export const defaultScrubBounds: ScrubBounds = {
  startDelayMs: 5_000,
  intervalMs: 24 * 3_600_000,
  retryMs: 60_000,
};
/** After each batch, the scrub pauses this many times as long as the batch took. So a busy disk slows it down. */
const pauseFactor = 4;
/** Replaces `pauseFactor` while a caller waits for the result. */
const awaitedPauseFactor = 0.5;
const pauseMsMax = 1_000;
const commitPollMs = 50;

interface ScrubParts {
  readonly state: StateMachine;
  readonly clock: Clock;
  readonly bounds: Partial<ScrubBounds> | undefined;
  readonly openReader: () => RowReader;
  readonly damage: { readonly current: string | undefined; note(error: unknown): void };
  readonly report: (level: "info" | "warn", message: string, fields: Record<string, unknown>) => void;
}

interface Pass {
  readonly store: MvccStore;
  readonly audit: RowAudit;
  readonly ended: Promise<void>;
  isAwaited: boolean;
}

export class Scrub {
  readonly #bounds: ScrubBounds;
  readonly #evidence: Evidence;
  #pass: Pass | undefined;
  #dueAtMs = Infinity;
  #verifiedAtMs: number | undefined;
  #failure: string | undefined;
  #isStopped = false;

  constructor(private readonly parts: ScrubParts) {
    this.#bounds = { ...defaultScrubBounds, ...parts.bounds };
    this.#evidence = new Evidence(parts.clock, this.#bounds.intervalMs);
  }

  /** When all rows were last verified, by the wall clock. Undefined if they were not since the process started. */
  get verifiedAtMs(): number | undefined {
    return this.#verifiedAtMs;
  }

  /** The share of rows that the running scrub has verified, from 0 to 1. Undefined if none is running. */
  get share(): number | undefined {
    return this.#pass?.audit.share;
  }

  condition(): Condition {
    if (this.parts.damage.current === undefined)
      return this.#evidence.condition("scrub", "The database", this.#failure);
    return failed(
      "scrub",
      "The database is damaged.",
      "Check the disk. Run keelson status for the repair steps.",
    );
  }

  /** Call this whenever a database was loaded. */
  start(): void {
    const { state, clock } = this.parts;
    if (state.replayedIndexChanges === undefined) this.#verified();
    else this.#dueAtMs = clock.monotonicMs() + this.#bounds.startDelayMs;
  }

  /** Must be called every second. */
  check(): void {
    const { clock, damage } = this.parts;
    if (this.#pass === undefined && clock.monotonicMs() >= this.#dueAtMs && damage.current === undefined)
      void Promise.allSettled([this.#begin().ended]);
  }

  /**
   * Verifies all rows now, with short pauses. A scrub that is already running is completed instead. Rejects with a
   * DatabaseDamagedError if it finds damage.
   */
  run(): Promise<void> {
    const pass = this.#pass ?? this.#begin();
    pass.isAwaited = true;
    return pass.ended;
  }

  stop(): void {
    this.#isStopped = true;
  }

  #begin(): Pass {
    const { store } = this.parts.state;
    const { promise: ended, resolve, reject } = Promise.withResolvers<void>();
    const pass = { store, audit: new RowAudit(store), ended, isAwaited: false };
    this.#pass = pass;
    this.#evidence.attempted();
    const end = (): void => {
      pass.audit.close();
      this.#pass = undefined;
    };
    this.#verify(pass)
      .finally(end)
      .then(resolve, (error: unknown) => reject(this.#failed(pass, error)));
    return pass;
  }

  async #verify(pass: Pass): Promise<void> {
    const { clock, openReader, report } = this.parts;
    const { audit, store } = pass;
    const startedAtMs = clock.monotonicMs();
    const reader = openReader();
    try {
      for (;;) {
        if (!this.#isWanted(pass)) throw new DatabaseJobError("the database was closed");
        const readAtMs = clock.monotonicMs();
        let pauseMs = commitPollMs;
        if (audit.beginRead()) {
          if (audit.reached >= audit.last) break;
          audit.take(await reader.rows(audit.reached, audit.last));
          pauseMs = (clock.monotonicMs() - readAtMs) * (pass.isAwaited ? awaitedPauseFactor : pauseFactor);
        } else if (store.journal.commitRefused)
          throw new DatabaseJobError("the last commit is waiting for disk space");
        await new Promise<void>((resolve) => clock.after(Math.min(pauseMs, pauseMsMax), resolve));
      }
      audit.finish(await reader.totals());
    } finally {
      reader.close();
    }
    if (!this.#isWanted(pass)) return;
    this.#verified();
    const tookMs = Math.round(clock.monotonicMs() - startedAtMs);
    report("info", "verified all rows of the database", { versions: store.present.size, tookMs });
  }

  #isWanted({ store }: Pass): boolean {
    return !this.#isStopped && store === this.parts.state.store;
  }

  #verified(): void {
    const { clock } = this.parts;
    this.#failure = undefined;
    this.#evidence.passed();
    this.#verifiedAtMs = clock.wallMs();
    this.#dueAtMs = clock.monotonicMs() + this.#bounds.intervalMs;
  }

  /** Handles a failed scrub, and returns the error with which {@link run} rejects. */
  #failed(pass: Pass, error: unknown): unknown {
    const { clock, damage, report } = this.parts;
    // Do not report damage to a database that has been replaced: callers would attribute it to the current one.
    if (!this.#isWanted(pass)) return new DatabaseJobError("the database was closed");
    const failure = isDamage(error) ? new DatabaseDamagedError(explanationOf(error)) : error;
    this.#dueAtMs = clock.monotonicMs() + this.#bounds.retryMs;
    this.#failure = failure instanceof DatabaseDamagedError ? undefined : messageOf(error);
    if (failure instanceof DatabaseDamagedError) damage.note(failure);
    else report("warn", "could not verify the database; will retry", { error: messageOf(error) });
    return failure;
  }
}
