/**
 * The file of a saved key index: a list of blocks that is only appended to. `state/saved-index/` defines their content.
 *
 *     block   checksum (4 bytes) | stored length (4) | length (4) | seal(content, compressed if that makes it shorter)
 *
 * Each checksum covers the rest of its block and the previous block's checksum. So if the end of the file is
 * overwritten, any old blocks that remain after it are invalid.
 */
import { Place as Payload, positionOf } from "../base/crypto/cipher";
import type { DataKey } from "../base/crypto/data-keys";
import { openPlain, plainKeyId, sealPlain } from "../base/crypto/seal";
import { decompress } from "../base/compression/zstd";
import type { Disk, DiskFile } from "../base/ports";

/**
 * The seed of the checksum chain. Change it whenever the format changes, so that files in other formats fail validation
 * and are rebuilt.
 */
const firstChecksum = 0x4b49_0001;
const headerBytes = 12;
/** Shorter blocks are not worth the fixed cost of compression. */
const compressedBytesMin = 1024;
const windowBytes = 1024 ** 2;

/** Where a block begins. */
interface Place {
  readonly offset: number;
  readonly previousChecksum: number;
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

function positionOfBlock({ offset, previousChecksum }: Place, length: number): Uint8Array {
  return positionOf(Payload.index, offset, previousChecksum, length);
}

function encodeBlock(content: Uint8Array, place: Place, key: DataKey | undefined): Uint8Array {
  const packed = content.length < compressedBytesMin ? content : Bun.zstdCompressSync(content, { level: 1 });
  const stored = packed.length < content.length ? packed : content;
  const sealed = key?.encrypt(key.id, stored, positionOfBlock(place, content.length)) ?? sealPlain(stored);
  const block = new Uint8Array(headerBytes + sealed.length);
  const view = viewOf(block);
  block.set(sealed, headerBytes);
  view.setUint32(4, sealed.length, true);
  view.setUint32(8, content.length, true);
  view.setUint32(0, Bun.hash.crc32(block.subarray(4), place.previousChecksum), true);
  return block;
}

/** Returns undefined if the block is damaged. */
function decodeBlock(block: Uint8Array, place: Place, key: DataKey | undefined): Uint8Array | undefined {
  const view = viewOf(block);
  if (view.getUint32(0, true) !== Bun.hash.crc32(block.subarray(4), place.previousChecksum)) return undefined;
  if (block[headerBytes] !== (key?.id ?? plainKeyId))
    throw new Error("the data key has changed since it was written");
  const length = view.getUint32(8, true);
  const stored =
    key === undefined
      ? openPlain(block.subarray(headerBytes))
      : key.decrypt(block, positionOfBlock(place, length), headerBytes);
  return stored === undefined || stored.length === length ? stored : decompress(stored, length);
}

function placeAfter(block: Uint8Array, { offset }: Place): Place {
  return { offset: offset + block.length, previousChecksum: viewOf(block).getUint32(0, true) };
}

export class IndexFile {
  readonly #file: DiskFile;
  /** The place after the last block that was read or appended. */
  #end: Place = { offset: 0, previousChecksum: firstChecksum };
  #syncedBytes = 0;
  #sync: Promise<void> | undefined;

  constructor(
    disk: Disk,
    readonly path: string,
    mode: "create" | "open",
    /** The data key of all blocks. Undefined if they are not encrypted. */
    readonly key?: DataKey | undefined,
  ) {
    this.#file = disk.open(path, mode);
  }

  get bytes(): number {
    return this.#end.offset;
  }

  /** Yields the content of each block. @throws at a block that is damaged or incomplete. */
  *blocks(): Generator<Uint8Array, void> {
    const size = this.#file.size();
    let window: Uint8Array = new Uint8Array(0);
    const peek = (length: number): Uint8Array | undefined => {
      if (this.bytes + length > size) return undefined;
      if (window.length < length) window = this.#file.read(this.bytes, Math.max(windowBytes, length));
      return window.subarray(0, length);
    };
    while (this.bytes < size) {
      const header = peek(headerBytes);
      const block = header && peek(headerBytes + viewOf(header).getUint32(4, true));
      const content = block && decodeBlock(block, this.#end, this.key);
      if (block === undefined || content === undefined)
        throw new Error(`it is damaged at byte ${this.bytes}`);
      this.#end = placeAfter(block, this.#end);
      window = window.subarray(block.length);
      yield content;
    }
  }

  /** Removes all blocks that were not read, so that {@link append} can follow. */
  truncate(): void {
    this.#file.truncate(this.bytes);
  }

  append(content: Uint8Array): void {
    const block = encodeBlock(content, this.#end, this.key);
    this.#file.write(this.bytes, block);
    this.#end = placeAfter(block, this.#end);
  }

  get unsyncedBytes(): number {
    return this.bytes - this.#syncedBytes;
  }

  /** If a sync is already running, returns its promise instead of starting another. */
  sync(): Promise<void> {
    if (this.#sync !== undefined) return this.#sync;
    this.#syncedBytes = this.bytes;
    return (this.#sync = this.#file.sync().finally(() => (this.#sync = undefined)));
  }

  /**
   * Returns without waiting for a running sync. The file descriptor stays open until the sync ends, so that its number
   * cannot be reused in the meantime.
   */
  close(): void {
    const close = () => this.#file.close();
    if (this.#sync === undefined) close();
    else void Promise.allSettled([this.#sync.finally(close)]);
  }
}
