/**
 * Encrypts whole files, such as snapshots, in chunks that can be read in any order. Readers also accept unencrypted
 * files, and writers produce those while there is no active key.
 *
 *     "KEELSEAL" │ version (1) │ fingerprint of the data key (8) │ random file id (12) │ chunk │ … │ last chunk
 *
 * Encryption authenticates the header, the chunk's number, and whether the chunk is the last one. So reordered or
 * replaced chunks and truncation are detected.
 */
import { concatBytes } from "../../base/bytes";
import { cipherOverheadBytes, namedPositionOf, Place } from "../../base/crypto/cipher";
import { type DataKey, type DataKeys, fingerprintBytes } from "../../base/crypto/data-keys";
import type { Disk, DiskFile } from "../../base/ports";
import { BadSnapshot } from "../bad-snapshot";

const magic = Buffer.from("KEELSEAL\x01");
export const headerBytes = magic.length + fingerprintBytes + 12;
const chunkBytes = 64 * 1024;
const storedChunkBytes = chunkBytes + cipherOverheadBytes;
/** The number of decrypted spans to cache. A b-tree reader repeatedly reads the chunks that hold the upper pages. */
const recentSpansMax = 8;

function positionOfChunk(header: Uint8Array, number: number, isLast: boolean): Uint8Array {
  return namedPositionOf(Place.file, header, number, Number(isLast));
}

/**
 * Encodes the content of a file piece by piece, encrypting it if a data key is active. Create the file before the
 * encoder, which captures the active key. Otherwise re-encryption could miss a file that is about to be written with
 * that key.
 */
export class FileEncoder {
  readonly #key: DataKey | undefined;
  readonly #header: Uint8Array;
  readonly #chunk: Uint8Array;
  #filledBytes = 0;
  #chunks = 0;

