/**
 * Reads the log after a restart. Each frame records how far the log was synced when the frame was written. Invalid data
 * in the synced part is damage, and the log is refused. Invalid data after that part is a torn write, and is dropped.
 */
import type { HardState } from "../../consensus/types";
import type { LogIndex, Term } from "../../base/ids";
import type { Disk, DiskFile } from "../../base/ports";
import { blockTable } from "./block";
import { EntryIndex } from "./entry-index";
import { LogDamagedError, LogVersionError } from "./errors";
import {
  entryOf,
  formatVersion,
  frameAlignment,
  type FrameHeader,
  frameHeaderBytes,
  frameIsIntact,
  frameMagic,
  FrameType,
  hardStateOf,
  readFrameHeader,
  readRecord,
  readSegmentStart,
  RecordType,
  segmentStartBytes,
  snapshotOf,
  viewOf,
} from "./format";
import { type Segment, segmentName, segmentSequence } from "./segment";
import type { LogBatch, LogIdentity } from "./types";

/** A position between two frames of the newest segment, and the state of the log there. */
export interface Boundary {
  /** `position` is the byte offset in the whole log. `offset` is the byte offset in the segment's file. */
  readonly position: number;
  readonly offset: number;
  readonly chain: bigint;
  readonly hardState: HardState;
  readonly snapshot: LogBatch["snapshot"];
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  /** The frame that ends here; undefined at the start of a segment. */
  readonly frame: { readonly type: number; readonly offset: number; readonly bytes: number } | undefined;
}

export interface Scan {
  readonly identity: LogIdentity;
  readonly index: EntryIndex;
  readonly hardState: HardState;
  readonly snapshot: LogBatch["snapshot"];
  /**
   * These two come from the last intact frame. `chain` is its chained hash. `openings` is how many times the log had
   * been opened when the frame was written.
   */
  readonly chain: bigint;
  readonly openings: number;
  /** The end of the last intact frame, as a byte offset in the whole log. */
  readonly end: number;
  /**
   * `certain` is the last frame boundary known to be synced. `uncertain` lists the end of each later intact frame.
   * Those later frames may exist only in the page cache.
   */
  readonly certain: Boundary;
  readonly uncertain: readonly Boundary[];
  /** The chained hash of the newest segment's first frame. The second frame stores this hash as its `previousChain`. */
  readonly startChain: bigint;
  /** The uncompressed size of each compressed block, by its byte offset in the whole log. */
  readonly plainBytes: ReadonlyMap<number, number>;
  /** Bytes after the last intact frame, up to the last byte that is not zero. */
  readonly garbageBytes: number;
  /** Paths of old segments that an interrupted log compaction (`cut`) has left behind, oldest first. */
  readonly obsolete: readonly string[];
  /** The file preallocated for the next segment, if there is one. It has no valid first frame. */
  readonly spare: { readonly path: string; readonly garbageBytes: number } | undefined;
}

const windowBytes = 1024 ** 2;
const zeros = new Uint8Array(windowBytes);

/**
 * The minimum size of a read. A partial frame at the end of the window has to be read again, so the window should not
 * be much larger than a frame.
 */
const frameWindowBytes = 128 * 1024;

/** Reads a file through one buffer, so that one disk read serves many frames and no memory is allocated for each. */
class WindowReader {
  #buffer = new Uint8Array(0);
  #window = new Uint8Array(0);
  #view = viewOf(this.#window);
  #from = 0;
  readonly size: number;

  constructor(
    readonly file: DiskFile,
    readonly path: string,
  ) {
    this.size = file.size();
  }

