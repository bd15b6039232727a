/** Suspends Raft log compression while a bulk load saturates the event loop. See `README.md`. */
import type { EntryCompressor } from "../../base/compression/entry-compressor";
import type { Clock } from "../../base/ports";
import type { MemberOptions } from "../options";

interface CompressionBudgetParts {
  readonly options: Pick<MemberOptions, "bounds">;
  readonly clock: Pick<Clock, "monotonicMs" | "processorBusyMs">;
  readonly compressor: Pick<EntryCompressor, "isSuspended">;
  readonly lastIndex: () => number;
  /** Total bytes appended to the log, before compression. */
  readonly loggedBytes: () => number;
  readonly logSizeBytes: () => number;
  readonly hasSpareBytes: (bytes: number) => boolean;
}

/**
 * The entries of a bulk load are larger than this on average. With smaller ones, as in a Kubernetes control plane, most
 * time is spent per request, so compression saves many bytes for a small share of the time.
 */
const bulkEntryBytes = 16 * 1024;
/** Compression is suspended at this event loop utilization, which includes time spent waiting for a CPU. */
const saturatedShare = 0.8;
/** Compression resumes below this utilization, where the CPU is no longer the bottleneck. */
const idleShare = 0.6;
/** Above this log size, always compress, so that a lagging archive reaches the log retention limit later. */
const logBytesMax = 512 * 1024 ** 2;

export class CompressionBudget {
  #lastIndex = 0;
  #loggedBytes = 0;
  /** The time sample from the previous tick. Undefined outside of a bulk load. */
  #reading: { readonly atMs: number; readonly busyMs: number } | undefined;

  constructor(private readonly parts: CompressionBudgetParts) {}

  /** Call this ten times a second. */
  tick(): void {
    const { compressor, logSizeBytes, hasSpareBytes } = this.parts;
    const isBusy = this.#bulkLoadShare() >= (compressor.isSuspended ? idleShare : saturatedShare);
    compressor.isSuspended = isBusy && logSizeBytes() < logBytesMax && hasSpareBytes(logBytesMax);
  }

  /** Returns the event loop utilization since the last tick, or 0 if it is unknown or no bulk load is running. */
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
