/** Files that are read and written in one piece. */
import { basename, dirname } from "node:path";
import type { Disk } from "../base/ports";

export function readWholeFile(path: string, bytesMax: number, disk: Disk): Buffer {
  const file = disk.open(path, "read");
  try {
    return Buffer.from(file.read(0, Math.min(bytesMax, file.size())));
  } finally {
    file.close();
  }
}

/** Creates and syncs the file, in place of any leftover. The caller syncs the directory. */
export async function writeWholeFile(path: string, content: string | Uint8Array, disk: Disk): Promise<void> {
  if (disk.list(dirname(path)).includes(basename(path))) disk.remove(path);
  const file = disk.open(path, "create");
  try {
    file.write(0, Buffer.from(content));
    await file.sync();
  } finally {
    file.close();
  }
}
