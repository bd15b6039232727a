/**
 * Drives Raft: takes each Ready, writes it to the log, sends its messages and applies its committed entries. The loop
 * does not wait for a log write to finish before it takes the next Ready.
 */
import { decodeConfigurationChange } from "../consensus/configuration-change";
import type { Raft } from "../consensus/raft";
import type { ConfirmedRead, Entry, HardState, Message, Ready, SnapshotPosition } from "../consensus/types";
import { assert } from "../base/assert";
import type { LogIndex, MemberId } from "../base/ids";
import { LogFullError } from "../storage/wal/errors";
import type { DurableLog, LogBatch } from "../storage/wal/types";
import { CommitNotices } from "./requests/commit-notices";
import { OlderEntries } from "./requests/older-entries";
import type { Peers } from "./ports";
import type { Clock } from "../base/ports";
import { ApplyBacklogTime } from "../base/trace";

/** What the loop calls at each step. */
export interface LoopHost {
  /** Called at the start of each iteration of the loop. Passes queued proposals and reads to Raft. */
  submitQueued(): void;
  /**
   * Applies a committed entry. Returns "again" if the entry is only partly applied: the loop must pass it again.
   * Returns "hold" if nothing may be applied now: the host wakes the loop when applying can resume.
   */
  apply(entry: Entry): "done" | "again" | "hold";
  /** Called after the loop has applied one or more entries. `index` is the last applied index. */
  applied(index: LogIndex): void;
  reads(reads: readonly ConfirmedRead[]): void;
  /** This member lost its leadership before these reads were confirmed. */
  readsAbandoned(contexts: readonly number[]): void;
  /** Raft asks the host to install the leader's snapshot, which `position` identifies. */
  install(position: SnapshotPosition): void;
  /** On the leader: Raft needs a snapshot for a follower. */
  snapshotWanted(): void;
  /** The role, the term or the leader changed. */
  stateChanged(): void;
  /** Called with true when the log's disk is full, and with false when it has space again. */
  logFull(full: boolean): void;
  /** The process must end, because an invariant is broken or a disk has failed. */
  fatal(error: unknown): void;
}

type Sender = Pick<Peers, "send" | "flush">;

interface PendingBatch {
  readonly batch: LogBatch;
  /**
   * What to pass to `Raft.persisted` after the write. Undefined if Raft did not ask for the write. A snapshot
   * record is reported through `Raft.snapshotInstalled` instead.
   */
  readonly persist: Ready["persist"];
  readonly sendAfterPersist: readonly Message[];
  readonly done?: () => void;
  /** When the batch was passed to the log, in monotonic milliseconds. */
  readonly givenAtMs: number;
  /** The result of `DurableLog.append`. Undefined if the log was full when the batch was queued. */
  appended?: Promise<void>;
}

/**
 * Entries are applied for at most this long before other work gets a turn. The limit is low because sending the
 * responses afterwards takes about three times as long as applying.
 */
const applySliceMs = 3;
/**
 * A slice also ends after this many bytes. Large entries need a turn of the event loop for each of receiving,
 * compressing and syncing. With long slices these steps wait, and the loop then runs out of committed entries.
 */
const applySliceBytes = 96 * 1024;
/** Time between two attempts to write to a full disk. */
const fullDiskRetryMs = 1_000;

export class ConsensusLoop {
  #host!: LoopHost;
  readonly #commitNotices: CommitNotices;
  #scheduled = false;
  #stopped = false;
  /** Batches that were passed to the log and are not on disk yet, oldest first. */
  #unpersisted: PendingBatch[] = [];
  #logIsFull = false;
  /** A hard state in which only the commit index is new. It is written with the next batch. */
  #lazyHardState: HardState | undefined;
  /** The highest commit index that Raft has handed out, and the highest that is on disk. */
  #handedCommit = 0;
  /**
   * A committed removal that the commit index on disk does not cover yet. It is not applied, and the removed member is
   * not told. Otherwise that member would stop, and after a power failure this one would wait for its vote for ever.
   */
  #removal: { readonly index: LogIndex; readonly memberId: MemberId } | undefined;
  /** Committed entries that wait to be applied. They begin at `#queueHead`. */
  #queue: Entry[] = [];
  #queueHead = 0;
  /** Runs while a slice of applying has left entries in the queue. */
  readonly backlogTime = new ApplyBacklogTime();
  readonly #olderEntries: OlderEntries;

  constructor(
    private readonly raft: Raft,
    private readonly log: DurableLog,
    private readonly clock: Clock,
    private readonly peers: Sender,
    private durableCommit: LogIndex = 0,
  ) {
    this.#commitNotices = new CommitNotices(clock, (messages) => peers.send(messages));
    this.#olderEntries = new OlderEntries(raft, log, clock, () => this.wake());
  }

  /** Must be called before the first {@link wake}. The parts of the host need the loop, so it is created before them. */
  start(host: LoopHost): void {
    this.#host = host;
  }

