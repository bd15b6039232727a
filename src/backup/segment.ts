/**
 * A segment is a file of the log archive. It holds consecutive committed entries. The file is gzipped, and gzip's CRC
 * detects damage. The content begins with the line `keelson-log <format> <path>`. Each entry follows as: term (8
 * bytes), data length (4 bytes), data. A hash of the store and the digest may be in gzip's comment field.
 * An encrypted segment is that file inside an age file.
 */
import { promisify } from "node:util";
import { gunzip, gzip } from "node:zlib";
import type { Entry } from "../consensus/types";
import type { LogIndex, Revision } from "../base/ids";
import { BackupError } from "../destination/backup-error";
import { backupFormat, refuseNewerFormat } from "./manifest";
import type { StateHash } from "./state-hash";

/**
 * A segment's metadata. All of it is encoded in the file's path, so listing files shows what can be restored.
 */
export interface Segment {
  readonly series: string;
  readonly firstIndex: LogIndex;
  /**
   * Index of the last entry, or `firstIndex - 1` if there is none. Empty segments serve to record a later `untilMs`.
   */
  readonly lastIndex: LogIndex;
  /** The store's revision once the last entry is applied. 0 if the leader did not know the revision. */
  readonly revision: Revision;
  /** Every write that was acknowledged up to this time is in this segment or an earlier one. */
  readonly untilMs: number;
  /** Present if the file is encrypted. With these fields the leader can check the file without decrypting it. */
  readonly encrypted?: {
    /** CRC-32 of the encrypted file. It also keeps two leaders from writing different bytes to one path. */
    readonly checksum: string;
    /** See `fingerprintOf` in `own-segments.ts`. */
    readonly fingerprint: string;
  };
}

/** The leader's state after a segment's last entry. Recorded from `digestLevel` on. */
export interface EndState {
  readonly digest: string;
  readonly databaseBytes: number;
}

export type ArchivedEntry = Pick<Entry, "index" | "term" | "data">;

export const segmentBytesMax = 1024 ** 3;
const headBytes = 12;
/** The size of a gzip header without optional fields, the offset of its flags, and the flag for a comment (RFC 1952). */
const gzipHeader = { bytes: 10, flagsAt: 3, hasComment: 0x10 } as const;

export function folderOf(series: string): string {
  return `log-${series}`;
}

export function pathOf(segment: Segment): string {
  const { encrypted } = segment;
  const path = plainPathOf(segment);
  return encrypted ? path.replace(/\.gz$/, `-f${encrypted.fingerprint}-c${encrypted.checksum}.gz.age`) : path;
}

function plainPathOf({ series, firstIndex, lastIndex, revision, untilMs }: Segment): string {
  return `${folderOf(series)}/${String(firstIndex).padStart(16, "0")}-${lastIndex}-r${revision}-t${untilMs}.gz`;
}

export function parseSegmentName(series: string, name: string): Segment | undefined {
  const found =
    /^(\d{16})-(\d{1,16})-r(\d{1,16})-t(\d{1,15})(?:\.gz|-f([0-9a-f]{8})-c([0-9a-f]{8})\.gz\.age)$/.exec(
      name,
    );
  if (found === null) return undefined;
  const [firstIndex = 0, lastIndex = 0, revision = 0, untilMs = 0] = found.slice(1).map(Number);
  const encrypted = found[5] !== undefined && { encrypted: { fingerprint: found[5], checksum: found[6]! } };
  return { series, firstIndex, lastIndex, revision, untilMs, ...encrypted };
}

export function checksumOf(content: Uint8Array | string): string {
  return Bun.hash.crc32(content).toString(16).padStart(8, "0");
}

export function checkEncryptedSegment(segment: Segment, file: Uint8Array): void {
  if (checksumOf(file) !== segment.encrypted?.checksum) throw damageOf(segment);
}

function damageOf(segment: Segment): BackupError {
  return new BackupError("damaged", {
    problem: `${pathOf(segment)} is truncated or corrupt`,
    advice: "restore to a point before it, or to a later backup",
  });
}

