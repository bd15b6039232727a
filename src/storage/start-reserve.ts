/**
 * A placeholder file that reserves disk space for the member's next startup. Starting needs some space: SQLite cannot
 * open a database on a completely full disk, and recovery may have to rewrite the end of the Raft log.
 * Errors are ignored, because a member can work without the reserve.
 */
import { join } from "node:path";
import { attempt } from "../base/attempt";
import type { Disk } from "../base/ports";

const fileName = "start.reserve";
/** The largest share of a disk that the reserve takes. */
const shareMax = 1 / 32;

/** Whether there is a reserve file, which shows that a member has run in the directory. */
export function hasStartReserve(directory: string, disk: Disk): boolean {
  return disk.list(directory).includes(fileName);
}

/** Called at startup. Deletes the reserve file in each directory that has less than `bytes` free. */
export function releaseStartReserve(directories: Iterable<string>, bytes: number, disk: Disk): void {
  for (const directory of directories) {
    attempt(() => {
      if (!hasStartReserve(directory, disk) || disk.freeBytes(directory) >= bytes) return;
      disk.remove(join(directory, fileName));
    });
  }
}

/**
 * Reserves space for the next start: `bytes`, or less if the disk does not have as much. An empty directory stays empty.
 * `kubeadm reset` empties it while the member is still stopping, and `kubeadm join` refuses one that is not empty.
 */
export function keepStartReserve(directories: Iterable<string>, bytes: number, disk: Disk): void {
  for (const directory of directories) {
    attempt(() => {
      if (hasStartReserve(directory, disk) || disk.list(directory).length === 0) return;
      const file = disk.open(join(directory, fileName), "create");
      try {
        allocateMost(file, Math.min(bytes, Math.floor(disk.sizeBytes(directory) * shareMax)));
      } finally {
        file.close();
      }
    });
  }
}

function allocateMost(file: { allocate(size: number): void }, bytes: number): void {
  for (let size = bytes; ; size = Math.floor(size / 2)) {
    try {
      return file.allocate(size);
    } catch (error) {
      if (size < bytes / 64) throw error;
    }
  }
}