  /** Committed entries that are not yet applied. */
  get backlog(): number {
    return this.#queue.length - this.#queueHead;
  }

  /** True while a log write has failed for lack of disk space and is being retried. */
  get logIsFull(): boolean {
    return this.#logIsFull;
  }

  /** The monotonic time at which the oldest unfinished log write was queued. Undefined if there is none. */
  get unpersistedSinceMs(): number | undefined {
    return this.#unpersisted[0]?.givenAtMs;
  }

  /** Schedules one iteration (turn) of the loop. It runs after pending I/O, so that requests are batched. */
  wake(): void {
    if (this.#scheduled || this.#stopped) return;
    this.#scheduled = true;
    this.clock.defer(this.#turn);
  }

  /** Stops the loop. Batches that were already passed to the log are still written. */
  stop(): void {
    this.#stopped = true;
    this.#commitNotices.stop();
    this.#olderEntries.stop();
  }

  readonly #turn = (): void => {
    this.#scheduled = false;
    if (this.#stopped) return;
    try {
      this.#host.submitQueued();
      this.#takeAll();
    } catch (error) {
      return this.#host.fatal(error);
    }
    // `log.append` starts its write in a microtask. Queue the apply behind it, so that applying overlaps the fsync.
    if (this.backlog > 0 && this.#unpersisted.length > 0) void Promise.resolve().then(this.#finishTurn);
    else this.#finishTurn();
  };

  readonly #finishTurn = (): void => {
    if (this.#stopped) return;
    try {
      this.#applyQueued();
      this.#olderEntries.supply();
      this.#takeAll();
    } catch (error) {
      this.#host.fatal(error);
    }
  };

  #takeAll(): void {
    while (this.raft.hasReady()) this.#take(this.raft.ready());
    // Messages leave before this member writes or applies entries, so that the others do so at the same time.
    this.peers.flush?.();
  }

  /**
   * Notes that a follower has forwarded a proposal or a read. For a while, the leader sends new commit indexes to that
   * follower immediately, instead of holding them back for the next append.
   */
  requestedBy(follower: MemberId): void {
    this.#commitNotices.requestedBy(follower);
  }

  #send(messages: readonly Message[]): void {
    const removal = this.#removal;
    const now = this.#commitNotices.filter(
      removal === undefined
        ? messages
        : messages.map((message) =>
            message.to === removal.memberId && (message.kind === "append" || message.kind === "heartbeat")
              ? { ...message, commit: Math.min(message.commit, removal.index - 1) }
              : message,
          ),
    );
    if (now.length > 0) this.peers.send(now);
  }