  constructor({ active, nonces }: DataKeys) {
    this.#key = active;
    this.#header = Buffer.concat(
      active === undefined ? [] : [magic, Uint8Array.fromHex(active.fingerprint), nonces.next()],
    );
    this.#chunk = new Uint8Array(active === undefined ? 0 : chunkBytes);
  }

  /** Returns the bytes to append for the next piece. They may be `piece` itself. */
  encode(piece: Uint8Array): Uint8Array {
    if (this.#key === undefined) return piece;
    const stored: Uint8Array[] = [];
    for (let at = 0; at < piece.length;) {
      if (this.#filledBytes === chunkBytes) stored.push(...this.#sealChunk(this.#key, false));
      const part = piece.subarray(at, (at += chunkBytes - this.#filledBytes));
      this.#chunk.set(part, this.#filledBytes);
      this.#filledBytes += part.length;
    }
    return Buffer.concat(stored);
  }

  /** Returns the last bytes to append. */
  end(): Uint8Array {
    return Buffer.concat(this.#key === undefined ? [] : this.#sealChunk(this.#key, true));
  }

  #sealChunk(key: DataKey, isLast: boolean): Uint8Array[] {
    const position = positionOfChunk(this.#header, this.#chunks++, isLast);
    const sealed = key.encrypt(0, this.#chunk.subarray(0, this.#filledBytes), position);
    this.#filledBytes = 0;
    return this.#chunks === 1 ? [this.#header, sealed] : [sealed];
  }
}

/** The bytes to store for a file with this content. */
export async function* encodePieces(
  pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  keys: DataKeys,
): AsyncGenerator<Uint8Array> {
  const encoder = new FileEncoder(keys);
  for await (const piece of pieces) yield encoder.encode(piece);
  yield encoder.end();
}

/** The fingerprint of the key with which a file is encrypted. Undefined if it is not encrypted. */
export function keyOfPath(disk: Pick<Disk, "open">, path: string): string | undefined {
  const file = disk.open(path, "read");
  try {
    return keyOfHeader(file.read(0, headerBytes));
  } finally {
    file.close();
  }
}

function keyOfHeader(header: Uint8Array): string | undefined {
  if (magic.compare(header.subarray(0, magic.length)) !== 0) return undefined;
  return header.subarray(magic.length, magic.length + fingerprintBytes).toHex();
}

/**
 * Maps a range of a file's content to the stored bytes that hold it, and decrypts those bytes. It does no I/O itself.
 */
export class FileDecoder {
  /** The size of the content. */
  readonly bytes: number;
  readonly #header: Uint8Array;
  readonly #key: DataKey | undefined;
  readonly #chunks: number;

  /**
   * `header` is the start of the file, up to `headerBytes`.
   * @throws {EncryptionKeyError}
   */
  constructor(
    readonly path: string,
    header: Uint8Array,
    storedBytes: number,
    keys: DataKeys,
  ) {
    const fingerprint = keyOfHeader(header);
    this.#header = header;
    this.#chunks = Math.ceil((storedBytes - headerBytes) / storedChunkBytes);
    this.bytes =
      fingerprint === undefined
        ? storedBytes
        : storedBytes - headerBytes - this.#chunks * cipherOverheadBytes;
    // Only an empty file has a last chunk without content.
    if (
      fingerprint !== undefined &&
      (this.#chunks < 1 || this.bytes < (this.#chunks - 1) * chunkBytes + Number(this.#chunks > 1))
    )
      throw this.#damaged();
    this.#key = fingerprint === undefined ? undefined : keys.withFingerprint(fingerprint, path);
  }

  get isEncrypted(): boolean {
    return this.#key !== undefined;
  }

  /** The stored bytes that hold up to `length` bytes of content from `offset` on, and where their content begins. */
  spanOf(offset: number, length: number): StoredSpan {
    const end = Math.max(offset, Math.min(offset + length, this.bytes));
    if (!this.isEncrypted) return { offset, length: end - offset, contentOffset: offset };
    const first = Math.min(Math.floor(offset / chunkBytes), this.#chunks - 1);
    const count = Math.max(1, Math.min(Math.ceil(end / chunkBytes), this.#chunks) - first);
    const contentBytes = Math.min(count * chunkBytes, this.bytes - first * chunkBytes);
    return {
      offset: headerBytes + first * storedChunkBytes,
      length: contentBytes + count * cipherOverheadBytes,
      contentOffset: first * chunkBytes,
    };
  }

  /** The content of a span. @throws {BadSnapshot} if it was altered or truncated. */
  decode({ length, contentOffset }: StoredSpan, stored: Uint8Array): Buffer {
    if (this.#key === undefined) return Buffer.from(stored.buffer, stored.byteOffset, stored.length);
    const chunks: Uint8Array[] = [];
    for (let at = 0, number = contentOffset / chunkBytes; at < length; at += storedChunkBytes, number++) {
      const position = positionOfChunk(this.#header, number, number === this.#chunks - 1);
      const chunk = this.#key.decrypt(stored.subarray(at, at + storedChunkBytes), position);
      if (chunk === undefined) throw this.#damaged();
      chunks.push(chunk);
    }
    const content = concatBytes(chunks);
    return Buffer.from(content.buffer, content.byteOffset, content.length);
  }

  #damaged(): BadSnapshot {
    return new BadSnapshot(
      `${this.path} is damaged: it cannot be decrypted, because it was modified or truncated`,
    );
  }
}

interface StoredSpan {
  readonly offset: number;
  readonly length: number;
  readonly contentOffset: number;
}

/** Reads the content of a file that may be encrypted. All reads are synchronous. */
export class StoredFile {
  readonly bytes: number;
  readonly #file: DiskFile;
  readonly #decoder: FileDecoder;
  /** The content of the last spans, newest first. */
  #recent: readonly { readonly offset: number; readonly content: Buffer }[] = [];

  /**
   * @throws {BadSnapshot} if the file is encrypted, and altered or truncated. Reads throw that too.
   * @throws {EncryptionKeyError}
   */
  constructor(
    disk: Pick<Disk, "open">,
    readonly path: string,
    keys: DataKeys,
  ) {
    const file = (this.#file = disk.open(path, "read"));
    try {
      this.#decoder = new FileDecoder(path, file.read(0, headerBytes), file.size(), keys);
      this.bytes = this.#decoder.bytes;
      // Decrypt the last chunk now, to detect a truncated file.
      if (this.#decoder.isEncrypted) this.read(this.bytes, 0);
    } catch (error) {
      file.close();
      throw error;
    }
  }

  /** Reads up to `length` bytes, fewer only at the end. They stay valid, but may be shared with other reads. */
  read(offset: number, length: number): Buffer {
    let span = this.#recent.find(
      (one) => offset >= one.offset && offset + length <= one.offset + one.content.length,
    );
    if (span === undefined) {
      const stored = this.#decoder.spanOf(offset, length);
      const content = this.#decoder.decode(stored, this.#file.read(stored.offset, stored.length));
      if (!this.#decoder.isEncrypted) return content;
      span = { offset: stored.contentOffset, content };
      if (length < chunkBytes) this.#recent = [span, ...this.#recent.slice(0, recentSpansMax - 1)];
    }
    return span.content.subarray(offset - span.offset, offset - span.offset + length);
  }

  [Symbol.dispose](): void {
    this.#file.close();
  }
}
