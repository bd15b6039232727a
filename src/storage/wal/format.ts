/**
 * The file format of the Raft log's segments. A segment is a sequence of frames. Each frame holds records and is
 * written with a single write. `README.md` has diagrams. All numbers are little-endian.
 */
import { assert } from "../../base/assert";
import type { Entry, EntryKind, HardState } from "../../consensus/types";
import type { MemberId } from "../../base/ids";
import { payloadBytes } from "../../base/compression/entry-compressor";
import { plainKeyId, sealOverheadBytes, sealPlainInto } from "../../base/crypto/seal";
import { acceptsPlain, type Block, blockPayloadBytes, decodeBlock, encodeBlock } from "./block";
import type { LogBatch, LogIdentity, LogKeys } from "./types";

/**
 * The newest format version. Only frames that contain a block use it.
 */
export const formatVersion = 2;
const versionWithoutBlocks = 1;

export const FrameType = { start: 1, batch: 2, marker: 3, slot: 4 } as const;
export type FrameType = (typeof FrameType)[keyof typeof FrameType];

/** The header in front of each frame's body. */
export interface FrameHeader {
  readonly version: number;
  readonly type: number;
  readonly bodyLength: number;
  /** How many times the log had been opened when the frame was written. Creating it counts as the first time. */
  readonly openings: number;
  /** Position of the frame's first byte, counted over all segments since the log was created. */
  readonly position: number;
  /** When this frame was written, the log had been synced up to this byte position (exclusive). */
  readonly synced: number;
  readonly previousChain: bigint;
  readonly bodyChecksum: bigint;
  readonly chain: bigint;
}

/** "KLOG" */
export const frameMagic = 0x474f4c4b;
export const frameHeaderBytes = 64;
/** Frames begin at multiples of this, so that a search for them need not check every byte. */
export const frameAlignment = 8;
const chainedHeaderBytes = 48;
const checkedHeaderBytes = 56;

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

function setCounter(view: DataView, offset: number, value: number): void {
  view.setUint32(offset, value >>> 0, true);
  view.setUint32(offset + 4, Math.floor(value / 2 ** 32), true);
}

function getCounter(view: DataView, offset: number): number {
  return view.getUint32(offset + 4, true) * 2 ** 32 + view.getUint32(offset, true);
}

/**
 * The header fields that the writer of a frame must supply.
 * Frames form a hash chain: `chain` is the hash of a frame's header, and the next frame stores it as `previousChain`.
 * The header also contains the frame's byte position and the checksum of its body. So a frame that is stale, misplaced
 * or from another log breaks the chain.
 * `previousChain` is hashed as data. It cannot serve as the seed, because Bun's xxHash3 uses only 32 bits of a seed.
 */
export interface FrameFields extends Pick<FrameHeader, "openings" | "position" | "synced" | "previousChain"> {
  readonly type: FrameType;
}

/**
 * Fills in the header of a frame whose padded body is already in place. Returns the header's hash, which is the next
 * frame's `previousChain`.
 */
export function sealFrame(frame: Uint8Array, view: DataView, fields: FrameFields, version: number): bigint {
  assert(frame.length % frameAlignment === 0, "the frame length is not a multiple of the alignment");
  view.setUint32(0, frameMagic, true);
  view.setUint8(4, version);
  view.setUint8(5, fields.type);
  view.setUint16(6, 0, true);
  view.setUint32(8, frame.length - frameHeaderBytes, true);
  view.setUint32(12, fields.openings, true);
  setCounter(view, 16, fields.position);
  setCounter(view, 24, fields.synced);
  view.setBigUint64(32, fields.previousChain, true);
  view.setBigUint64(40, Bun.hash.xxHash3(frame.subarray(frameHeaderBytes)), true);
  const chain = Bun.hash.xxHash3(frame.subarray(0, chainedHeaderBytes));
  view.setBigUint64(48, chain, true);
  view.setUint32(56, Bun.hash.crc32(frame.subarray(0, checkedHeaderBytes)), true);
  view.setUint32(60, 0, true);
  return chain;
}

/** The frame header at `offset`, or undefined when there is none. */
export function readFrameHeader(bytes: Uint8Array, view: DataView, offset: number): FrameHeader | undefined {
  if (bytes.length - offset < frameHeaderBytes) return undefined;
  if (view.getUint32(offset, true) !== frameMagic) return undefined;
  const check = Bun.hash.crc32(bytes.subarray(offset, offset + checkedHeaderBytes));
  if (check !== view.getUint32(offset + 56, true)) return undefined;
  return {
    version: view.getUint8(offset + 4),
    type: view.getUint8(offset + 5),
    bodyLength: view.getUint32(offset + 8, true),
    openings: view.getUint32(offset + 12, true),
    position: getCounter(view, offset + 16),
    synced: getCounter(view, offset + 24),
    previousChain: view.getBigUint64(offset + 32, true),
    bodyChecksum: view.getBigUint64(offset + 40, true),
    chain: view.getBigUint64(offset + 48, true),
  };
}