  #take(ready: Ready): void {
    if (ready.stateChanged) this.#host.stateChanged();
    const hasRemoval = this.#noteRemovals(ready.committed);
    if (ready.hardState !== undefined) this.#handedCommit = ready.hardState.commit;
    if (ready.sendNow.length > 0) this.#send(ready.sendNow);
    if (ready.persist !== undefined) {
      const pending = {
        batch: { entries: ready.entries, hardState: ready.hardState ?? this.#lazyHardState },
        persist: ready.persist,
        sendAfterPersist: ready.sendAfterPersist,
        givenAtMs: this.clock.monotonicMs(),
      };
      this.#lazyHardState = undefined;
      this.#unpersisted.push(pending);
      if (!this.#logIsFull) this.#append(pending);
    } else {
      this.#lazyHardState = ready.hardState ?? this.#lazyHardState;
      if (ready.sendAfterPersist.length > 0) this.#send(ready.sendAfterPersist);
    }
    if (hasRemoval) this.persistCommit(this.#removal!.index);
    if (ready.install !== undefined) this.#host.install(ready.install);
    if (ready.snapshotWanted) this.#host.snapshotWanted();
    if (ready.committed.length > 0) {
      this.#olderEntries.committed();
      this.#enqueue(ready.committed);
    }
    if (ready.reads.length > 0) this.#host.reads(ready.reads);
    if (ready.abandonedReads.length > 0) this.#host.readsAbandoned(ready.abandonedReads);
    if (ready.wanted.length > 0) this.#olderEntries.wanted(ready.wanted);
  }

  #noteRemovals(committed: readonly Entry[]): boolean {
    const before = this.#removal;
    for (const { kind, index, data } of committed) {
      if (kind !== "configuration" || index <= this.durableCommit) continue;
      const { type, memberId } = decodeConfigurationChange(data);
      if (type === "remove") this.#removal = { index, memberId };
    }
    return this.#removal !== before;
  }

  /** Syncs a commit index, so that the entries up to it are applied again after a power failure, even without a leader. */
  persistCommit(index: LogIndex): void {
    if (index <= this.durableCommit) return;
    const { term, vote } = this.raft.briefStatus();
    const batch = { entries: [], hardState: { term, vote, commit: Math.max(index, this.#handedCommit) } };
    const pending = { batch, persist: undefined, sendAfterPersist: [], givenAtMs: this.clock.monotonicMs() };
    this.#lazyHardState = undefined;
    this.#unpersisted.push(pending);
    if (!this.#logIsFull) this.#append(pending);
  }

  /** Appends a snapshot record to the Raft log, after all earlier batches. Resolves when the record is on disk. */
  appendSnapshot(snapshot: NonNullable<LogBatch["snapshot"]>): Promise<void> {
    this.#olderEntries.replaced();
    return new Promise((done) => {
      const givenAtMs = this.clock.monotonicMs();
      const batch = { entries: [], snapshot };
      const pending = { batch, persist: undefined, sendAfterPersist: [], done, givenAtMs };
      this.#unpersisted.push(pending);
      if (!this.#logIsFull) this.#append(pending);
    });
  }

  /**
   * Drops the committed entries that are not applied yet. Called before installing a snapshot that already includes
   * them.
   */
  dropQueue(): void {
    this.#queue = [];
    this.#queueHead = 0;
    this.backlogTime.stop(this.clock.monotonicMs());
  }

  #append(pending: PendingBatch): void {
    let bytes = 0;
    for (const { data } of pending.batch.entries) bytes += data.length;
    this.#olderEntries.logged(bytes);
    pending.appended = this.log.append(pending.batch);
    pending.appended.then(
      () => this.#persisted(pending),
      (error: unknown) => this.#appendFailed(error),
    );
  }

  #persisted(pending: PendingBatch): void {
    try {
      this.#confirmPersisted(pending);
    } catch (error) {
      return this.#host.fatal(error);
    }
    // Batches that shared a sync also share a turn, so that their acknowledgements leave in one write.
    const next = this.#unpersisted[0]?.appended;
    if (next === undefined || Bun.peek.status(next) !== "fulfilled") this.#turn();
  }

  #confirmPersisted(pending: PendingBatch): void {
    assert(this.#unpersisted.shift() === pending, "log batches became durable out of order");
    this.durableCommit = pending.batch.hardState?.commit ?? this.durableCommit;
    if (this.#removal !== undefined && this.#removal.index <= this.durableCommit) this.#removal = undefined;
    if (this.#logIsFull) {
      this.#logIsFull = false;
      this.#host.logFull(false);
      // Now write the batches that waited for disk space. After `stop` the log accepts no writes, so they are dropped.
      // That is safe, because they were never acknowledged.
      if (!this.#stopped) for (const waiting of this.#unpersisted) this.#append(waiting);
    }
    if (pending.sendAfterPersist.length > 0) this.#send(pending.sendAfterPersist);
    if (pending.persist !== undefined) this.raft.persisted(pending.persist);
    pending.done?.();
  }

  /**
   * After a LogFullError nothing was written, so the oldest batch is tried again. Any other error is fatal.
   */
  #appendFailed(error: unknown): void {
    if (!(error instanceof LogFullError)) return this.#host.fatal(error);
    if (this.#logIsFull) return;
    this.#logIsFull = true;
    this.#host.logFull(true);
    this.#retryFullLog();
  }

  #retryFullLog(): void {
    this.clock.after(fullDiskRetryMs, () => {
      const oldest = this.#unpersisted[0];
      if (oldest === undefined || this.#stopped) return;
      this.log.append(oldest.batch).then(
        () => this.#persisted(oldest),
        (error: unknown) => {
          if (error instanceof LogFullError) this.#retryFullLog();
          else this.#host.fatal(error);
        },
      );
    });
  }

  #enqueue(entries: readonly Entry[]): void {
    if (this.#queueHead === this.#queue.length) {
      this.#queue = entries as Entry[];
      this.#queueHead = 0;
      return;
    }
    this.#queue = this.#queue.slice(this.#queueHead).concat(entries);
    this.#queueHead = 0;
  }

  /** Applies entries for one slice, then lets other work run. */
  #applyQueued(): void {
    const startedAtMs = this.clock.monotonicMs();
    let appliedIndex = 0;
    let outcome: ReturnType<LoopHost["apply"]> = "done";
    let bytes = 0;
    let isSliceOver = false;
    while (this.#queueHead < this.#queue.length && !isSliceOver) {
      const entry = this.#queue[this.#queueHead]!;
      const isHeld = this.#removal !== undefined && entry.kind === "configuration";
      outcome = isHeld ? "hold" : this.#host.apply(entry);
      if (outcome !== "done") break;
      appliedIndex = entry.index;
      this.#queueHead++;
      bytes += entry.data.length;
      // The time per entry varies a thousandfold, so the clock is checked after every entry. A check costs only
      // 40 ns.
      isSliceOver = bytes >= applySliceBytes || this.clock.monotonicMs() - startedAtMs >= applySliceMs;
    }
    if (this.backlog > 0) this.backlogTime.start(startedAtMs);
    else if (this.backlogTime.isRunning) this.backlogTime.stop(this.clock.monotonicMs());
    if (appliedIndex > 0) {
      this.raft.appliedTo(appliedIndex);
      this.#host.applied(appliedIndex);
    }
    if (this.#queueHead < this.#queue.length && outcome !== "hold") this.wake();
  }
}
