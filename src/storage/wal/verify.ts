/** Checks that a segment of the open log is still on disk as it was written. */
import type { Disk, DiskFile } from "../../base/ports";
import { LogDamagedError } from "./errors";
import { frameHeaderBytes, frameIsIntact, readFrameHeader, viewOf } from "./format";
import type { Segment } from "./segment";

const stepBytes = 128 * 1024;

/**
 * Verifies the frames in the first `bytes` bytes, and yields after each read. The file is opened by its name, because
 * the log's own descriptor outlives a deleted or replaced file. @throws {LogDamagedError}
 */
export function* verifySegment(disk: Disk, segment: Segment, bytes: number): Generator<void, void> {
  const { path, position, slotAt, allocated } = segment;
  let file: DiskFile;
  try {
    file = disk.open(path, "read");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    throw new LogDamagedError(path, 0, "the file is missing");
  }
  try {
    if (file.size() < allocated) throw new LogDamagedError(path, file.size(), "the file is truncated");
    let [from, window]: [number, Uint8Array] = [0, new Uint8Array(0)];
    const read = (offset: number, length: number): Uint8Array => {
      if (offset + length > from + window.length)
        [from, window] = [offset, file.read(offset, Math.max(length, stepBytes))];
      return window.subarray(offset - from, offset - from + length);
    };
    for (let offset = 0; offset < bytes;) {
      const before = window;
      const start = read(offset, frameHeaderBytes);
      const header = readFrameHeader(start, viewOf(start), 0);
      const frameBytes = frameHeaderBytes + (header?.bodyLength ?? 0);
      if (header?.position !== position + offset || !frameIsIntact(read(offset, frameBytes), header))
        throw new LogDamagedError(path, offset, "the data has changed since it was synced to disk");
      offset += frameBytes;
      // The slot is optional.
      if (offset === slotAt) offset += frameHeaderBytes;
      if (window !== before) yield;
    }
  } finally {
    file.close();
  }
}
