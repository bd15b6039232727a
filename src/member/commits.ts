/**
 * Handles SQLite commits that fail because the disk is full. Their rows are written into a new open
 * transaction, so entries can still be applied and read, up to a memory limit. Nothing is lost, because the
 * Raft log keeps the entries until a commit succeeds.
 */
import { waitingCommitBytesMax } from "../limits";
import type { StateMachine } from "../state/state-machine";
import type { Clock, Ports } from "../ports";

interface CommitsParts {
  readonly state: StateMachine;
  readonly ports: Pick<Ports, "clock" | "hasCommitRoom">;
  /** Whether not even a small file can be written to the data directory. */
  readonly diskIsFull: () => boolean;
  /** The index of the last entry that the synced database file contains. */
  readonly coveredIndex: () => number;
  /**
   * Called with true when commits begin to fail for lack of space, and with false when they succeed again.
   */
  readonly changed: (refused: boolean) => void;
  /** Calls `work` after pending I/O has been handled, unless the member has stopped. */
  readonly defer: (work: () => void) => void;
  /** Wakes the consensus loop when entries may be applied again. */
  readonly wake: () => void;
}

/** The shortest time between two checks whether a failed commit may be tried again. */
const retryMs = 1_000;
/**
 * A failed commit is retried after this long even if the disk still looks full, because SQLite may be able to
 * reuse its WAL file by then. Each failure means writing all uncommitted rows again, so the delay doubles up to
 * a minute.
 */
const retryAnywayMs = 10_000;
const retryAnywayMsMax = 60_000;

export class Commits {
  readonly #parts: CommitsParts;
  readonly #clock: Clock;
  #refused = false;
  /** When `#mayTry` last checked for disk space, and when a commit last failed, in monotonic time. */
  #lookedAtMs = 0;
  #triedAtMs = 0;
  #anywayMs = retryAnywayMs;
  #coveredIndex = 0;
  /**
   * Whether the disk seemed to have enough space at the last try. If the commit failed nevertheless,
   * `#isDeceived` is set, and reported free space triggers no retry until a commit succeeds.
   */
  #seemedRoomy = false;
  #isDeceived = false;

  constructor(parts: CommitsParts) {
    this.#parts = parts;
    const { state, ports } = parts;
    this.#clock = ports.clock;
    state.guardCommits({
      isRefusal: (error) => this.#isRefusal(error),
      mayTry: () => this.#mayTry(),
      committed: () => this.#committed(),
    });
  }

  /**
   * Whether a commit failed for lack of space; if so, prepares the retry. SQLite reports an exhausted file
   * system quota only as SQLITE_IOERR, so for that code the disk is tested too.
   */
  #isRefusal(error: unknown): boolean {
    const code = String((error as { code?: unknown }).code);
    if (code !== "SQLITE_FULL" && !(code.startsWith("SQLITE_IOERR") && this.#parts.diskIsFull()))
      return false;
    this.#lookedAtMs = this.#clock.monotonicMs();
    this.#triedAtMs = this.#lookedAtMs;
    this.#coveredIndex = this.#parts.coveredIndex();
    this.#isDeceived = this.#seemedRoomy;
    if (this.#refused) this.#anywayMs = Math.min(2 * this.#anywayMs, retryAnywayMsMax);
    else this.#parts.changed(true);
    this.#refused = true;
    this.#writeAgain();
    return true;
  }

  /**
   * Writes the rows of the failed commit into a new transaction, in slices, so that
   * other work can run in between.
   */
  #writeAgain(): void {
    const { state, defer, wake } = this.#parts;
    defer(() => {
      if (state.writeAgain()) wake();
      else this.#writeAgain();
    });
  }

  /**
   * Whether a commit may be tried again: when there is space, or when a checkpoint lets SQLite
   * write its WAL from the beginning.
   */
  #mayTry(): boolean {
    const { state, ports, coveredIndex } = this.#parts;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#lookedAtMs < retryMs) return false;
    this.#lookedAtMs = nowMs;
    const waitingBytes = Math.max(1, state.unflushedBytes);
    this.#seemedRoomy = !this.#isDeceived && ports.hasCommitRoom(state.database, waitingBytes);
    return (
      this.#seemedRoomy || nowMs - this.#triedAtMs >= this.#anywayMs || coveredIndex() > this.#coveredIndex
    );
  }

  #committed(): void {
    if (this.#refused) this.#parts.changed(false);
    this.#refused = false;
    this.#anywayMs = retryAnywayMs;
    this.#isDeceived = false;
    this.#seemedRoomy = false;
  }

  /**
   * True when the rows that wait for disk space have reached their memory limit.
   * Nothing more may be applied then.
   */
  get areFull(): boolean {
    const { state } = this.#parts;
    return state.commitRefused && state.unflushedBytes >= waitingCommitBytesMax;
  }

  /** True while no entry may be applied. */
  get holding(): boolean {
    return this.#parts.state.writesAgain || this.areFull;
  }
}
