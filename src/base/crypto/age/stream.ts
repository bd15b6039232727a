/**
 * Encrypts and decrypts age files of any size. After the header come a random salt and the payload, in authenticated
 * chunks. A chunk's nonce holds its number and whether it is the last, so reordering and truncation are detected.
 */
import { randomBytes } from "node:crypto";
import { AgeError } from "./age-error";
import { encodeHeader, fileKeyBytes, headerLength, openHeader } from "./header";
import type { Identity } from "./keys";
import { cipherOf, deriveKey, nonceBytes, tagBytes } from "./primitives";

type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
type Bytes = Uint8Array<ArrayBuffer>;

const chunkBytes = 64 * 1024;
const saltBytes = 16;
/**
 * Chunks are submitted to the runtime's thread pool in batches of this size. If they were submitted one at a time, each
 * would have to wait for a busy event loop. Larger batches delay the syncs of the Raft log, which use the same pool: at
 * 512 KiB, the p99 write latency during a backup is about 60 % higher.
 */
const batchBytes = 2 * chunkBytes;

/** Each call has a new random file key, so a repeated call never reuses a nonce. The source may reuse its buffers. */
export async function* encrypt(source: Pieces, recipients: readonly string[]): AsyncGenerator<Uint8Array> {
  const [fileKey, salt] = [randomBytes(fileKeyBytes), randomBytes(saltBytes)];
  const cipher = await cipherOf(deriveKey(fileKey, salt, "payload"));
  yield Buffer.concat([await encodeHeader(fileKey, recipients), salt]);
  for await (const chunks of mapChunks(source, chunkBytes, cipher.encrypt)) yield Buffer.concat(chunks);
}

/**
 * Yields only authenticated data. The file is complete only if the iteration ends without an error.
 * @throws {AgeError}
 */
export async function* decrypt(source: Pieces, identities: readonly Identity[]): AsyncGenerator<Uint8Array> {
  await using pieces = iterate(source);
  let start = Buffer.alloc(0);
  let length: number | undefined;
  while (length === undefined || start.length < length + saltBytes) {
    const next = await pieces.next();
    if (next.done === true) throw new AgeError("damaged", "is damaged: its age header is truncated");
    start = Buffer.concat([start, next.value]);
    length ??= headerLength(start);
  }
  const fileKey = await openHeader(start.subarray(0, length), identities);
  const cipher = await cipherOf(deriveKey(fileKey, start.subarray(length, length + saltBytes), "payload"));
  const payload = iterate([start.subarray(length + saltBytes)], pieces);
  let isFirst = true;
  for await (const chunks of mapChunks(payload, chunkBytes + tagBytes, cipher.decrypt)) {
    // Only an empty file may end with an empty chunk.
    if (!chunks.every((chunk) => chunk !== undefined) || (chunks[0]!.length === 0 && !isFirst))
      throw new AgeError("damaged", "is damaged: its encrypted content was truncated or modified");
    isFirst = false;
    yield Buffer.concat(chunks);
  }
}

export async function encryptBytes(plaintext: Uint8Array, recipients: readonly string[]): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(encrypt([plaintext], recipients)));
}

/** @throws {AgeError} */
export async function decryptBytes(file: Uint8Array, identities: readonly Identity[]): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(decrypt([file], identities)));
}

/** The pieces of all sources, one after another. */
export async function* iterate(...sources: readonly Pieces[]): AsyncGenerator<Uint8Array> {
  for (const source of sources) yield* source;
}

/** Splits the source into chunks and yields their results in batches. One batch is computed while the next is read. */
async function* mapChunks<Result>(
  source: Pieces,
  size: number,
  transform: (nonce: Bytes, chunk: Bytes) => Promise<Result>,
): AsyncGenerator<Result[]> {
  let count = 0;
  let rest = Buffer.alloc(0);
  let running: Promise<Result[]> | undefined;
  for await (const piece of source) {
    for (let at = 0; at < piece.length; at += batchBytes) {
      rest = Buffer.concat([rest, piece.subarray(at, at + batchBytes)]);
      if (rest.length <= size) continue;
      const finished = await running;
      const batch: Promise<Result>[] = [];
      // A full chunk is held back until more data shows that it is not the last.
      for (; rest.length > size; rest = rest.subarray(size))
        batch.push(transform(nonceOf(count++, false), rest.subarray(0, size)));
      running = Promise.all(batch);
      if (finished !== undefined) yield finished;
    }
  }
  if (running !== undefined) yield await running;
  yield [await transform(nonceOf(count, true), rest)];
}

function nonceOf(count: number, isLast: boolean): Bytes {
  const nonce = Buffer.alloc(nonceBytes);
  nonce.writeUIntBE(count, nonceBytes - 7, 6);
  nonce[nonceBytes - 1] = Number(isLast);
  return nonce;
}
