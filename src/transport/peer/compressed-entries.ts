/**
 * The payloads of a compressed append, in runs:
 *
 *   count · 0 · each payload with its length
 *   count · 1 · the payloads' lengths · length · the concatenated payloads, compressed
 */
import type { Run } from "../../base/compression/entry-compressor";
import { decompress } from "../../base/compression/zstd";
import { type ByteReader, type ByteWriter, Malformed } from "./bytes";
import { compressedAppendBytesMax } from "./limits";

/** Called for each compressed run that is received. */
export type RunListener = (payloads: readonly Uint8Array[], compressed: Uint8Array) => void;

export function writeRuns(writer: ByteWriter, runs: readonly Run[]): void {
  writer.varint(runs.length);
  for (const { payloads, compressed } of runs) {
    writer.varint(payloads.length);
    writer.boolean(compressed !== undefined);
    if (compressed === undefined) {
      for (const payload of payloads) writer.block(payload);
    } else {
      for (const { length } of payloads) writer.varint(length);
      writer.block(compressed);
    }
  }
}

/** Returns the payloads of all runs. */
export function readRuns(reader: ByteReader, listener: RunListener | undefined): Uint8Array[] {
  const all: Uint8Array[] = [];
  let allowedBytes = compressedAppendBytesMax;
  for (let left = reader.count(3); left > 0; left--) {
    const count = reader.count(1);
    if (count === 0) throw new Malformed("a run of compressed entries is empty");
    if (!reader.boolean()) {
      for (let i = 0; i < count; i++) all.push(reader.block());
      continue;
    }
    const lengths = Array.from({ length: count }, () => reader.varint());
    const plainBytes = lengths.reduce((sum, length) => sum + length);
    if ((allowedBytes -= plainBytes) < 0) throw new Malformed("compressed entries are too large");
    const compressed = reader.block();
    const plain = decompress(compressed, plainBytes);
    if (plain === undefined) throw new Malformed("compressed entries are damaged");
    let at = 0;
    const payloads = lengths.map((length) => plain.subarray(at, (at += length)));
    listener?.(payloads, compressed);
    for (const payload of payloads) all.push(payload);
  }
  return all;
}