  /** Up to `length` bytes at `offset`. They are only valid until the next read. */
  bytes(offset: number, length: number): Uint8Array {
    const wanted = Math.min(length, this.size - offset);
    if (offset < this.#from || offset + wanted > this.#from + this.#window.length) {
      const readBytes = Math.max(Math.min(frameWindowBytes, this.size), wanted + frameHeaderBytes);
      if (this.#buffer.length < readBytes) this.#buffer = new Uint8Array(2 * readBytes);
      this.#window = this.file.read(offset, readBytes, this.#buffer) as Uint8Array<ArrayBuffer>;
      this.#view = viewOf(this.#window);
      this.#from = offset;
    }
    return this.#window.subarray(offset - this.#from, offset - this.#from + wanted);
  }

  header(offset: number): FrameHeader | undefined {
    if (offset + frameHeaderBytes > this.size) return undefined;
    this.bytes(offset, frameHeaderBytes);
    const header = readFrameHeader(this.#window, this.#view, offset - this.#from);
    if (header !== undefined && header.version > formatVersion) {
      throw new LogVersionError(
        `the log file ${this.path} has format version ${header.version} at byte ${offset}, but this ` +
          `release supports versions up to ${formatVersion}: start the version that wrote it, or a newer one`,
      );
    }
    return header;
  }

  /** The body of the frame at `offset`, or undefined when the frame is damaged. */
  body(offset: number, header: FrameHeader): Uint8Array | undefined {
    const frame = this.bytes(offset, frameHeaderBytes + header.bodyLength);
    return frameIsIntact(frame, header) ? frame.subarray(frameHeaderBytes) : undefined;
  }
}

/** What was found after the last valid frame. */
interface Leftovers {
  /** The highest `synced` position in any intact frame header after the last valid frame. */
  readonly synced: number;
  /** The distance in bytes from the end of the last valid frame to the end of the file's non-zero data. */
  readonly bytes: number;
}

function searchLeftovers(reader: WindowReader, from: number, segmentPosition: number): Leftovers {
  let synced = 0;
  let end = from;
  let skipTo = from;
  // A buffer for each window would leave a whole segment of garbage at every start.
  const buffer = new Uint8Array(windowBytes);
  for (let at = from; at < reader.size; at += windowBytes) {
    const window = reader.file.read(at, windowBytes, buffer);
    // Most of the searched bytes are preallocated zeros, which are skipped quickly.
    if (Buffer.compare(window, zeros.subarray(0, window.length)) === 0) continue;
    for (let i = 0; i < window.length; i++) {
      if (window[i] === 0) continue;
      end = at + i + 1;
      const offset = at + i;
      if (window[i] !== (frameMagic & 0xff) || offset % frameAlignment !== 0 || offset < skipTo) continue;
      const header = reader.header(offset);
      if (header === undefined || header.position !== segmentPosition + offset) continue;
      synced = Math.max(synced, header.synced);
      // Client data in a frame may look like a header, so the search continues after the frame.
      skipTo = offset + frameHeaderBytes + header.bodyLength;
    }
  }
  return { synced, bytes: end - from };
}

/**
 * Thrown when the scan finds an entry whose index is below the log's first index. That happens if a crash interrupted
 * the removal of old segments. `scanLog` then retries without the oldest segment.
 */
class NotFirstSignal extends Error {
  override readonly name = "NotFirstSignal";
}

class Scanner {
  #index: EntryIndex | undefined;
  #identity: LogIdentity | undefined;
  #hardState: HardState = { term: 0, vote: 0n, commit: 0 };
  #snapshot: LogBatch["snapshot"];
  #chain = 0n;
  #startChain = 0n;
  #openings = 0;
  #end = 0;
  #synced = 0;
  #slotSynced = 0;
  #allocatedBytes = 0;
  readonly #plainBytes = new Map<number, number>();
  /** The last boundary that is known to be synced, and all boundaries after it. */
  #tail: Boundary[] = [];

  /** The file's first frame, if it is intact and begins a segment. */
  #start(reader: WindowReader): { header: FrameHeader; body: Uint8Array } | undefined {
    const header = reader.header(0);
    if (header === undefined || header.type !== FrameType.start) return undefined;
    const body = reader.body(0, header);
    return body === undefined || body.length < segmentStartBytes ? undefined : { header, body: body.slice() };
  }

  scan(directory: string, disk: Disk, sequences: readonly number[]): Scan {
    const opened: DiskFile[] = [];
    try {
      const files = sequences.map((sequence, i) => {
        const path = `${directory}/${segmentName(sequence)}`;
        if (sequence !== sequences[0]! + i) {
          const missing = `${directory}/${segmentName(sequences[0]! + i)}`;
          throw new LogDamagedError(missing, 0, "the file is missing, but later segments exist");
        }
        const file = disk.open(path, "open");
        opened.push(file);
        const reader = new WindowReader(file, path);
        return { sequence, reader, start: this.#start(reader) };
      });
      const spare = files.at(-1)!.start === undefined && files.length > 1 ? files.pop()!.reader : undefined;
      for (const [i, { sequence, reader, start }] of files.entries()) {
        if (start === undefined) {
          throw new LogDamagedError(reader.path, 0, "its first frame is damaged");
        }
        this.#begin(reader, sequence, start.header, start.body);
        // Reads this segment only up to the log offset where the next one begins. The file may have more frames, which
        // an earlier recovery has copied into the next segment.
        this.#walk(reader, files[i + 1]?.start?.header.position ?? Number.POSITIVE_INFINITY);
      }
      const last = files.at(-1)!.reader;
      const scan = this.#finish(last, spare);
      spare?.file.close();
      return scan;
    } catch (error) {
      for (const file of opened) file.close();
      throw error;
    }
  }

  #begin(reader: WindowReader, sequence: number, header: FrameHeader, body: Uint8Array): void {
    const start = readSegmentStart(body);
    const previous = this.#index?.segments.at(-1);
    if (start.sequence !== sequence) {
      throw new LogDamagedError(
        reader.path,
        0,
        `it contains segment ${start.sequence}, but its name indicates segment ${sequence}`,
      );
    }
    if (previous !== undefined && (header.position !== this.#end || header.previousChain !== this.#chain)) {
      throw new LogDamagedError(
        previous.path,
        previous.used,
        `the data has changed since it was synced to disk (before ${reader.path} was created)`,
      );
    }
    this.#allocatedBytes = start.allocatedBytes;
    if (this.#identity === undefined) {
      this.#identity = start.identity;
      this.#index = new EntryIndex({ index: start.baseIndex, term: start.baseTerm });
    }
    const used = frameHeaderBytes + header.bodyLength;
    const segment: Segment = {
      sequence,
      path: reader.path,
      file: reader.file,
      position: header.position,
      baseIndex: start.baseIndex,
      baseTerm: start.baseTerm,
      lowestIndex: Number.POSITIVE_INFINITY,
      slotAt: used,
      used,
      allocated: reader.size,
      firstIndex: 0,
      offsets: [],
    };
    this.#index!.segments.push(segment);
    this.#readState(body);
    this.#tail = [this.#boundary(header.position, 0, header.previousChain, start.baseIndex, start.baseTerm)];
    this.#accept(header, used);
    this.#startChain = header.chain;
    // A segment's second frame, the "slot", records how far the log is synced. The slot is rewritten in place, so it is
    // not part of the hash chain.
    const slot = reader.header(used);
    if (
      slot?.type === FrameType.slot &&
      slot.position === header.position + used &&
      slot.previousChain === header.chain
    ) {
      this.#slotSynced = slot.synced;
    }
    segment.used += frameHeaderBytes;
    this.#end += frameHeaderBytes;
    this.#advance({ type: FrameType.start, offset: 0, bytes: used });
  }

  #boundary(
    position: number,
    offset: number,
    chain: bigint,
    lastIndex: LogIndex,
    lastTerm: Term,
    frame?: Boundary["frame"],
  ): Boundary {
    return {
      position,
      offset,
      chain,
      hardState: this.#hardState,
      snapshot: this.#snapshot,
      lastIndex,
      lastTerm,
      frame,
    };
  }

  /**
   * Appends the boundary after `frame` to `#tail`. Then trims `#tail`, so that it starts at the last synced boundary.
   */
  #advance(frame: NonNullable<Boundary["frame"]>): void {
    const { lastIndex, lastTerm, segments } = this.#index!;
    this.#tail.push(
      this.#boundary(this.#end, segments.at(-1)!.used, this.#chain, lastIndex, lastTerm, frame),
    );
    this.#vouch(this.#synced);
  }

  #vouch(synced: number): void {
    while (this.#tail.length > 1 && this.#tail[1]!.position <= synced) this.#tail.shift();
  }

  #accept(header: FrameHeader, frameBytes: number): void {
    this.#chain = header.chain;
    this.#openings = header.openings;
    this.#end = header.position + frameBytes;
    this.#synced = Math.max(this.#synced, header.synced);
  }

  /**
   * Reads the hard state and the snapshot reference from a segment's first frame. Every segment starts with a copy of
   * both, so that older segments can be deleted.
   */
  #readState(body: Uint8Array): void {
    const view = viewOf(body);
    for (let at = segmentStartBytes; ;) {
      const record = readRecord(body, view, at);
      if (record === undefined) break;
      if (record.type === RecordType.hardState) this.#hardState = hardStateOf(record);
      if (record.type === RecordType.snapshot) this.#snapshot = snapshotOf(record);
      at += record.length;
    }
  }

  /** Replays a segment's frames up to position `limit`, or until one is invalid or breaks the hash chain. */
  #walk(reader: WindowReader, limit: number): void {
    const segment = this.#index!.segments.at(-1)!;
    while (this.#end < limit) {
      const header = reader.header(segment.used);
      if (
        header === undefined ||
        header.position !== this.#end ||
        header.previousChain !== this.#chain ||
        (header.type !== FrameType.batch && header.type !== FrameType.marker)
      ) {
        return;
      }
      const body = reader.body(segment.used, header);
      if (body === undefined) return;
      this.#replay(segment, body);
      const frame = { type: header.type, offset: segment.used, bytes: frameHeaderBytes + body.length };
      segment.used += frame.bytes;
      this.#accept(header, frame.bytes);
      this.#advance(frame);
    }
  }

  #replay(segment: Segment, body: Uint8Array): void {
    const view = viewOf(body);
    const index = this.#index!;
    const bodyAt = segment.used + frameHeaderBytes;
    for (let at = 0; at + frameAlignment <= body.length;) {
      const record = readRecord(body, view, at);
      if (record === undefined) {
        throw new LogDamagedError(segment.path, bodyAt + at, "a record does not match its checksum");
      }
      if (entryOf(record) !== undefined) {
        if (record.index <= index.start.index) throw new NotFirstSignal();
        index.put(segment, record.index, record.term, bodyAt + at);
      } else if (record.type === RecordType.block) {
        const table = blockTable(record.payload);
        if (table === undefined) throw new LogDamagedError(segment.path, bodyAt + at, "a block is malformed");
        if (record.index <= index.start.index) throw new NotFirstSignal();
        for (let i = 0; i < table.count; i++) index.put(segment, record.index + i, record.term, bodyAt + at);
        if (table.isCompressed) this.#plainBytes.set(segment.position + bodyAt + at, table.plainBytes);
      } else if (record.type === RecordType.hardState) {
        this.#hardState = hardStateOf(record);
      } else if (record.type === RecordType.snapshot) {
        this.#snapshot = snapshotOf(record);
        if (!index.keepsEntries(record.index, record.term)) index.reset(segment, record.index, record.term);
      } else {
        throw new LogDamagedError(segment.path, bodyAt + at, `a record has unknown type ${record.type}`);
      }
      at += record.length;
    }
  }

  /** Decides whether the bytes after the last valid frame are a torn write (never synced) or damage to synced data. */
  #finish(last: WindowReader, spare: WindowReader | undefined): Scan {
    const index = this.#index!;
    const segment = index.segments.at(-1)!;
    const leftovers = searchLeftovers(last, segment.used, segment.position);
    const inSpare = spare === undefined ? undefined : searchLeftovers(spare, 0, this.#end);
    const covered = Math.max(this.#synced, this.#slotSynced, leftovers.synced, inSpare?.synced ?? 0);
    if (covered > this.#end) {
      throw new LogDamagedError(
        segment.path,
        segment.used,
        `the following ${covered - this.#end} bytes have changed since they were synced to disk`,
      );
    }
    if (last.size < this.#allocatedBytes) {
      throw new LogDamagedError(
        last.path,
        last.size,
        `the file is truncated; its original size was ${this.#allocatedBytes} bytes`,
      );
    }
    this.#vouch(covered);
    const certain = this.#tail[0]!;
    return {
      identity: this.#identity!,
      index,
      hardState: this.#hardState,
      snapshot: this.#snapshot,
      chain: this.#chain,
      startChain: this.#startChain,
      openings: this.#openings,
      end: this.#end,
      certain,
      uncertain: this.#tail.slice(1),
      plainBytes: this.#plainBytes,
      garbageBytes: leftovers.bytes,
      obsolete: [],
      spare: spare && { path: spare.path, garbageBytes: inSpare?.bytes ?? 0 },
    };
  }
}

/**
 * Reads all segments of a log; changes nothing. The segments' files stay open.
 * @throws LogDamagedError, LogVersionError
 */
export function scanLog(directory: string, disk: Disk): Scan {
  const sequences = disk
    .list(directory)
    .flatMap((name) => segmentSequence(name) ?? [])
    .sort((a, b) => a - b);
  if (sequences.length === 0) throw new Error(`no Raft log found in ${directory}`);
  for (let first = 0; ; first++) {
    try {
      const scan = new Scanner().scan(directory, disk, sequences.slice(first));
      return {
        ...scan,
        obsolete: sequences.slice(0, first).map((sequence) => `${directory}/${segmentName(sequence)}`),
      };
    } catch (error) {
      if (!(error instanceof NotFirstSignal)) throw error;
      if (first === sequences.length - 1) {
        const file = `${directory}/${segmentName(sequences[first]!)}`;
        throw new LogDamagedError(file, 0, "the preceding segments are missing");
      }
    }
  }
}
