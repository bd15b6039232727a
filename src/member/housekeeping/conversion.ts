/** Runs the conversion of rows (`state/mvcc/conversion.ts`) in short steps, with pauses between them. */
import { isDamage } from "../../state/database/damage";
import type { ConversionTarget } from "../../state/mvcc/conversion";
import type { StateMachine } from "../../state/state-machine";
import { emptyStateBytes } from "../../storage/sqlite";
import type { MemberOptions } from "../options";
import type { Uses } from "../parts";
import type { SpaceGuard } from "../space/space-guard";
import type { Checkpoints } from "./checkpoints";
import type { Commits } from "./commits";
import { diskIsFull, Pause } from "./pause";

interface ConversionParts extends Uses<"clock" | "report"> {
  readonly state: Pick<
    StateMachine,
    "conversion" | "conversionStep" | "journal" | "database" | "sizes" | "fileBytes"
  >;
  readonly options: Pick<MemberOptions, "compression" | "quotaBytes" | "bounds">;
  readonly commits: Pick<Commits, "schedule" | "whenWritable">;
  readonly checkpoints: Pick<Checkpoints, "rewrote" | "running" | "mayPace">;
  readonly space: () => Pick<SpaceGuard, "isShort">;
  /** Called when rewritten rows have left free pages behind. */
  readonly freedPages: () => void;
}

/** A step takes about a millisecond. */
const stepRowsMax = 256;
const stepBytesMax = 192 * 1024;
const pauseMs = 4;
const waitingPauseMs = 500;
/**
 * Up to this share of the quota, a conversion may enlarge the database freely. That is below the share at which history
 * is compacted to free space. Decompression pauses here.
 */
const freeShareMax = 0.75;
/**
 * Other conversions continue if they are expected to end below this share of the quota. The quota allowance that a
 * database has inherited from 0.4.0 also ends here, so that the next write does not raise NOSPACE.
 */
const finalShareMax = 0.95;
/** Steps shrink near the quota, so that none can cross it. */
const stepShareOfGap = 1 / 8;
const reportIntervalMs = 30_000;

/** What a run has done so far. */
class Run {
  oldBytes = 0;
  newBytes = 0;
  /** By how much the steps have enlarged the database. */
  grownBytes = 0;
  /** The share of all rows that the steps have converted. */
  share = 0;
  isPaused = false;
  reportedAtMs: number;

  constructor(readonly startedAtMs: number) {
    this.reportedAtMs = startedAtMs;
  }
}

export class RowConversion {
  readonly #pause: Pause;
  #isRunning = false;
  /** The database in which the conversion has met a damaged row. */
  #damaged: unknown;

  constructor(private readonly parts: ConversionParts) {
    this.#pause = new Pause(parts.clock);
  }

  /** Why the conversion is not advancing. Undefined if it is, or has nothing to do. */
  get pauseReason(): string | undefined {
    const { state } = this.parts;
    if (this.#damaged === state.database) return "the database is damaged";
    return this.#isRunning && state.journal.commitRefused ? diskIsFull : this.#pause.reason;
  }

  get #target(): ConversionTarget {
    const { options, clock } = this.parts;
    return {
      compression: options.compression ?? true,
      nowMs: clock.wallMs(),
      endsAllowance: this.#fitsWithoutAllowance,
    };
  }

