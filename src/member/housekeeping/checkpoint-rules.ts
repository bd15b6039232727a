/**
 * Decides when to checkpoint the SQLite database, whether to pace that, and when to truncate the Raft log afterwards.
 * `checkpoints.ts` gathers the facts and acts.
 *
 * The log is the only durable copy of an entry until a checkpoint has synced its effects. So only a successful
 * checkpoint leads to a truncation, and only up to the index that it reports.
 */
import { assert } from "../../base/assert";
import type { LogIndex } from "../../base/ids";

/**
 * A checkpoint is made when this many bytes were logged. A sync of the Raft log waits while the disk writes a
 * checkpoint's pages. So larger checkpoints delay writes for longer, and smaller ones delay them more often.
 */
const checkpointLoggedBytes = 8 * 1024 ** 2;
/**
 * Replaces `checkpointLoggedBytes` once `smallCheckpointPauseMs` have passed, so that only a heavy load causes large
 * checkpoints. There is no pause while some clients flood the member with writes and others use it lightly.
 */
const smallCheckpointLoggedBytes = 1024 ** 2;
const smallCheckpointPauseMs = 500;
/** A checkpoint is also made when compaction or defragmentation has rewritten about this many bytes. */
const checkpointRewrittenBytes = 2 * 1024 ** 2;
/** Pacing protects the latency of client writes, so it stops this long after the last write. */
const quietMs = 1_500;
/** The load counts as heavy when this many logged bytes are not yet checkpointed. */
const pacedLoggedBytesMax = 4 * 1024 ** 2;
/** Pacing stays off for this long after a heavy load, so that it does not resume during a brief drop in the load. */
const heavyLoadMemoryMs = 2_000;
/** A job that cannot wait suspends pacing for this long. */
const hurryMs = 250;
/**
 * The Raft log is truncated each time it has grown by this many bytes. If it were truncated after every checkpoint, a
 * follower would need a snapshot after even a brief absence.
 */
const truncateBytes = 64 * 1024 ** 2;
/** While there are new entries, the log is truncated at least this often. */
const truncateIntervalMs = 60_000;
const tightDiskTruncateIntervalMs = 3_000;
/** The option `checkpointEntries` triggers a truncation only if the previous one was at least this long ago. */
const defaultTruncatePauseMs = 30_000;
/** A checkpoint that runs for longer is reported. */
const lateMs = 60_000;

export interface CheckpointFacts {
  readonly nowMs: number;
  /** Bytes written to the Raft log since startup. Used as an estimate of the bytes written to SQLite's WAL. */
  readonly loggedBytes: number;
  /**
   * The last entry that SQLite has committed. It never decreases, because only a later state can replace the database.
   */
  readonly flushedIndex: LogIndex;
  readonly isCommitRefused: boolean;
  /** Some clients flood the member with writes, while others use it lightly. */
  readonly isFlooded: boolean;
  readonly checkpointEntries: number;
  readonly truncatePauseMs: number | undefined;
  /** Whether disk space is low. This requires system calls, so the rules evaluate it last. */
  readonly isDiskTight: () => boolean;
}

type Phase =
  | { readonly kind: "idle"; readonly truncation: "none" | "next" }
  /** A truncation that becomes due during a checkpoint waits for the next one. */
  | {
      readonly kind: "checkpointing";
      readonly startedAtMs: number;
      readonly truncation: "none" | "next" | "this";
    }
  /** The log is being truncated up to `index`. */
  | {
      readonly kind: "truncating";
      readonly startedAtMs: number;
      readonly truncation: "this";
      readonly index: LogIndex;
    };

export interface CheckpointState {
  readonly phase: Phase;
  /** True if the last checkpoint found no disk space. */
  readonly wasRefused: boolean;
  /** Bytes written by compaction and defragmentation since the last checkpoint started. */
  readonly rewrittenBytes: number;
  /** The logged bytes at the start of the last successful checkpoint. */
  readonly coveredBytes: number;
  /** The last checkpoint and truncation attempts, successful or not. `loggedBytes` is the value when each started. */
  readonly checkpoint: { readonly loggedBytes: number; readonly endedAtMs: number };
  readonly truncation: {
    readonly loggedBytes: number;
    readonly endedAtMs: number;
    readonly coveredIndex: LogIndex;
  };
  readonly load: { readonly loggedBytes: number; readonly writeAtMs: number; readonly heavyAtMs: number };
  readonly hurriesUntilMs: number;
}

