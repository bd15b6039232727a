/**
 * Writes a file's modified pages to the disk at a limited rate, ahead of its next sync. A sync submits all of them at
 * once, and the Raft log's next sync would wait behind them.
 *
 * This makes nothing durable, so it never replaces a sync. It needs Linux's `sync_file_range`.
 */
import { constants } from "node:os";
import { attempt } from "../base/attempt";
import { errorNumber, libc, openLibrary, systemError } from "./libc";

/** About a third of a small cloud disk's 3,000 IOPS and 125 MB/s. The rest is left for the Raft log. */
const operationsPerSecond = 1_000;
const bytesPerSecond = 50e6;
/** Cloud disks count a longer write as several operations. */
export const extentBytesMax = 256 * 1024;
/** One batch of writes uses this many milliseconds of the rate limit. */
const batchMs = 8;

/** Flags from linux/fs.h. */
const Flag = { write: 2, waitAfter: 4 } as const;
const { EINVAL, ENOSYS, EOPNOTSUPP, EPERM, ESPIPE } = constants.errno;
/** These errors mean that `sync_file_range` is unsupported or blocked, not that a write has failed. */
const unsupported: ReadonlySet<number> = new Set([EINVAL, ENOSYS, EOPNOTSUPP, EPERM, ESPIPE]);

/** Consecutive bytes of a file, which take one operation to write. */
export interface Extent {
  readonly offset: number;
  readonly bytes: number;
}

/** Splits a byte range into extents of at most `extentBytesMax`. */
export function extentsOfRange(offset: number, bytes: number): Extent[] {
  return Array.from({ length: Math.ceil(bytes / extentBytesMax) }, (_, at) => ({
    offset: offset + at * extentBytesMax,
    bytes: Math.min(extentBytesMax, bytes - at * extentBytesMax),
  }));
}

/** Joins pages into extents, in ascending order. Page numbers start at 1. */
export function extentsOfPages(pages: ReadonlySet<number>, pageBytes: number): Extent[] {
  const extents: { offset: number; bytes: number }[] = [];
  for (const page of Uint32Array.from(pages).sort()) {
    const offset = (page - 1) * pageBytes;
    const last = extents.at(-1);
    if (last !== undefined && last.offset + last.bytes === offset && last.bytes < extentBytesMax)
      last.bytes += pageBytes;
    else extents.push({ offset, bytes: pageBytes });
  }
  return extents;
}

/** How long it takes to write these extents at the limited rate. */
export function pacedMsOf(extents: readonly Extent[]): number {
  return extents.reduce(
    (sum, { bytes }) => sum + 1_000 * Math.max(1 / operationsPerSecond, bytes / bytesPerSecond),
    0,
  );
}

/** Returns an error number, or 0. */
type SyncFileRange = (descriptor: number, extent: Extent, flags: number) => number;

let loaded: SyncFileRange | undefined;

function systemSyncFileRange(descriptor: number, extent: Extent, flags: number): number {
  return (loaded ??= loadSyncFileRange())(descriptor, extent, flags);
}

function loadSyncFileRange(): SyncFileRange {
  const calls = { sync_file_range: { args: ["i32", "i64", "i64", "u32"], returns: "i32" } } as const;
  const [library, call] = [libc(), attempt(() => openLibrary(calls).sync_file_range)];
  if (library === undefined || call === undefined) return () => ENOSYS;
  return (descriptor, { offset, bytes }, flags) =>
    call(descriptor, offset, bytes, flags) === 0 ? 0 : errorNumber(library);
}

/** The extents of one file that are still to be written. Its methods block, so it must not run on the event loop. */
export class Writeback {
  #extents: readonly Extent[];
  #next = 0;

  /** The extents must be in ascending order. */
  constructor(
    private readonly file: { readonly descriptor: number; readonly path: string },
    extents: readonly Extent[],
    private readonly syncFileRange: SyncFileRange = systemSyncFileRange,
  ) {
    this.#extents = extents;
  }

  get isDone(): boolean {
    return this.#next >= this.#extents.length;
  }

  /**
   * Writes a few extents, waits for the disk, and returns how long to pause before the next call.
   * @throws if the disk reports an error. That counts as a failed sync: the kernel marks the pages as clean anyway.
   */
  writeBatch(): number {
    const startedAtMs = performance.now();
    const batch: Extent[] = [];
    while (!this.isDone && pacedMsOf(batch) < batchMs) batch.push(this.#extents[this.#next++]!);
    if (batch.length === 0) return 0;
    const [first, last] = [batch[0]!, batch.at(-1)!];
    const span = { offset: first.offset, bytes: last.offset + last.bytes - first.offset };
    if (!batch.every((extent) => this.#call(extent, Flag.write)) || !this.#call(span, Flag.waitAfter)) {
      this.#extents = [];
      return 0;
    }
    // Waiting for each batch keeps the queue short also on a disk that is slower than the rates above.
    return Math.max(0, pacedMsOf(batch) - (performance.now() - startedAtMs));
  }

  /** Returns false if the system does not support the call. */
  #call(extent: Extent, flags: number): boolean {
    const number = this.syncFileRange(this.file.descriptor, extent, flags);
    if (number === 0) return true;
    if (unsupported.has(number)) return false;
    throw systemError(number, "sync_file_range", this.file.path);
  }
}
