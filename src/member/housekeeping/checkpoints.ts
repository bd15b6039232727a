/** Checkpoints the SQLite database and truncates the Raft log, when `checkpoint-rules.ts` says so. */
import type { LogIndex } from "../../base/ids";
import type { DatabaseJobs } from "../../storage/ports";
import type { JournalReader } from "../../state/database/position";
import { DatabaseFullError } from "../../storage/jobs/job-thread";
import type { MemberOptions } from "../options";
import type { Uses } from "../parts";
import {
  type CheckpointEvent,
  type CheckpointFacts,
  type CheckpointState,
  initialState,
  isLate,
  mayPace,
  nextState,
} from "./checkpoint-rules";
import { diskIsFull } from "./pause";

interface CheckpointsParts extends Uses<"clock" | "fatal"> {
  readonly state: { readonly journal: Pick<JournalReader, "flushedIndex" | "commitRefused"> };
  readonly options: Pick<MemberOptions, "bounds" | "checkpointEntries" | "observer">;
  readonly jobs: () => Pick<DatabaseJobs, "checkpoint" | "pacedMs">;
  readonly isDiskTight: () => boolean;
  readonly scheduler: { readonly isFlooded: boolean };
  readonly loggedBytes: () => number;
  /** Removes old Raft log entries. Those up to `coveredIndex` may go: their effects are durable in the database. */
  readonly truncateLog: (coveredIndex: LogIndex) => Promise<void>;
  /** Called after each checkpoint, so that the member resumes applying entries if the checkpoint had paused that. */
  readonly wake: () => void;
  readonly warn: (message: string, fields: Record<string, unknown>) => void;
}

export class Checkpoints {
  #state: CheckpointState;
  #running: Promise<void> | undefined;

  constructor(private readonly parts: CheckpointsParts) {
    this.#state = initialState(parts.clock.monotonicMs());
  }

  /** Resolves when the running checkpoint has ended. Undefined when none is running. */
  get running(): Promise<void> | undefined {
    return this.#running;
  }

  /** Any other failure stops the member. */
  get pauseReason(): string | undefined {
    if (this.#state.wasRefused) return diskIsFull;
    if (!isLate(this.#state, this.parts.clock.monotonicMs())) return undefined;
    return "a checkpoint has been running for over a minute; check the disk";
  }

  /** Counts database writes that have no log entry: those of compaction and defragmentation. */
  rewrote(bytes: number): void {
    this.#note({ kind: "rewrite", bytes });
  }

  /** Suspends the pacing. Call this repeatedly while a job that rewrites pages cannot wait for it. */
  hurry(): void {
    this.#note({ kind: "hurry" });
  }

  /** See {@link mayPace}. */
  mayPace(): boolean {
    return mayPace(this.#state, this.#facts());
  }

  /** Requests a truncation of the log at the next tick. */
  requestTruncation(): void {
    this.#note({ kind: "truncation-request" });
  }

  /** Call this after a commit of the database. */
  committed(): void {
    this.#note({ kind: "commit" });
  }

  /** Call this once a second. */
  tick(): void {
    this.#note({ kind: "tick" });
  }

  #facts(): CheckpointFacts {
    const { clock, state, options, scheduler, loggedBytes, isDiskTight } = this.parts;
    return {
      nowMs: clock.monotonicMs(),
      loggedBytes: loggedBytes(),
      flushedIndex: state.journal.flushedIndex,
      isCommitRefused: state.journal.commitRefused,
      isFlooded: scheduler.isFlooded,
      checkpointEntries: options.checkpointEntries,
      truncatePauseMs: options.bounds?.checkpointPauseMs,
      isDiskTight,
    };
  }

  #note(event: CheckpointEvent): void {
    const wasIdle = this.#state.phase.kind === "idle";
    this.#state = nextState(this.#state, event, this.#facts());
    if (!wasIdle || this.#state.phase.kind === "idle") return;
    this.#running = this.#run().finally(() => {
      this.#note({ kind: "end" });
      this.#running = undefined;
      this.parts.wake();
    });
  }

  async #run(): Promise<void> {
    const { options, clock, jobs, truncateLog, warn, fatal } = this.parts;
    const startedAtMs = clock.monotonicMs();
    try {
      const pacedMsBefore = jobs().pacedMs;
      const coveredIndex = await jobs().checkpoint(() => this.mayPace());
      options.observer?.checkpointEnded(clock.monotonicMs() - startedAtMs, jobs().pacedMs - pacedMsBefore);
      this.#note({ kind: "success", coveredIndex });
      const { phase } = this.#state;
      if (phase.kind === "truncating") await truncateLog(phase.index);
    } catch (error) {
      if (!(error instanceof DatabaseFullError)) return fatal(error);
      if (!this.#state.wasRefused)
        warn("not enough disk space for a database checkpoint", { error: error.message });
      this.#note({ kind: "disk-full" });
    }
  }
}