/** Whether header and body of a frame match their checksums. */
export function frameIsIntact(frame: Uint8Array, header: FrameHeader): boolean {
  return (
    frame.length === frameHeaderBytes + header.bodyLength &&
    Bun.hash.xxHash3(frame.subarray(0, chainedHeaderBytes)) === header.chain &&
    Bun.hash.xxHash3(frame.subarray(frameHeaderBytes)) === header.bodyChecksum
  );
}

export const RecordType = { command: 1, configuration: 2, hardState: 3, snapshot: 4, block: 5 } as const;

/** Size of the header in front of each record's payload: checksum, length, type, term, index. */
export const recordHeaderBytes = 28;
export const hardStateRecordBytes = recordHeaderBytes + 8;

export function snapshotRecordBytes({ configuration, digest }: NonNullable<LogBatch["snapshot"]>): number {
  const { voters, learners } = configuration;
  return recordHeaderBytes + 12 + 8 * (voters.length + learners.length) + digest.length;
}

const recordTypeOfKind: Record<EntryKind, number> = {
  command: RecordType.command,
  configuration: RecordType.configuration,
};

/** One record in the body of a frame. `payload` is a view of the frame's bytes. */
interface LogRecord {
  readonly type: number;
  readonly term: number;
  readonly index: number;
  readonly payload: Uint8Array;
  /** Size of header and payload in bytes. */
  readonly length: number;
}

/** Builds frames, one at a time, in a reused buffer that grows as needed. */
export class FrameBuilder {
  #bytes: Uint8Array<ArrayBuffer>;
  #view: DataView;
  length = frameHeaderBytes;
  #version = versionWithoutBlocks;
  readonly #shrinkAboveBytes: number;

  constructor(initialBytes = 256 * 1024, shrinkAboveBytes = 8 * 1024 ** 2) {
    this.#bytes = new Uint8Array(initialBytes);
    this.#view = viewOf(this.#bytes);
    this.#shrinkAboveBytes = shrinkAboveBytes;
  }

  get isEmpty(): boolean {
    return this.length === frameHeaderBytes;
  }

