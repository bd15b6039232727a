/** Batches that wait to be written to the log. */
import type { HardState } from "../../consensus/types";
import type { LogIndex, Term } from "../../ids";
import type { LogBatch } from "./types";

/**
 * Batches that are written as one frame and synced together. The fields say what changes in the log once the
 * frame is written.
 */
export interface PendingFrame {
  readonly done: PromiseWithResolvers<void>;
  /**
   * Index of the first entry in `offsets` and `terms`. The offsets are counted in bytes from the start of the
   * frame.
   */
  firstIndex: LogIndex;
  readonly offsets: number[];
  readonly terms: Term[];
  /**
   * The lowest entry index in the frame. It includes entries overwritten within the frame, which recovery replays too.
   */
  lowestIndex: LogIndex;
  /** The position of a snapshot that replaces everything before it, if there is one. */
  base: { readonly index: LogIndex; readonly term: Term } | undefined;
  hardState: HardState | undefined;
  snapshot: LogBatch["snapshot"];
  /** True when the entries or the snapshot replace existing entries. */
  replaces: boolean;
  /** Restores the state of the log as it was before the frame was written. */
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
