/** Batches that wait to be written to the log. */
import type { HardState } from "../../consensus/types";
import type { LogIndex, Term } from "../../base/ids";
import type { LogBatch } from "./types";

/**
 * Batches that are written as one frame and synced together. The fields say what changes in the log once the
 * frame is written.
 */
export interface PendingFrame {
  readonly done: PromiseWithResolvers<void>;
  /**
   * `offsets[i]` and `terms[i]` describe the entry with log index `firstIndex + i`. Offsets are in bytes from the
   * start of the frame.
   */
  firstIndex: LogIndex;
  readonly offsets: number[];
  readonly terms: Term[];
  /**
   * The lowest index of any entry in the frame. An entry counts even if a later batch in the frame overwrites it,
   * because recovery still replays it.
   */
  lowestIndex: LogIndex;
  /** Set if the frame records a snapshot that replaces the log: the snapshot's last index and term. */
  base: { readonly index: LogIndex; readonly term: Term } | undefined;
  hardState: HardState | undefined;
  snapshot: LogBatch["snapshot"];
  /** True when the entries or the snapshot replace existing entries. */
  replaces: boolean;
  /** Undoes the frame's changes to the log's in-memory state. Called if the sync fails. */
  undo: (() => void) | undefined;
}

export function newPendingFrame(): PendingFrame {
  const done = Promise.withResolvers<void>();
  return {
    done,
    firstIndex: 0,
    offsets: [],
    terms: [],
    lowestIndex: Number.POSITIVE_INFINITY,
    base: undefined,
    hardState: undefined,
    snapshot: undefined,
    replaces: false,
    undo: undefined,
  };
}
