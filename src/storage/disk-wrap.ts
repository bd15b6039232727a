/** Intercepts a disk's syncs. Used by --unsafe-no-fsync, and by tests that delay syncs or make them fail. */
import type { Disk, DiskFile } from "../base/ports";

/** Wraps `disk` so that each sync calls `around`. That function may run, delay or skip the real sync. */
export function wrapSyncs(disk: Disk, around: (sync: () => Promise<void>) => Promise<void>): Disk {
  const wrapFile = (file: DiskFile): DiskFile => ({
    write: (offset, bytes) => file.write(offset, bytes),
    read: (offset, length, reusable) => file.read(offset, length, reusable),
    sync: () => around(() => file.sync()),
    reopen() {
      const other = file.reopen?.();
      return other && wrapFile(other);
    },
    truncate: (size) => file.truncate(size),
    allocate: (size) => file.allocate(size),
    dropCache: () => file.dropCache?.(),
    ...(file.identify && { identify: file.identify.bind(file) }),
    size: () => file.size(),
    close: () => file.close(),
  });
  return {
    open: (path, mode) => wrapFile(disk.open(path, mode)),
    list: (directory) => disk.list(directory),
    identify: disk.identify,
    makeDirectory: (path) => disk.makeDirectory(path),
    removeDirectory: (path) => disk.removeDirectory(path),
    rename: (from, to) => disk.rename(from, to),
    linkOrCopy: (from, to) => disk.linkOrCopy(from, to),
    remove: (path) => disk.remove(path),
    removeLater: (path) => disk.removeLater(path),
    removeTree: (path) => disk.removeTree(path),
    syncDirectory: (directory) => disk.syncDirectory(directory),
    syncDirectoryLater: (directory) => disk.syncDirectoryLater(directory),
    freeBytes: (directory) => disk.freeBytes(directory),
    sizeBytes: (directory) => disk.sizeBytes(directory),
  };
}
