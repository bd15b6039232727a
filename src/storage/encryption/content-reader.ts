/** Reads the content of a file that may be encrypted (`sealed-file.ts`), without blocking the event loop. */
import { type FileHandle, open } from "node:fs/promises";
import type { DataKeys } from "../../base/crypto/data-keys";
import { FileDecoder, headerBytes } from "./sealed-file";

async function readAt(file: FileHandle, offset: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, offset);
  return buffer.subarray(0, bytesRead);
}

export class ContentReader {
  private constructor(
    private readonly file: FileHandle,
    private readonly decoder: FileDecoder,
  ) {}

  /** Rejects with an `EncryptionKeyError`, or with `BadSnapshot` if the file is truncated. */
  static async open(path: string, keys: DataKeys): Promise<ContentReader> {
    const file = await open(path, "r");
    try {
      const [header, { size }] = await Promise.all([readAt(file, 0, headerBytes), file.stat()]);
      return new ContentReader(file, new FileDecoder(path, header, size, keys));
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  get bytes(): number {
    return this.decoder.bytes;
  }

  /** Reads up to `length` bytes, fewer only at the end. Rejects with `BadSnapshot` if they were altered. */
  async read(offset: number, length: number): Promise<Buffer> {
    const span = this.decoder.spanOf(offset, length);
    const content = this.decoder.decode(span, await readAt(this.file, span.offset, span.length));
    return content.subarray(offset - span.contentOffset, offset - span.contentOffset + length);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.file.close();
  }
}