export type CheckpointEvent =
  /** SQLite has committed, or a second has passed. Only these events start a checkpoint. */
  | { readonly kind: "commit" | "tick" }
  | { readonly kind: "rewrite"; readonly bytes: number }
  | { readonly kind: "hurry" | "truncation-request" }
  /** The checkpoint has made all entries up to `coveredIndex` durable. The index starts at 0 with each database. */
  | { readonly kind: "success"; readonly coveredIndex: LogIndex }
  | { readonly kind: "disk-full" }
  /** The checkpoint and its truncation are over, whatever their outcome. */
  | { readonly kind: "end" };

export function initialState(nowMs: number): CheckpointState {
  return {
    phase: { kind: "idle", truncation: "none" },
    wasRefused: false,
    rewrittenBytes: 0,
    coveredBytes: 0,
    checkpoint: { loggedBytes: 0, endedAtMs: nowMs },
    truncation: { loggedBytes: 0, endedAtMs: nowMs, coveredIndex: 0 },
    load: { loggedBytes: 0, writeAtMs: -Infinity, heavyAtMs: -Infinity },
    hurriesUntilMs: -Infinity,
  };
}

type Rule = (state: CheckpointState, facts: CheckpointFacts) => boolean;

const hasLoggedEnough: Rule = ({ checkpoint }, { nowMs, loggedBytes, isFlooded }) => {
  const isSmall = isFlooded || nowMs - checkpoint.endedAtMs >= smallCheckpointPauseMs;
  return (
    loggedBytes - checkpoint.loggedBytes >= (isSmall ? smallCheckpointLoggedBytes : checkpointLoggedBytes)
  );
};

const hasRewrittenEnough: Rule = ({ rewrittenBytes }) => rewrittenBytes >= checkpointRewrittenBytes;

const hasLogGrown: Rule = ({ truncation }, { loggedBytes }) =>
  loggedBytes - truncation.loggedBytes >= truncateBytes;

const hasManyEntries: Rule = ({ truncation }, facts) =>
  facts.flushedIndex - truncation.coveredIndex >= facts.checkpointEntries &&
  facts.nowMs - truncation.endedAtMs >= (facts.truncatePauseMs ?? defaultTruncatePauseMs);

const hasIntervalPassed: Rule = ({ truncation }, { nowMs, flushedIndex, isCommitRefused, isDiskTight }) => {
  // If SQLite could not commit because the disk is full, a checkpoint helps: afterwards SQLite can overwrite its WAL
  // instead of growing it.
  const isWanted = flushedIndex > truncation.coveredIndex || isCommitRefused;
  return (
    isWanted &&
    nowMs - truncation.endedAtMs >= (isDiskTight() ? tightDiskTruncateIntervalMs : truncateIntervalMs)
  );
};

const isLoadHeavy: Rule = ({ coveredBytes }, { loggedBytes, isFlooded }) =>
  isFlooded || loggedBytes - coveredBytes >= pacedLoggedBytesMax;

/** Whether checkpoints may write at a limited rate now, so that the syncs of the Raft log need not wait for them. */
export const mayPace: Rule = ({ load, hurriesUntilMs }, { nowMs, isCommitRefused, isDiskTight }) => {
  const hasWrites = nowMs - load.writeAtMs < quietMs;
  const isBehind = nowMs - load.heavyAtMs < heavyLoadMemoryMs;
  return hasWrites && !isBehind && nowMs >= hurriesUntilMs && !isCommitRefused && !isDiskTight();
};

export function isLate({ phase }: CheckpointState, nowMs: number): boolean {
  return phase.kind !== "idle" && nowMs > phase.startedAtMs + lateMs;
}

