/** Returns the free pages of the database to the file system, a few at a time. */
import type { StateMachine } from "../../state/state-machine";
import type { MemberOptions } from "../options";
import type { Checkpoints } from "./checkpoints";
import type { Commits } from "./commits";
import { Waiters, type WorkContext } from "./waiters";

interface DefragmentationParts {
  readonly state: Pick<StateMachine, "sizes" | "vacuumStep">;
  readonly options: Pick<MemberOptions, "observer">;
  readonly commits: Pick<Commits, "schedule" | "whenWritable">;
  readonly checkpoints: Pick<Checkpoints, "rewrote">;
}

const stepPages = 64;
const pauseMs = 1;

export class Defragmentation {
  readonly #parts: DefragmentationParts;
  readonly #waiters = new Waiters();
  #isRunning = false;
  #runsWithoutWaiters = false;
  #reclaimedBytes = 0;

  constructor(parts: DefragmentationParts) {
    this.#parts = parts;
  }

  /**
   * Resolves when no free page is left. Rejects if the member stops or the caller cancels. Canceling stops the
   * defragmentation unless somebody else has requested it too. Progress is reported in bytes.
   */
  async run(by?: WorkContext): Promise<void> {
    const ended = this.#parts.options.observer?.defragmentationBegins();
    try {
      this.#start();
      await this.#waiters.wait(by);
    } finally {
      ended?.();
    }
  }

  runInBackground(): void {
    this.#runsWithoutWaiters = true;
    this.#start();
  }

  #start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#reclaimedBytes = 0;
    this.#scheduleStep();
  }

  #scheduleStep(): void {
    this.#parts.commits.whenWritable(pauseMs, pauseMs, () => this.#step());
  }

  #step(): void {
    const { state, commits, checkpoints } = this.#parts;
    this.#reportProgress();
    if (this.#waiters.isEmpty && !this.#runsWithoutWaiters) return this.#finish();
    const freeBytesBefore = this.#freeBytes();
    const done = state.vacuumStep(stepPages);
    commits.schedule();
    const reclaimedBytes = Math.max(0, freeBytesBefore - this.#freeBytes());
    this.#reclaimedBytes += reclaimedBytes;
    checkpoints.rewrote(reclaimedBytes);
    this.#reportProgress();
    if (done) this.#finish();
    else this.#scheduleStep();
  }

  #finish(): void {
    this.#isRunning = false;
    this.#runsWithoutWaiters = false;
    this.#waiters.resolve();
  }

  #reportProgress(): void {
    this.#waiters.reportProgress(this.#reclaimedBytes, this.#reclaimedBytes + this.#freeBytes());
  }

  #freeBytes(): number {
    const { totalBytes, inUseBytes } = this.#parts.state.sizes();
    return totalBytes - inUseBytes;
  }

  stop(): void {
    this.#waiters.stop();
  }
}
