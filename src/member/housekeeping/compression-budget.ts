/** Suspends the log's compression while a bulk load needs the CPU time. See `README.md`. */
import type { EntryCompressor } from "../../base/compression/entry-compressor";
import type { Clock } from "../../base/ports";
import type { MemberOptions } from "../options";

interface CompressionBudgetParts {
  readonly options: Pick<MemberOptions, "bounds">;
  readonly clock: Pick<Clock, "monotonicMs" | "processorBusyMs">;
  readonly compressor: Pick<EntryCompressor, "isSuspended">;
  /** The last index of the log, and the bytes that were written to it, counted before compression. */
  readonly lastIndex: () => number;
  readonly loggedBytes: () => number;
  readonly logSizeBytes: () => number;
  readonly hasSpareBytes: (bytes: number) => boolean;
}

/**
 * The entries of a bulk load are larger than this on average. With smaller ones, as in a Kubernetes control plane, most
 * time is spent per request, so compression saves many bytes for a small share of the time.
 */
const bulkEntryBytes = 16 * 1024;
/** Compression stops when the event loop runs, or waits for a processor, for this share of the time. */
const saturatedShare = 0.8;
/** It resumes below this share. The member then waits for its clients, its disk or its links. */
const idleShare = 0.6;
/** A longer log is compressed, because the log that is kept for a lagging archive is limited in bytes. */
const logBytesMax = 512 * 1024 ** 2;

export class CompressionBudget {
  #lastIndex = 0;
  #loggedBytes = 0;
  /** The clocks at the last tick, if there was a bulk load. */
  #reading: { readonly atMs: number; readonly busyMs: number } | undefined;

  constructor(private readonly parts: CompressionBudgetParts) {}

  /** Call this ten times a second. */
  tick(): void {
    const { compressor, logSizeBytes, hasSpareBytes } = this.parts;
    const isBusy = this.#bulkLoadShare() >= (compressor.isSuspended ? idleShare : saturatedShare);
    compressor.isSuspended = isBusy && logSizeBytes() < logBytesMax && hasSpareBytes(logBytesMax);
  }

  /** How busy a bulk load has kept the event loop since the last tick. 0 if there was none, or if that is unknown. */
  #bulkLoadShare(): number {
    const { options, clock, lastIndex, loggedBytes } = this.parts;
    const entries = lastIndex() - this.#lastIndex;
    const bytes = loggedBytes() - this.#loggedBytes;
    this.#lastIndex += entries;
    this.#loggedBytes += bytes;
    const isBulkLoad = entries > 0 && bytes / entries > (options.bounds?.bulkEntryBytes ?? bulkEntryBytes);
    const busyMs = isBulkLoad ? clock.processorBusyMs?.() : undefined;
    const last = this.#reading;
    const now = (this.#reading = busyMs === undefined ? undefined : { atMs: clock.monotonicMs(), busyMs });
    return last && now ? (now.busyMs - last.busyMs) / Math.max(1, now.atMs - last.atMs) : 0;
  }
}