/** Returns the state after an event. If its phase has changed, the caller must start the work of that phase. */
export function nextState(
  state: CheckpointState,
  event: CheckpointEvent,
  facts: CheckpointFacts,
): CheckpointState {
  switch (event.kind) {
    case "commit":
      return afterCommit(withLoad(state, facts), facts);
    case "tick":
      return afterTick(state, facts);
    case "rewrite":
      return { ...state, rewrittenBytes: state.rewrittenBytes + event.bytes };
    case "hurry":
      return { ...state, hurriesUntilMs: facts.nowMs + hurryMs };
    case "truncation-request":
      return withTruncationDue(state);
    case "success":
      return afterSuccess(state, event.coveredIndex, facts);
    case "disk-full":
      // Nothing is lost: the log keeps the entries, and the next checkpoint tries again.
      return { ...state, wasRefused: true };
    case "end":
      return afterEnd(state, facts);
  }
}

function withLoad(state: CheckpointState, facts: CheckpointFacts): CheckpointState {
  const { nowMs, loggedBytes } = facts;
  const writeAtMs = loggedBytes > state.load.loggedBytes ? nowMs : state.load.writeAtMs;
  const heavyAtMs = isLoadHeavy(state, facts) ? nowMs : state.load.heavyAtMs;
  return { ...state, load: { loggedBytes, writeAtMs, heavyAtMs } };
}

function afterCommit(state: CheckpointState, facts: CheckpointFacts): CheckpointState {
  const isDue = hasLoggedEnough(state, facts) || hasRewrittenEnough(state, facts);
  // When disk space is low, truncate at every checkpoint. Waiting for another `truncateBytes` could fill the disk.
  const truncates = hasLogGrown(state, facts) || (isDue && facts.isDiskTight());
  const next = truncates ? withTruncationDue(state) : state;
  return isDue ? started(next, facts) : next;
}

function afterTick(state: CheckpointState, facts: CheckpointFacts): CheckpointState {
  const isDue =
    state.phase.truncation !== "none" || hasManyEntries(state, facts) || hasIntervalPassed(state, facts);
  return isDue ? started(withTruncationDue(state), facts) : state;
}

function withTruncationDue(state: CheckpointState): CheckpointState {
  const { phase } = state;
  return phase.truncation === "none" ? { ...state, phase: { ...phase, truncation: "next" } } : state;
}

/** Starts a checkpoint, unless one is running. */
function started(state: CheckpointState, { nowMs, loggedBytes }: CheckpointFacts): CheckpointState {
  if (state.phase.kind !== "idle") return state;
  const truncates = state.phase.truncation === "next";
  return {
    ...state,
    phase: { kind: "checkpointing", startedAtMs: nowMs, truncation: truncates ? "this" : "none" },
    rewrittenBytes: 0,
    checkpoint: { ...state.checkpoint, loggedBytes },
    truncation: truncates ? { ...state.truncation, loggedBytes } : state.truncation,
  };
}

function afterSuccess(
  state: CheckpointState,
  index: LogIndex,
  { flushedIndex }: CheckpointFacts,
): CheckpointState {
  const { phase } = state;
  assert(phase.kind === "checkpointing", "a checkpoint succeeded, but none is running");
  // Truncating the log beyond `flushedIndex` would lose the entries in between at the next restart.
  assert(
    index <= flushedIndex,
    () =>
      `a checkpoint claims to cover entry ${index}, but the database has only committed entry ${flushedIndex}`,
  );
  const next = { ...state, wasRefused: false, coveredBytes: state.checkpoint.loggedBytes };
  if (phase.truncation !== "this") return next;
  return {
    ...next,
    phase: { kind: "truncating", startedAtMs: phase.startedAtMs, truncation: "this", index },
    truncation: { ...state.truncation, coveredIndex: index },
  };
}

function afterEnd(state: CheckpointState, { nowMs }: CheckpointFacts): CheckpointState {
  const { phase } = state;
  assert(phase.kind !== "idle", "a checkpoint ended, but none is running");
  return {
    ...state,
    phase: { kind: "idle", truncation: phase.truncation === "next" ? "next" : "none" },
    checkpoint: { ...state.checkpoint, endedAtMs: nowMs },
    // A failed attempt counts too, so that a full disk is not tried again at every tick.
    truncation: phase.truncation === "this" ? { ...state.truncation, endedAtMs: nowMs } : state.truncation,
  };
}
