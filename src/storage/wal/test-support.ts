/** Encodings for tests of the log. */
import { EntryCompressor } from "../../base/compression/entry-compressor";
import { setTestKeys, testKeys } from "../encryption/test-support";
import type { LogEncoding, LogKeys } from "./types";

/** Compresses runs from 32 bytes on. `pause` resolves when a compression may end. */
export function compressing(pause: () => Promise<void> = async () => {}): LogEncoding {
  const compress = (bytes: Uint8Array) => pause().then(() => Bun.zstdCompressSync(bytes, { level: 1 }));
  return { compressor: new EntryCompressor(compress, true, 32) };
}

/** A key ring that can read what any other of them has written. */
export function testLogKeys(isEncrypting = true): LogKeys {
  const keys = testKeys(1);
  setTestKeys(keys, [1], isEncrypting);
  return { keys, isStored: true, isLogCurrent: false };
}
