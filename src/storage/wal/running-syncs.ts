/** Tracks the frames that are written but not acknowledged yet, their syncs, and the file handles that those use. */
import type { DiskFile } from "../../base/ports";
import type { PendingFrame } from "./pending-frame";
import { type SyncOverlap, syncsMax } from "./sync-overlap";

interface WrittenFrame {
  readonly frame: PendingFrame;
  /** The handle through which the frame is synced. */
  readonly file: DiskFile;
  /** The log's end and chain after this frame. */
  readonly end: number;
  readonly chain: bigint;
}

interface FrameSync extends WrittenFrame {
  readonly startedAtMs: number;
  readonly isOverlapping: boolean;
  /** Undefined while the sync is running. */
  durationMs: number | undefined;
}

const isRunning = ({ durationMs }: FrameSync): boolean => durationMs === undefined;

export class RunningSyncs {
  readonly #overlap: SyncOverlap;
  readonly #nowMs: () => number;
  /** Oldest first. All frames are in the active segment. */
  readonly #syncs: FrameSync[] = [];
  /** Additional handles of the active segment. */
  readonly #handles: DiskFile[] = [];
  #onEnd: (() => void) | undefined;

  constructor(overlap: SyncOverlap, nowMs: () => number) {
    this.#overlap = overlap;
    this.#nowMs = nowMs;
  }

  /** The number of unacknowledged frames, including those whose sync has ended before an earlier one. */
  get count(): number {
    return this.#syncs.length;
  }

  get frames(): PendingFrame[] {
    return this.#syncs.map(({ frame }) => frame);
  }

  get isAnyRunning(): boolean {
    return this.#syncs.some(isRunning);
  }

  /** Whether a sync may start beside the running ones. `unsyncedBytes` includes its frame. */
  allowsAnother(unsyncedBytes: number): boolean {
    const oldestMs = this.#nowMs() - this.#syncs[0]!.startedAtMs;
    return this.count < syncsMax && this.#overlap.allows(oldestMs, unsyncedBytes);
  }

  /**
   * Returns a handle of `file` that no sync is using, or undefined if none can be opened. Linux reports a write error
   * once per handle, so if two syncs shared one, the sync whose data was lost could succeed. Call this before writing
   * the frame, because a handle may miss errors from before it was opened.
   */
  idleHandle(file: DiskFile): DiskFile | undefined {
    const idle = [file, ...this.#handles].find((handle) => this.#syncs.every((sync) => sync.file !== handle));
    if (idle !== undefined) return idle;
    const opened = file.reopen?.();
    if (opened !== undefined) this.#handles.push(opened);
    return opened;
  }

  /** Call this when the active segment is replaced or closed. No sync may be running. */
  closeHandles(): void {
    for (const handle of this.#handles.splice(0)) handle.close();
  }

  /** Records the duration of a write, which a running sync may have blocked. */
  written(durationMs: number): void {
    if (this.count > 0) this.#overlap.written(durationMs);
  }

  started({ frame, file, end, chain }: WrittenFrame): FrameSync {
    const isOverlapping = this.count > 0;
    const sync = {
      frame,
      file,
      end,
      chain,
      isOverlapping,
      startedAtMs: this.#nowMs(),
      durationMs: undefined,
    };
    this.#syncs.push(sync);
    return sync;
  }

  /** Records that a sync has succeeded or failed. */
  ended(sync: FrameSync): void {
    sync.durationMs = this.#nowMs() - sync.startedAtMs;
    this.#overlap.synced(sync.durationMs, sync.isOverlapping);
    this.#onEnd?.();
  }

  /** Resolves when the next sync ends. Only one caller may wait at a time. */
  nextEnd(): Promise<void> {
    return new Promise((resolve) => (this.#onEnd = resolve));
  }

  /** Removes and returns the syncs that precede the oldest running one, or all if none is running. */
  takeEnded(): FrameSync[] {
    const running = this.#syncs.findIndex(isRunning);
    return this.#syncs.splice(0, running < 0 ? this.count : running);
  }
}
