/** Returns the free pages of the database to the file system, a few at a time. */
import type { Clock } from "../../base/ports";
import type { StateMachine } from "../../state/state-machine";
import type { MemberOptions } from "../options";
import { diskIsFull } from "./pause";
import { Waiters, type WorkContext } from "./waiters";
import type { WritePace } from "./write-pace";

interface DefragmentationParts {
  readonly state: Pick<StateMachine, "journal" | "sizes" | "vacuumStep">;
  readonly options: Pick<MemberOptions, "observer">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly pace: Pick<WritePace, "reset" | "schedule">;
  readonly isSpaceShort: () => boolean;
}

const stepPagesMax = 64;
/**
 * The target duration of a step. SQLite searches its free list for each page that it moves, so steps get fewer pages
 * when that list is long.
 */
const stepMsMax = 3;
const pauseMs = 1;

export class Defragmentation {
  readonly #waiters = new Waiters();
  #isRunning = false;
  /** A background run stops when at most this many bytes are free. Ignored while a caller waits in {@link run}. */
  #keptBytes = Infinity;
  #stepPages = stepPagesMax / 8;
  #reclaimedBytes = 0;

  constructor(private readonly parts: DefragmentationParts) {}

  /**
   * Resolves when no free page is left. Rejects if the member stops or the caller cancels. Canceling stops the
   * defragmentation unless somebody else has requested it too. Progress is reported in bytes.
   */
  async run(by?: WorkContext): Promise<void> {
    const ended = this.parts.options.observer?.defragmentationBegins();
    try {
      this.#start();
      await this.#waiters.wait(by);
    } finally {
      ended?.();
    }
  }

  runInBackground(keptBytes = 0): void {
    this.#keptBytes = Math.min(this.#keptBytes, keptBytes);
    this.#start();
  }

  /** Why the defragmentation is not advancing. Undefined if it is, or has nothing to do. */
  get pauseReason(): string | undefined {
    return this.#isRunning && this.parts.state.journal.commitRefused ? diskIsFull : undefined;
  }

  #start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#reclaimedBytes = 0;
    this.parts.pace.reset(() => !this.#waiters.isEmpty);
    this.#scheduleStep();
  }

  #scheduleStep(): void {
    this.parts.pace.schedule(pauseMs, this.parts.isSpaceShort(), () => this.#step());
  }

  #step(): void {
    const { state, clock } = this.parts;
    this.#reportProgress();
    const freeBytesBefore = this.#freeBytes();
    if (this.#waiters.isEmpty && freeBytesBefore <= this.#keptBytes) return this.#finish();
    const startedAtMs = clock.monotonicMs();
    const done = state.vacuumStep(this.#stepPages);
    const isSlow = clock.monotonicMs() - startedAtMs > stepMsMax;
    this.#stepPages = isSlow ? Math.ceil(this.#stepPages / 2) : Math.min(stepPagesMax, this.#stepPages + 4);
    this.#reclaimedBytes += Math.max(0, freeBytesBefore - this.#freeBytes());
    this.#reportProgress();
    if (done) this.#finish();
    else this.#scheduleStep();
  }

  #finish(): void {
    this.#isRunning = false;
    this.#keptBytes = Infinity;
    this.#waiters.resolve();
  }

  #reportProgress(): void {
    this.#waiters.reportProgress(this.#reclaimedBytes, this.#reclaimedBytes + this.#freeBytes());
  }

  #freeBytes(): number {
    const { totalBytes, inUseBytes } = this.parts.state.sizes();
    return totalBytes - inUseBytes;
  }

  stop(): void {
    this.#waiters.stop();
  }
}
