/**
 * Compresses the payloads of log entries outside the event loop. Consecutive entries are compressed together, as a
 * "run". The log and the connections to the followers share one compressor, so each run is compressed only once.
 */
import { concatBytes } from "../bytes";
import type { Compress } from "./zstd";

/** What the compressor needs from a log entry. */
interface Payload {
  readonly term: number;
  readonly data: Uint8Array;
}

/** The payloads of consecutive entries of one term. */
export interface Run {
  readonly payloads: readonly Uint8Array[];
  /** The concatenated payloads, compressed. Undefined while `busy` is set, or if compression is not worthwhile. */
  compressed: Uint8Array | undefined;
  /** Set while the run is being compressed. Never rejects. */
  busy: Promise<void> | undefined;
}

/**
 * Shorter runs are not compressed, because that would cost three times the CPU time per byte and would add latency to a
 * single write.
 */
const runBytesMinDefault = 32 * 1024;
/** The size limit for a run of several entries. Reading one entry requires decompressing its whole run. */
const runBytesMax = 128 * 1024;
/** The compressed form is used only if its size is at most this fraction of the original size. */
const usefulShare = 0.9;
/**
 * If runs turn out to be incompressible, the compressor backs off exponentially. It skips at most this many runs
 * between two attempts.
 */
const skippedRunsMax = 31;

/** The end (exclusive) of the run that begins at `entries[start]`. */
export function runEnd(entries: readonly Payload[], start: number): number {
  const { term, data } = entries[start]!;
  // A large entry is a run of its own, which is compressed without a copy.
  if (data.length >= runBytesMax / 2) return start + 1;
  let bytes = data.length;
  let end = start + 1;
  for (; end < entries.length; end++) {
    const next = entries[end]!;
    bytes += next.data.length;
    if (next.term !== term || next.data.length >= runBytesMax / 2 || bytes > runBytesMax) break;
  }
  return end;
}

export function payloadBytes(entries: readonly Payload[]): number {
  let bytes = 0;
  for (const { data } of entries) bytes += data.length;
  return bytes;
}

export class EntryCompressor {
  /** If true, new entries are left uncompressed. Existing compression results are still reused. */
  isSuspended = false;
  readonly #compress: Compress;
  readonly #isEnabled: boolean;
  readonly #runBytesMin: number;
  /** Runs by their first payload. A run is kept for as long as that entry is in memory. */
  readonly #known = new WeakMap<Uint8Array, Run>();
  /** `#skip` is the number of runs still to skip. `#nextSkip` becomes `#skip` if the next attempt is not worthwhile. */
  #skip = 0;
  #nextSkip = 0;

  constructor(compress: Compress, isEnabled: boolean, runBytesMin = runBytesMinDefault) {
    this.#compress = compress;
    this.#isEnabled = isEnabled;
    this.#runBytesMin = runBytesMin;
  }

  /**
   * Divides all `entries` into runs, and starts to compress those that are new. Returns undefined if none of them will
   * be compressed.
   */
  runsOf(entries: readonly Payload[]): Run[] | undefined {
    if (payloadBytes(entries) < this.#runBytesMin || !this.#isEnabled) return undefined;
    const runs: Run[] = [];
    for (let start = 0; start < entries.length;) {
      const run = this.#find(entries, start) ?? this.#begin(entries.slice(start, runEnd(entries, start)));
      runs.push(run);
      start += run.payloads.length;
    }
    return runs.some((run) => (run.busy ?? run.compressed) !== undefined) ? runs : undefined;
  }

  /** Notes a run that was received in compressed form, so that it is not compressed again. */
  remember(payloads: readonly Uint8Array[], compressed: Uint8Array): void {
    this.#known.set(payloads[0]!, { payloads, compressed, busy: undefined });
  }

  #find(entries: readonly Payload[], start: number): Run | undefined {
    const { term, data } = entries[start]!;
    const run = this.#known.get(data);
    const matches = (payload: Uint8Array, i: number): boolean =>
      entries[start + i]?.data === payload && entries[start + i]!.term === term;
    return run?.payloads.every(matches) === true ? run : undefined;
  }

  #begin(entries: readonly Payload[]): Run {
    const run: Run = { payloads: entries.map(({ data }) => data), compressed: undefined, busy: undefined };
    const bytes = payloadBytes(entries);
    if (bytes < this.#runBytesMin || this.isSuspended) return run;
    this.#known.set(run.payloads[0]!, run);
    if (this.#skip > 0) {
      this.#skip--;
      return run;
    }
    const finish = (compressed: Uint8Array | undefined): void => {
      const isUseful = compressed !== undefined && compressed.length <= bytes * usefulShare;
      run.compressed = isUseful ? compressed : undefined;
      run.busy = undefined;
      this.#skip = isUseful ? 0 : this.#nextSkip;
      this.#nextSkip = isUseful ? 0 : Math.min(2 * this.#nextSkip + 1, skippedRunsMax);
    };
    // If compression fails, for example because memory is exhausted, the run stays uncompressed.
    run.busy = this.#compress(concatBytes(run.payloads)).then(finish, () => finish(undefined));
    return run;
  }
}
