/**
 * Verifies the Raft log of a running member, because the next start refuses a damaged one. Damaged segments are
 * truncated as soon as the database has their entries.
 */
import { type Condition, failed } from "../../base/domain/condition";
import { messageOf } from "../../base/errors";
import { LogDamagedError } from "../../storage/wal/errors";
import type { DurableLog } from "../../storage/wal/types";
import type { Housekeeping } from "../housekeeping/housekeeping";
import { diskIsFull } from "../housekeeping/pause";
import type { Uses } from "../parts";
import { Evidence } from "./evidence";
import { defaultScrubBounds, type ScrubBounds } from "./scrub";

interface LogScrubParts extends Uses<"clock" | "report"> {
  readonly log: Pick<DurableLog, "cutIndexFor" | "oldestSequence" | "roll" | "verify">;
  readonly bounds: Partial<ScrubBounds> | undefined;
  readonly loop: { readonly logIsFull: boolean };
  readonly lifecycle: { readonly stopping: boolean };
  readonly housekeeping: Pick<Housekeeping, "truncateLogTo" | "whyLogIsKept">;
}

const stepPauseMs = 5;
const pollMs = 1_000;

export class LogScrub {
  /** Why known damage has not been removed yet. */
  #pauseReason: string | undefined;
  readonly #bounds: ScrubBounds;
  readonly #evidence: Evidence;
  #failure: string | undefined;
  #dueAtMs: number;
  #lostFile: string | undefined;

  constructor(private readonly parts: LogScrubParts) {
    this.#bounds = { ...defaultScrubBounds, ...parts.bounds };
    this.#evidence = new Evidence(parts.clock, this.#bounds.intervalMs);
    // The start has just read the whole log.
    this.#evidence.passed();
    this.#dueAtMs = parts.clock.monotonicMs() + this.#bounds.intervalMs;
  }

  condition(): Condition {
    if (this.#pauseReason === undefined)
      return this.#evidence.condition("log-scrub", "The Raft log", this.#failure);
    const remedy = "Check the disk. The damaged part of the log is replaced automatically.";
    return failed("log-scrub", `The repair of the Raft log is paused: ${this.#pauseReason}.`, remedy);
  }

  /** Starts to replace the log because one of its files is gone, unless a scrub is running. */
  noteLost(file: string): void {
    if (this.#dueAtMs === Infinity) return;
    this.#lostFile = file;
    this.#dueAtMs = -Infinity;
    this.check();
  }

  /** Must be called every second. */
  check(): void {
    const { clock, lifecycle, report } = this.parts;
    if (clock.monotonicMs() < this.#dueAtMs) return;
    this.#dueAtMs = Infinity;
    this.#evidence.attempted();
    this.#run().then(
      () => {
        this.#pauseReason = this.#failure = undefined;
        this.#evidence.passed();
        this.#dueAtMs = clock.monotonicMs() + this.#bounds.intervalMs;
      },
      (error: unknown) => {
        if (lifecycle.stopping) return;
        this.#failure = messageOf(error);
        if (this.#pauseReason !== undefined) this.#pauseReason = messageOf(error);
        this.#dueAtMs = clock.monotonicMs() + this.#bounds.retryMs;
        report("warn", "could not verify the Raft log; will retry", { error: messageOf(error) });
      },
    );
  }

  async #run(): Promise<void> {
    const { log, report } = this.parts;
    const lost = this.#lostFile;
    this.#lostFile = undefined;
    try {
      if (lost !== undefined) throw new LogDamagedError(lost, 0, "the file was deleted or replaced");
      for (const _ of log.verify()) await this.#pause(stepPauseMs);
    } catch (error) {
      if (!(error instanceof LogDamagedError)) throw error;
      const { file, offset, reason } = error;
      report("warn", "the Raft log is damaged; do not restart this member until it is replaced", {
        file,
        offset,
        reason,
      });
      await this.#replace(file);
      report("info", "replaced the damaged part of the Raft log", { file });
    }
  }

  async #replace(file: string): Promise<void> {
    const { log, loop, housekeeping } = this.parts;
    const wait = (reason = "waiting for a checkpoint"): Promise<void> => {
      this.#pauseReason = `${reason}. ${file} is damaged, so do not restart this member`;
      return this.#pause(pollMs);
    };
    // A new leader may overwrite entries of the older segments, which then need another new segment.
    for (let sequence: number | undefined; log.oldestSequence < (sequence ?? Infinity);) {
      const index = sequence === undefined ? undefined : log.cutIndexFor(sequence);
      if (index !== undefined) {
        housekeeping.truncateLogTo(index);
        await wait(housekeeping.whyLogIsKept(index));
      } else if (loop.logIsFull) await wait(diskIsFull);
      else {
        sequence = await log.roll();
        await wait();
      }
    }
  }

  async #pause(durationMs: number): Promise<void> {
    const { clock, lifecycle } = this.parts;
    await new Promise<void>((resolve) => void clock.after(durationMs, resolve));
    if (lifecycle.stopping) throw new Error("the member is shutting down");
  }
}