  /** Starts the next frame. Replaces a very large buffer by a smaller one. */
  clear(): void {
    this.length = frameHeaderBytes;
    this.#version = versionWithoutBlocks;
    if (this.#bytes.length <= this.#shrinkAboveBytes) return;
    this.#bytes = new Uint8Array(this.#shrinkAboveBytes);
    this.#view = viewOf(this.#bytes);
  }

  #reserve(more: number): void {
    const needed = this.length + more + frameAlignment;
    if (needed <= this.#bytes.length) return;
    assert(needed < 2 ** 31, "a frame of the log exceeds 2 GiB");
    const grown = new Uint8Array(Math.max(needed, this.#bytes.length * 2));
    grown.set(this.#bytes.subarray(0, this.length));
    this.#bytes = grown;
    this.#view = viewOf(grown);
  }

  #finishRecord(start: number, type: number, term: number, index: number, end: number): void {
    const view = this.#view;
    view.setUint32(start + 4, end - start - recordHeaderBytes, true);
    view.setUint32(start + 8, type, true);
    setCounter(view, start + 12, term);
    setCounter(view, start + 20, index);
    view.setUint32(start, Bun.hash.crc32(this.#bytes.subarray(start + 4, end)), true);
    this.length = end;
  }

  /** Appends an entry; returns where its record begins in the frame. */
  entry(entry: Entry): number {
    const start = this.length;
    this.#reserve(recordHeaderBytes + entry.data.length + sealOverheadBytes);
    const end = sealPlainInto(this.#bytes, start + recordHeaderBytes, entry.data);
    this.#finishRecord(start, recordTypeOfKind[entry.kind], entry.term, entry.index, end);
    return start;
  }

  /** Appends consecutive entries of one term as a block; returns where its record begins in the frame. */
  block(block: Block): number {
    const { entries, compressed, key } = block;
    const { term, index } = entries[0]!;
    const start = this.length;
    this.#reserve(
      recordHeaderBytes +
        blockPayloadBytes(entries.length, compressed?.length ?? payloadBytes(entries), key !== undefined),
    );
    const end = encodeBlock(this.#bytes, this.#view, start + recordHeaderBytes, block);
    this.#finishRecord(start, RecordType.block, term, index, end);
    this.#version = formatVersion;
    return start;
  }

  hardState(state: HardState): void {
    const start = this.length;
    this.#reserve(hardStateRecordBytes);
    this.#view.setBigUint64(start + recordHeaderBytes, state.vote, true);
    this.#finishRecord(start, RecordType.hardState, state.term, state.commit, start + hardStateRecordBytes);
  }

  snapshot(snapshot: NonNullable<LogBatch["snapshot"]>): void {
    const { voters, learners } = snapshot.configuration;
    const start = this.length;
    this.#reserve(snapshotRecordBytes(snapshot));
    const view = this.#view;
    let at = start + recordHeaderBytes;
    view.setUint32(at, voters.length, true);
    view.setUint32(at + 4, learners.length, true);
    view.setUint32(at + 8, snapshot.digest.length, true);
    at += 12;
    for (const id of [...voters, ...learners]) {
      view.setBigUint64(at, id, true);
      at += 8;
    }
    this.#bytes.set(snapshot.digest, at);
    this.#finishRecord(
      start,
      RecordType.snapshot,
      snapshot.term,
      snapshot.index,
      at + snapshot.digest.length,
    );
  }

  /**
   * Writes the {@link SegmentStart} with which a segment's first frame begins. The caller then appends the hard state
   * and, if there is one, the snapshot record.
   */
  start(segment: SegmentStart): void {
    assert(this.isEmpty, "the segment header is not the first record in its frame");
    this.#reserve(segmentStartBytes);
    const view = this.#view;
    const at = this.length;
    view.setBigUint64(at, segment.identity.clusterId, true);
    view.setBigUint64(at + 8, segment.identity.memberId, true);
    setCounter(view, at + 16, segment.sequence);
    setCounter(view, at + 24, segment.baseIndex);
    setCounter(view, at + 32, segment.baseTerm);
    setCounter(view, at + 40, segment.allocatedBytes);
    this.length += segmentStartBytes;
  }

  /** Pads and completes the frame. The returned bytes are valid until the builder is used again. */
  finish(fields: FrameFields): { readonly frame: Uint8Array; readonly chain: bigint } {
    this.#reserve(frameAlignment);
    while (this.length % frameAlignment !== 0) this.#bytes[this.length++] = 0;
    const frame = this.#bytes.subarray(0, this.length);
    return { frame, chain: sealFrame(frame, this.#view, fields, this.#version) };
  }
}

/** The fixed part of a segment's first frame. */
interface SegmentStart {
  readonly identity: LogIdentity;
  readonly sequence: number;
  /** Index and term of the last entry before this segment. */
  readonly baseIndex: number;
  readonly baseTerm: number;
  /** The size to which the segment file was preallocated. If the file is now smaller, it is damaged. */
  readonly allocatedBytes: number;
}

export const segmentStartBytes = 48;

export function readSegmentStart(body: Uint8Array): SegmentStart {
  assert(body.length >= segmentStartBytes, "a segment's first frame is too short");
  const view = viewOf(body);
  return {
    identity: { clusterId: view.getBigUint64(0, true), memberId: view.getBigUint64(8, true) },
    sequence: getCounter(view, 16),
    baseIndex: getCounter(view, 24),
    baseTerm: getCounter(view, 32),
    allocatedBytes: getCounter(view, 40),
  };
}

/** The record at `offset`, or undefined when it is incomplete or does not match its checksum. */
export function readRecord(bytes: Uint8Array, view: DataView, offset: number): LogRecord | undefined {
  const leftBytes = bytes.length - offset;
  if (leftBytes < recordHeaderBytes) return undefined;
  const length = recordHeaderBytes + view.getUint32(offset + 4, true);
  if (length > leftBytes) return undefined;
  if (Bun.hash.crc32(bytes.subarray(offset + 4, offset + length)) !== view.getUint32(offset, true)) {
    return undefined;
  }
  return {
    type: view.getUint32(offset + 8, true),
    term: getCounter(view, offset + 12),
    index: getCounter(view, offset + 20),
    payload: bytes.subarray(offset + recordHeaderBytes, offset + length),
    length,
  };
}

/** Returns the size in bytes that a record's header states. Does not verify the record's checksum. */
export function recordLength(view: DataView, offset: number): number {
  return recordHeaderBytes + view.getUint32(offset + 4, true);
}

/**
 * The entry in a record, or undefined for other kinds of records. The entry's data are a view of the record's
 * bytes.
 */
export function entryOf(record: LogRecord): Entry | undefined {
  if (record.type !== RecordType.command && record.type !== RecordType.configuration) return undefined;
  return {
    term: record.term,
    index: record.index,
    kind: record.type === RecordType.command ? "command" : "configuration",
    data: record.payload.subarray(sealOverheadBytes),
  };
}

/** The entries in a record. Undefined for a malformed block, and for records that hold no entries. */
export function entriesOf(record: LogRecord, ring?: LogKeys): Entry[] | undefined {
  if (record.type === RecordType.block) return decodeBlock(record, ring);
  const entry = record.payload[0] === plainKeyId && acceptsPlain(ring) ? entryOf(record) : undefined;
  return entry && [entry];
}

export function hardStateOf(record: LogRecord): HardState {
  return { term: record.term, vote: viewOf(record.payload).getBigUint64(0, true), commit: record.index };
}

export function snapshotOf(record: LogRecord): NonNullable<LogBatch["snapshot"]> {
  const view = viewOf(record.payload);
  const voterCount = view.getUint32(0, true);
  const learnerCount = view.getUint32(4, true);
  const ids = (from: number, count: number): MemberId[] =>
    Array.from({ length: count }, (_, i) => view.getBigUint64(12 + 8 * (from + i), true));
  const digestAt = 12 + 8 * (voterCount + learnerCount);
  return {
    index: record.index,
    term: record.term,
    configuration: { voters: ids(0, voterCount), learners: ids(voterCount, learnerCount) },
    digest: record.payload.slice(digestAt, digestAt + view.getUint32(8, true)),
  };
}
