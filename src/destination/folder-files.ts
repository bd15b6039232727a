/** The file operations on a backup folder. Any of them may hang for good, so only the helper process runs them. */
import {
  type FileHandle,
  mkdir,
  open,
  readdir,
  realpath,
  rename,
  stat,
  statfs,
  unlink,
} from "node:fs/promises";
import { dirname, join } from "node:path";
import { keepOutOfGit } from "../base/files/git-exclude";
import { BackupError } from "./backup-error";
import { parseFileName } from "./destination";
import { chunkBytes, type FolderOperations } from "./folder-port";
import { requireFreeSpace } from "./free-space";
import { mountPointOf, unmountedAbove } from "./mounts";

/** Bytes written between syncs. Syncing a whole snapshot at once would stall a Raft log on the same disk. */
const syncBytesMax = 8 * 1024 ** 2;
/** More data is written between syncs only while they finish within this time, so that none times out on a slow mount. */
const quickSyncMs = 2_000;

const notDirectory = "not a directory; specify a directory, or move the existing file";

const problems: Readonly<Record<string, string>> = {
  ENOSPC: "no space left on device",
  EDQUOT: "disk quota exceeded",
  EACCES: "permission denied",
  // The installer reads backup directories from the stored schedule, and this error prevents storing it.
  EROFS:
    'the file system is read-only; for an installed service, run "keelson init systemd --install" again, ' +
    "with this directory in --apply-file or --backup-to",
  ENOTDIR: notDirectory,
  EEXIST: notDirectory,
};

interface OpenFile {
  readonly handle: FileHandle;
  /** The final path of a file that is being written. */
  readonly target?: string;
  /** The position of the next read. */
  offset: number;
  unsyncedBytes: number;
  syncBytes: number;
}

export class FolderFiles implements FolderOperations {
  readonly #open = new Map<number, OpenFile>();
  #lastId = 0;

  constructor(
    private readonly root: string,
    private readonly etc = "/etc",
  ) {}

  get hasOpenFiles(): boolean {
    return this.#open.size > 0;
  }

  async locate(create: boolean): Promise<string | undefined> {
    await this.#requireMounted();
    const made = create ? await mkdir(this.root, { recursive: true, mode: 0o700 }) : undefined;
    if (made !== undefined) {
      keepOutOfGit(join(this.root, "/"), () => {});
      for (let folder = this.root; folder.length >= made.length; folder = dirname(folder))
        await syncFolder(dirname(folder));
    }
    const path = await unlessMissing(realpath(this.root));
    if (path === undefined) return undefined;
    if (!(await stat(path)).isDirectory())
      throw new BackupError("unavailable", `${this.root}: ${notDirectory}`);
    return mountPointOf(path);
  }

  async inode(): Promise<string> {
    const { dev, ino } = await stat(this.root, { bigint: true });
    return `${dev}-${ino}`;
  }

  async list(folder: string): Promise<string[]> {
    if (folder === "") await this.#requireMounted();
    const names = await unlessMissing(readdir(join(this.root, folder)));
    if (names === undefined && (await unlessMissing(stat(this.root))) === undefined)
      throw new BackupError("missing", {
        problem: `directory ${this.root} does not exist`,
        advice: "check the path, and mount its file system",
      });
    return names ?? [];
  }

  /** Backups that are already below an unused mount point stay usable, because an operator may have copied them there. */
  async #requireMounted(): Promise<void> {
    const mount = await unmountedAbove(this.root, this.etc);
    if (mount === undefined) return;
    if ((await unlessMissing(readdir(this.root)))?.some((file) => parseFileName(file) !== undefined)) return;
    throw new BackupError(
      "unavailable",
      `${this.root}: ${mount.path} is not mounted; mount it, or remove it from ${mount.file}`,
    );
  }

  async size(path: string): Promise<number | undefined> {
    return (await unlessMissing(stat(join(this.root, path))))?.size;
  }

  async open(path: string, offset = 0): Promise<number> {
    const handle = await unlessMissing(open(join(this.root, path), "r"));
    if (handle === undefined) throw new BackupError("missing", `${path} not found in ${this.root}`);
    return this.#add({ handle, offset });
  }

  async read(file: number): Promise<Uint8Array> {
    const opened = this.#open.get(file)!;
    const buffer = Buffer.allocUnsafe(chunkBytes);
    const { bytesRead } = await opened.handle.read(buffer, 0, chunkBytes, opened.offset);
    opened.offset += bytesRead;
    // A copy, because a view would be sent with its whole buffer.
    return new Uint8Array(buffer.subarray(0, bytesRead));
  }

  async create(path: string): Promise<number> {
    const target = join(this.root, path);
    // Not recursive: if the root has disappeared, it must not be recreated on whichever disk is below it.
    if (dirname(target) !== this.root && (await unlessMissing(stat(dirname(target)))) === undefined) {
      await mkdir(dirname(target), { mode: 0o700 });
      await syncFolder(this.root);
    }
    await removeFile(`${target}.part`);
    return this.#add({ handle: await open(`${target}.part`, "wx", 0o600), target, offset: 0 });
  }

  async append(file: number, chunk: Uint8Array): Promise<void> {
    const opened = this.#open.get(file)!;
    for (let at = 0; at < chunk.length;)
      at += (await opened.handle.write(chunk, at, chunk.length - at)).bytesWritten;
    const folder = dirname(opened.target!);
    requireFreeSpace(folder, await statfs(folder));
    opened.unsyncedBytes += chunk.length;
    if (opened.unsyncedBytes < opened.syncBytes) return;
    const startedAtMs = performance.now();
    await opened.handle.datasync();
    const isQuick = performance.now() - startedAtMs < quickSyncMs;
    opened.syncBytes = isQuick ? Math.min(syncBytesMax, 2 * opened.syncBytes) : chunkBytes;
    opened.unsyncedBytes = 0;
  }

  async commit(file: number): Promise<void> {
    const { handle, target } = this.#open.get(file)!;
    await handle.sync();
    await handle.close();
    await rename(`${target}.part`, target!);
    await syncFolder(dirname(target!));
    this.#open.delete(file);
  }

  async close(file: number): Promise<void> {
    const { handle, target } = this.#open.get(file)!;
    this.#open.delete(file);
    await handle.close();
    if (target !== undefined) await removeFile(`${target}.part`);
  }

  remove(path: string): Promise<void> {
    return removeFile(join(this.root, path));
  }

  /** Converts the failure of an operation to the error that users see. */
  explain(error: unknown): BackupError {
    if (error instanceof BackupError) return error;
    const { code = "", message } = error as NodeJS.ErrnoException;
    return new BackupError("unavailable", `${this.root}: ${problems[code] ?? message}`);
  }

  #add(file: Pick<OpenFile, "handle" | "target" | "offset">): number {
    this.#open.set(++this.#lastId, { ...file, unsyncedBytes: 0, syncBytes: chunkBytes });
    return this.#lastId;
  }
}

async function unlessMissing<Value>(operation: Promise<Value>): Promise<Value | undefined> {
  try {
    return await operation;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

/** The runtime's `rm` reports some causes, such as ENOTDIR, as EFAULT. */
function removeFile(path: string): Promise<void> {
  return unlessMissing(unlink(path));
}

/** Syncs a folder, so that renames and deletions in it survive a power failure. */
export async function syncFolder(path: string): Promise<void> {
  await using handle = await open(path, "r");
  await handle.sync();
}
