/** Reads the end of a log that may have been rotated. */
import { dirname, join } from "node:path";
import { listDirectory, readCompressed, readTail } from "../../base/files/outside-files";
import { backupsAmong } from "./log-backups";

/** Limited, because a Worker is started to read each file. */
const rotatedFilesMax = 20;

/**
 * Resolves with the last `bytesMax` bytes of the log and its rotated files, one part for each file, oldest first. Skips a
 * compressed file that does not fit, because its end cannot be read without the rest.
 */
export async function readLogTail(path: string, bytesMax: number): Promise<Uint8Array[]> {
  const folder = dirname(path);
  // List first, so that a rotation in between does not return the same lines twice.
  const backups = backupsAmong(await listDirectory(folder), path);
  // While a file is being compressed, it exists under two names.
  const byTime = Map.groupBy(backups, ({ wallMs }) => wallMs);
  const parts = [await readTail(path, bytesMax)];
  let bytesLeft = bytesMax - parts[0]!.length;
  for (const [backup] of byTime.values().take(rotatedFilesMax)) {
    if (bytesLeft === 0) break;
    const part = await (backup!.compressed ? readCompressed : readTail)(
      join(folder, backup!.name),
      bytesLeft,
    );
    parts.unshift(part);
    bytesLeft -= part.length;
  }
  return parts;
}