  /** Whether the database fits its quota without the inherited allowance. */
  get #fitsWithoutAllowance(): boolean {
    const { state, options } = this.parts;
    if (state.conversion.lateBytes === undefined) return false;
    return options.quotaBytes < 0 || state.fileBytes - emptyStateBytes <= finalShareMax * options.quotaBytes;
  }

  startIfPending(): void {
    const { state, clock } = this.parts;
    if (this.#isRunning || this.#damaged === state.database || !state.conversion.isPending(this.#target))
      return;
    this.#isRunning = true;
    this.#stepAfter(0, new Run(clock.monotonicMs()));
  }

  #stepAfter(afterMs: number, run: Run): void {
    this.parts.commits.whenWritable(afterMs, pauseMs, () => {
      try {
        this.#step(run);
      } catch (error) {
        // The row store has already recorded the damage, and the member reports it as it does after a failed read.
        if (!isDamage(error)) throw error;
        this.#damaged = this.parts.state.database;
        this.#isRunning = false;
        this.#pause.note(undefined);
      }
    });
  }

  #step(run: Run): void {
    const { state, options, commits, checkpoints, report } = this.parts;
    const target = this.#target;
    if (!state.conversion.isPending(target)) return this.#finish(run);
    // Wait for a paced checkpoint to finish. Steps modify pages faster than it writes them.
    if (checkpoints.running !== undefined && checkpoints.mayPace()) return this.#stepAfter(pauseMs, run);
    const usedBytes = this.#usedBytes;
    const quotaBytes = options.quotaBytes < 0 ? Infinity : options.quotaBytes;
    const shortage = this.#shortage(run, usedBytes, quotaBytes);
    if (shortage !== undefined && !run.isPaused && run.oldBytes > 0)
      report("warn", `row conversion is paused because there is not enough space: ${shortage.fix}`);
    run.isPaused = shortage !== undefined;
    const rowsMax = run.isPaused ? 0 : (options.bounds?.conversionRows ?? stepRowsMax);
    const bytesMax = Math.min(stepBytesMax, Math.ceil(stepShareOfGap * Math.abs(quotaBytes - usedBytes)));
    const before = state.conversion.progress;
    const { waiting, oldBytes, newBytes } = state.conversionStep(target, rowsMax, Math.max(1, bytesMax));
    commits.schedule();
    checkpoints.rewrote(newBytes);
    run.oldBytes += oldBytes;
    run.newBytes += newBytes;
    run.grownBytes = Math.max(0, run.grownBytes + this.#usedBytes - usedBytes);
    run.share += Math.max(0, state.conversion.progress - before);
    const reason = shortage
      ? `${shortage.cause}; ${shortage.fix}`
      : "a snapshot or backup is reading the rows";
    this.#pause.note(waiting ? reason : undefined);
    // `progress` does not cover deferred rows. They have their own metric.
    if (!waiting && state.conversion.deferredRows === 0) this.#reportProgress(run);
    this.#stepAfter(waiting ? waitingPauseMs : pauseMs, run);
  }

  /**
   * The space guard measures only at commits, and steps can add megabytes in between. Free pages do not count, because
   * the file grows only when there are none.
   */
  get #usedBytes(): number {
    return this.parts.state.sizes().inUseBytes - emptyStateBytes;
  }

  #shortage(run: Run, usedBytes: number, quotaBytes: number): { cause: string; fix: string } | undefined {
    const { state, space } = this.parts;
    if (space().isShort) return { cause: "the disk is almost full", fix: "free up disk space" };
    // Compressing deferred rows is what brings the database below its quota.
    if (state.conversion.deferredRows > 0) return undefined;
    // A rotation hardly changes the size, and must be able to finish however full the database is.
    const toleratedBytes = Math.min(quotaBytes / 100, Math.abs(quotaBytes - usedBytes) / 2);
    if (usedBytes <= freeShareMax * quotaBytes || run.grownBytes <= toleratedBytes) return undefined;
    const cause = "the converted rows would not fit into the database quota";
    const target = this.#target;
    if (!target.compression && state.conversion.isResizing(target))
      return { cause, fix: "raise --quota-backend-bytes, or enable --compression" };
    // Pausing early leaves the remaining space to the clients.
    const expectedBytes =
      run.share === 0 ? 0 : (run.grownBytes / run.share) * (1 - state.conversion.progress);
    if (usedBytes + expectedBytes <= finalShareMax * quotaBytes) return undefined;
    return { cause, fix: "raise --quota-backend-bytes, or delete data and compact" };
  }

  #reportProgress(run: Run): void {
    const { state, clock, report } = this.parts;
    if (clock.monotonicMs() - run.reportedAtMs < reportIntervalMs) return;
    run.reportedAtMs = clock.monotonicMs();
    report("info", "converting rows", { percent: Math.floor(100 * state.conversion.progress) });
  }

  #finish({ startedAtMs, oldBytes, newBytes }: Run): void {
    const { clock, report, freedPages } = this.parts;
    this.#isRunning = false;
    this.#pause.note(undefined);
    if (oldBytes === 0) return;
    const tookMs = Math.round(clock.monotonicMs() - startedAtMs);
    report("info", "finished converting rows", { oldBytes, newBytes, tookMs });
    freedPages();
  }
}
