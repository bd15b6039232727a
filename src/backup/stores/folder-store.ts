/** Stores backups in a folder. All I/O is asynchronous, because the folder may be a network mount that hangs. */
import { createReadStream } from "node:fs";
import { mkdir, open, readdir, rename, rm, statfs } from "node:fs/promises";
import { dirname, join } from "node:path";
import { BackupError } from "../backup-error";
import { requireRoom } from "./room";
import type { Chunks, Store } from "./store";

const chunkBytes = 512 * 1024;
/** Bytes written between syncs. Syncing a whole snapshot at once would stall a Raft log on the same disk. */
const syncBytes = 8 * 1024 ** 2;

const problems: Readonly<Record<string, string>> = {
  ENOSPC: "the disk has no room; free some space",
  EDQUOT: "the disk's quota leaves no room; free some space",
  EACCES: "this user has no permission there",
  EROFS: "the file system is read-only",
  ENOTDIR: "this is a file, not a folder",
  EEXIST: "this is a file, not a folder",
};

export class FolderStore implements Store {
  constructor(readonly destination: string) {}

  async list(folder: string): Promise<string[]> {
    try {
      return await readdir(join(this.destination, folder));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
      throw this.#explained(error);
    }
  }

  async *read(path: string): AsyncIterable<Uint8Array> {
    try {
      yield* createReadStream(join(this.destination, path), { highWaterMark: chunkBytes });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw this.#explained(error);
      throw new BackupError("missing", `${this.destination} has no file ${path}`);
    }
  }

  async write(path: string, chunks: Chunks): Promise<void> {
    const target = join(this.destination, path);
    const unfinished = `${target}.part`;
    try {
      const made = await mkdir(dirname(target), { recursive: true, mode: 0o700 });
      await writeSynced(unfinished, chunks);
      await rename(unfinished, target);
      for (let folder = dirname(target); ; folder = dirname(folder)) {
        await using handle = await open(folder, "r");
        await handle.sync();
        if (made === undefined || folder.length < made.length) break;
      }
    } catch (error) {
      await rm(unfinished, { force: true }).catch(() => {});
      throw this.#explained(error);
    }
  }

  async remove(path: string): Promise<void> {
    try {
      await rm(join(this.destination, path), { force: true });
    } catch (error) {
      throw this.#explained(error);
    }
  }

  #explained(error: unknown): unknown {
    const { code, message, syscall } = error as NodeJS.ErrnoException;
    if (syscall === undefined) return error;
    return new BackupError("unavailable", `${this.destination}: ${problems[code ?? ""] ?? message}`);
  }
}

async function writeSynced(path: string, chunks: Chunks): Promise<void> {
  await rm(path, { force: true });
  await using file = await open(path, "wx", 0o600);
  let unsyncedBytes = 0;
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) at += (await file.write(chunk, at, chunk.length - at)).bytesWritten;
    requireRoom(dirname(path), await statfs(path));
    unsyncedBytes += chunk.length;
    if (unsyncedBytes < syncBytes) continue;
    await file.datasync();
    unsyncedBytes = 0;
  }
  await file.sync();
}