export function encodeEntries(entries: readonly ArchivedEntry[]): Buffer {
  const bytes = Buffer.alloc(entries.reduce((sum, { data }) => sum + headBytes + data.length, 0));
  let at = 0;
  for (const { term, data } of entries) {
    at = bytes.writeUInt32LE(data.length, bytes.writeBigUInt64LE(BigInt(term), at));
    bytes.set(data, at);
    at += data.length;
  }
  return bytes;
}

/** Builds a segment file from the results of {@link encodeEntries}. Compression runs in another thread. */
export async function encodeSegment(
  segment: Segment,
  parts: readonly Buffer[],
  hash?: StateHash,
  end?: EndState,
): Promise<Buffer> {
  const line = Buffer.from(`keelson-log ${backupFormat} ${plainPathOf(segment)}\n`);
  const file = await promisify(gzip)(Buffer.concat([line, ...parts]), { level: 1, chunkSize: 256 * 1024 });
  const fields = hash === undefined ? [] : [`hashkv ${hash.revision} ${hash.compactRevision} ${hash.hash}`];
  if (end !== undefined) {
    fields.push(`digest ${end.digest} ${end.databaseBytes}`);
    // gzip's own CRC does not cover the comment.
    fields.push(`crc ${checksumOf(fields.join(" "))}`);
  }
  if (fields.length === 0) return file;
  file[gzipHeader.flagsAt] = gzipHeader.hasComment;
  const comment = Buffer.from(`${fields.join(" ")}\0`);
  return Buffer.concat([file.subarray(0, gzipHeader.bytes), comment, file.subarray(gzipHeader.bytes)]);
}

function commentOf(file: Uint8Array): string {
  if (file[gzipHeader.flagsAt] !== gzipHeader.hasComment) return "";
  return Buffer.from(file.subarray(gzipHeader.bytes, file.indexOf(0, gzipHeader.bytes))).toString("latin1");
}

/** Undefined if none is recorded, or if the comment is damaged. {@link decodeSegment} reports the latter. */
export function stateOfSegment(file: Uint8Array): EndState | undefined {
  const [, covered = "", digest = "", bytes, checksum] =
    /^(.*digest (\w+) (\d+).*) crc (\w+)$/.exec(commentOf(file)) ?? [];
  return checksum === checksumOf(covered) ? { digest, databaseBytes: Number(bytes) } : undefined;
}

export function hashOfSegment(file: Buffer): StateHash | undefined {
  const found = /^hashkv (\d+) (-?\d+) (\d+)/.exec(commentOf(file));
  if (found === null) return undefined;
  const [revision = 0, compactRevision = 0, hash = 0] = found.slice(1).map(Number);
  return { revision, compactRevision, hash };
}

export async function decodeSegment(segment: Segment, file: Uint8Array): Promise<ArchivedEntry[]> {
  const path = pathOf(segment);
  const damage = damageOf(segment);
  const bytes = await promisify(gunzip)(file, { maxOutputLength: segmentBytesMax }).catch(() => {
    throw damage;
  });
  const [line = "", format, ownPath] =
    /^keelson-log (\d+) (.*)\n/.exec(bytes.toString("latin1", 0, 256)) ?? [];
  refuseNewerFormat(path, Number(format ?? 0));
  if (ownPath !== plainPathOf(segment)) throw damage;
  if (/digest|crc/.test(commentOf(file)) && stateOfSegment(file) === undefined) throw damage;
  const entries: ArchivedEntry[] = [];
  let at = line.length;
  for (let index = segment.firstIndex; index <= segment.lastIndex; index++) {
    if (at + headBytes > bytes.length) throw damage;
    const end = at + headBytes + bytes.readUInt32LE(at + 8);
    entries.push({
      index,
      term: Number(bytes.readBigUInt64LE(at)),
      data: bytes.subarray(at + headBytes, end),
    });
    at = end;
  }
  if (at !== bytes.length) throw damage;
  return entries;
}
