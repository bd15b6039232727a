/** Batches that wait to be written to the log, and their encoding as a frame. */
import type { DataKey } from "../../base/crypto/data-keys";
import { payloadBytes, type Run, runEnd } from "../../base/compression/entry-compressor";
import type { Entry, HardState } from "../../consensus/types";
import type { LogIndex, Term } from "../../base/ids";
import { sealOverheadBytes } from "../../base/crypto/seal";
import { blockPayloadBytes } from "./block";
import {
  type FrameBuilder,
  frameHeaderBytes,
  hardStateRecordBytes,
  recordHeaderBytes,
  snapshotRecordBytes,
} from "./format";
import type { LogBatch } from "./types";

export interface QueuedBatch {
  readonly batch: LogBatch;
  /** The runs into which the batch's entries are divided. Undefined if none of them is compressed. */
  readonly runs: readonly Run[] | undefined;
  readonly done: PromiseWithResolvers<void>;
}

/**
 * Returns a promise for a compression that the batch is still waiting for, or undefined if the batch can be written
 * now.
 */
export function compressionOf({ runs }: QueuedBatch): Promise<void> | undefined {
  return runs?.find(({ busy }) => busy !== undefined)?.busy;
}

/**
 * Batches that are written as one frame and synced together. The fields say what changes in the log once the
 * frame is written.
 */
export class PendingFrame {
  readonly batches: QueuedBatch[] = [];
  /** The frame's entries, without those that a later batch in the same frame overwrites. They are consecutive. */
  readonly entries: Entry[] = [];
  /**
   * The lowest index of any entry in the frame. An entry counts even if a later batch in the frame overwrites it,
   * because recovery still replays it.
   */
  lowestIndex: LogIndex = Number.POSITIVE_INFINITY;
  /** Set if the frame records a snapshot that replaces the log: the snapshot's last index and term. */
  base: { readonly index: LogIndex; readonly term: Term } | undefined;
  hardState: HardState | undefined;
  snapshot: LogBatch["snapshot"];
  /** The size of the frame if each entry is a record of its own. */
  plainBytes = frameHeaderBytes;
  /** True when the entries or the snapshot replace existing entries. */
  replaces = false;
  /** Undoes the frame's changes to the log's in-memory state. Called if the sync fails. */
  undo: (() => void) | undefined;

  /** The index of `entries[0]`. Infinity if there are no entries. */
  get firstIndex(): LogIndex {
    return this.entries[0]?.index ?? Number.POSITIVE_INFINITY;
  }

  /** How many batches at the start of the frame do not wait for compression. */
  get readyCount(): number {
    const waiting = this.batches.findIndex((queued) => compressionOf(queued) !== undefined);
    return waiting < 0 ? this.batches.length : waiting;
  }

  /** About the size of the frame on disk. */
  get storedBytes(): number {
    let bytes = this.plainBytes;
    for (const { runs = [] } of this.batches) {
      for (const { payloads, compressed } of runs) {
        if (compressed === undefined) continue;
        for (const { length } of payloads) bytes -= entryOverheadBytes + length;
        bytes += recordHeaderBytes + blockPayloadBytes(payloads.length, compressed.length);
      }
    }
    return bytes;
  }

  /** `resets` is true if the batch has a snapshot that replaces all entries. */
  add(queued: QueuedBatch, resets: boolean): void {
    const { entries, hardState, snapshot } = queued.batch;
    this.batches.push(queued);
    if (snapshot !== undefined) {
      this.snapshot = snapshot;
      this.plainBytes += snapshotRecordBytes(snapshot);
      if (resets) {
        this.base = { index: snapshot.index, term: snapshot.term };
        this.entries.length = 0;
      }
    }
    const first = entries[0]?.index;
    if (first !== undefined) {
      this.entries.length = Math.min(this.entries.length, Math.max(0, first - this.firstIndex));
      for (const entry of entries) this.entries.push(entry);
      this.lowestIndex = Math.min(this.lowestIndex, first);
      this.plainBytes += entries.length * entryOverheadBytes + payloadBytes(entries);
    }
    if (hardState !== undefined) {
      this.hardState = hardState;
      this.plainBytes += hardStateRecordBytes;
    }
  }

  /**
   * Writes the records of all batches into `builder`. Returns the offset in the frame of the record for each element of
   * `entries`. If `key` is given, uncompressed entries are grouped into as few blocks as possible, to save cipher
   * calls.
   */
  encode(builder: FrameBuilder, key: DataKey | undefined): number[] {
    const { firstIndex } = this;
    const offsets = this.entries.map(() => 0);
    // If an entry is overwritten within the frame, its replacement is written later, so the replacement's offset wins.
    const place = (index: LogIndex, offset: number): void => {
      if (index >= firstIndex && index - firstIndex < offsets.length) offsets[index - firstIndex] = offset;
    };
    const writeBlock = (entries: readonly Entry[], compressed?: Uint8Array): void => {
      const offset = builder.block({ entries, compressed, key });
      for (const { index } of entries) place(index, offset);
    };
    let collected: Entry[] = [];
    const writeCollected = (): void => {
      if (collected.length === 0) return;
      for (let at = 0; at < collected.length;) writeBlock(collected.slice(at, (at = runEnd(collected, at))));
      collected = [];
    };
    const writePlain = (entry: Entry): void => {
      if (key === undefined) return place(entry.index, builder.entry(entry));
      if (entry.index - 1 !== collected.at(-1)?.index) writeCollected();
      collected.push(entry);
    };
    for (const { batch, runs } of this.batches) {
      if (batch.snapshot !== undefined) {
        writeCollected();
        builder.snapshot(batch.snapshot);
      }
      if (runs === undefined) for (const entry of batch.entries) writePlain(entry);
      let at = 0;
      for (const { payloads, compressed } of runs ?? []) {
        const entries = batch.entries.slice(at, (at += payloads.length));
        if (compressed === undefined) {
          for (const entry of entries) writePlain(entry);
        } else {
          writeCollected();
          writeBlock(entries, compressed);
        }
      }
      // The hard state may be written before the entries in `collected`, because recovery accepts or rejects a frame as
      // a whole.
      if (batch.hardState !== undefined) builder.hardState(batch.hardState);
    }
    writeCollected();
    return offsets;
  }

  resolve(): void {
    for (const { done } of this.batches) done.resolve();
  }

  reject(error: Error): void {
    for (const { done } of this.batches) done.reject(error);
  }
}

const entryOverheadBytes = recordHeaderBytes + sealOverheadBytes;
