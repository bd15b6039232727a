/** Repairs the log's tail at startup, so that every recovered entry is durable. */
import { assert } from "../../base/assert";
import type { Disk, DiskFile } from "../../base/ports";
import { isFull } from "./errors";
import { FrameBuilder, frameHeaderBytes, FrameType, readFrameHeader, sealFrame, viewOf } from "./format";
import { type Boundary, type Scan, scanLog } from "./recovery";
import { segmentName, startReserveBytes } from "./segment";
import type { LogBatch } from "./types";

/** `clearFrom` writes zeros in chunks of this size. */
const rewriteChunkBytes = 1024 ** 2;
/** The temporary file name of a segment that is being built. Renaming the file makes the segment part of the log. */
export const unfinishedName = "unfinished";

/**
 * Truncates the log by overwriting everything after `boundary` with zeros. The overwritten bytes must contain nothing
 * but sync markers and incomplete frames.
 */
export async function clearFrom(
  boundary: Boundary,
  scan: Scan,
  disk: Disk,
  directory: string,
): Promise<Scan> {
  const segment = scan.index.segments.at(-1)!;
  const end = segment.used + scan.garbageBytes;
  const zeros = new Uint8Array(Math.min(end - boundary.offset, rewriteChunkBytes));
  for (let at = boundary.offset; at < end; at += zeros.length) {
    segment.file.write(at, zeros.subarray(0, Math.min(zeros.length, end - at)));
  }
  await segment.file.sync();
  disk.syncDirectory(directory);
  segment.used = boundary.offset;
  return { ...scan, end: boundary.position, chain: boundary.chain };
}

/**
 * Copies the possibly unsynced frames into a new segment, to make them durable. Syncing the old segment is not
 * enough: after a failed fsync, the kernel may treat unwritten pages as clean. Rewriting in place is unsafe: a power
 * cut could tear the only copy of an acknowledged write.
 *
 * Renaming the new file commits the copy. The old segment then ends where the new one begins.
 */
export async function moveUncertain(
  directory: string,
  disk: Disk,
  scan: Scan,
  segmentBytes: number,
): Promise<void> {
  const old = scan.index.segments.at(-1)!;
  const { certain, identity } = scan;
  const batches = scan.uncertain.flatMap(({ frame }) => (frame?.type === FrameType.batch ? [frame] : []));
  const bytes = batches.reduce((sum, frame) => sum + frame.bytes, segmentStartSpaceBytes(certain.snapshot));
  // Normally the new segment follows the old one. But if none of the old segment is known to be synced, the new segment
  // is a full copy. It then takes the old segment's sequence number and replaces its file.
  const sequence = certain.position === old.position ? old.sequence : old.sequence + 1;
  const unfinished = `${directory}/${unfinishedName}`;
  if (disk.list(directory).includes(unfinishedName)) disk.remove(unfinished);
  const file = disk.open(unfinished, "create");
  try {
    // Falls back to smaller sizes, so that a member on a nearly full disk can still start and serve reads and deletes.
    const allocatedBytes = allocateMost(file, [
      Math.max(segmentBytes, bytes),
      bytes + startReserveBytes(segmentBytes),
      bytes,
    ]);
    const fields = { openings: scan.openings + 1, synced: certain.position };
    const builder = new FrameBuilder(1024);
    const base = { baseIndex: certain.lastIndex, baseTerm: certain.lastTerm };
    builder.start({ identity, sequence, ...base, allocatedBytes });
    builder.hardState(certain.hardState);
    if (certain.snapshot !== undefined) builder.snapshot(certain.snapshot);
    const start = builder.finish({
      ...fields,
      type: FrameType.start,
      position: certain.position,
      previousChain: certain.chain,
    });
    file.write(0, start.frame);
    let at = start.frame.length + frameHeaderBytes;
    let previousChain = start.chain;
    for (const batch of batches) {
      const frame = old.file.read(batch.offset, batch.bytes).slice();
      const position = certain.position + at;
      const view = viewOf(frame);
      const header = readFrameHeader(frame, view, 0);
      assert(header !== undefined, "a frame changed while the end of the log was being repaired");
      const moved = { ...fields, type: FrameType.batch, position, previousChain };
      previousChain = sealFrame(frame, view, moved, header.version);
      file.write(at, frame);
      at += frame.length;
    }
    await file.sync();
    disk.rename(unfinished, `${directory}/${segmentName(sequence)}`);
    disk.syncDirectory(directory);
    if (sequence !== old.sequence) old.file.truncate(certain.offset);
  } finally {
    file.close();
  }
}

/**
 * Tries to allocate each of `sizes` in order, and returns the first size that fits on the disk. Throws if none fits.
 */
function allocateMost(file: DiskFile, sizes: readonly number[]): number {
  for (const bytes of sizes.slice(0, -1)) {
    try {
      file.allocate(bytes);
      return bytes;
    } catch (error) {
      if (!isFull(error)) throw error;
    }
  }
  const least = sizes.at(-1)!;
  file.allocate(least);
  return least;
}

/** An upper bound for the size of what precedes the first batch in a segment. */
function segmentStartSpaceBytes(snapshot: LogBatch["snapshot"]): number {
  const ids =
    snapshot === undefined
      ? 0
      : snapshot.configuration.voters.length + snapshot.configuration.learners.length;
  return 512 + 8 * ids + (snapshot?.digest.length ?? 0);
}

/** Scans the log again after {@link moveUncertain}, and asserts that its last entry and hard state are unchanged. */
export function scanAgain(directory: string, disk: Disk, before: Scan): Scan {
  for (const { file } of before.index.segments) file.close();
  const scan = scanLog(directory, disk);
  assert(
    scan.index.lastIndex === before.index.lastIndex &&
      scan.index.lastTerm === before.index.lastTerm &&
      scan.hardState.term === before.hardState.term &&
      scan.hardState.vote === before.hardState.vote &&
      scan.hardState.commit === before.hardState.commit,
    "the log changed while its end was being repaired",
  );
  return scan;
}

/** Removes segment files one at a time, oldest first, so that a power cut never leaves a gap in the log. */
export async function removeInOrder(directory: string, disk: Disk, paths: readonly string[]): Promise<void> {
  for (const path of paths) {
    await disk.removeLater(path).catch(unlessGone);
    await disk.syncDirectoryLater(directory);
  }
}

/** Rethrows any error except "file not found", because an earlier attempt may have removed the file. */
function unlessGone(error: unknown): void {
  if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
}
