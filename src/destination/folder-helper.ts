/**
 * The helper process that accesses a backup folder. This file has both sides: the caller's and the helper's.
 *
 * A thread would not isolate enough. The runtime's asynchronous file operations share a pool with the syncs of the Raft
 * log. And a process cannot exit, or release its ports and its lock, while a thread waits for a frozen file system.
 */
import { messageOf } from "../base/errors";
import { BackupError, type BackupFailure } from "./backup-error";
import { FolderFiles } from "./folder-files";
import type { FolderHelper, FolderOperations } from "./folder-port";

/** The hidden command that `main.ts` passes to {@link serveFolder}. */
const helperCommand = "__backup-folder";
const idleMs = 10_000;

interface Request {
  readonly id: number;
  readonly operation: keyof FolderOperations;
  readonly values: readonly unknown[];
}

interface Response {
  readonly id: number;
  readonly value?: unknown;
  readonly failure?: BackupFailure;
}

export function startFolderHelper(root: string, idle: () => void): FolderHelper {
  const waiting = new Map<number, PromiseWithResolvers<unknown>>();
  let lastId = 0;
  let answeredAtMs = performance.now();
  const child = spawnHelper(root, ({ id, value, failure }) => {
    if (failure === undefined) waiting.get(id)?.resolve(value);
    else waiting.get(id)?.reject(new BackupError(failure.kind, failure));
    waiting.delete(id);
    answeredAtMs = performance.now();
    idleTimer.refresh();
  });
  // An idle helper must not keep a command running. During an operation, the caller's timeout does.
  child.unref();
  const idleTimer = setTimeout(idle, idleMs).unref();
  const gone = () =>
    new BackupError(
      "unavailable",
      `${root}: the helper process for this directory exited (${child.signalCode ?? child.exitCode})`,
    );
  const exited = child.exited.then(() => {
    clearTimeout(idleTimer);
    for (const { reject } of waiting.values()) reject(gone());
  });
  const remote =
    <Name extends keyof FolderOperations>(operation: Name) =>
    (...values: Parameters<FolderFiles[Name]>) => {
      const response = Promise.withResolvers<unknown>();
      try {
        child.send({ id: ++lastId, operation, values } satisfies Request);
        waiting.set(lastId, response);
      } catch {
        response.reject(gone());
      }
      return response.promise as ReturnType<FolderFiles[Name]>;
    };
  return {
    exited,
    kill: () => child.kill("SIGKILL"),
    checkIdle() {
      if (performance.now() - answeredAtMs >= idleMs) idle();
    },
    inode: remote("inode"),
    locate: remote("locate"),
    list: remote("list"),
    size: remote("size"),
    open: remote("open"),
    read: remote("read"),
    create: remote("create"),
    append: remote("append"),
    commit: remote("commit"),
    close: remote("close"),
    remove: remote("remove"),
  };
}

function spawnHelper(root: string, receive: (response: Response) => void): Bun.Subprocess {
  // During an upgrade, the executable's path may already name another release.
  const executable = process.platform === "linux" ? "/proc/self/exe" : process.execPath;
  const entry = Bun.isStandaloneExecutable ? [] : [Bun.fileURLToPath(new URL("../main.ts", import.meta.url))];
  try {
    return Bun.spawn([executable, ...entry, helperCommand, root], {
      argv0: "keelson",
      cwd: "/",
      stdio: ["ignore", "ignore", "ignore"],
      ipc: receive,
    });
  } catch (error) {
    throw new BackupError(
      "unavailable",
      `${root}: cannot start the helper process for this directory: ${messageOf(error)}`,
    );
  }
}

/** Runs in the helper process, until its parent kills it or exits. */
export function serveFolder(root: string): void {
  const files = new FolderFiles(root);
  // systemd and terminals signal all processes at once, but a stopping member still archives the end of its log.
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => {});
  // A normal exit could wait for a hung operation.
  process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
  let running = 0;
  // The caller kills an idle helper much earlier, unless its thread has ended while its process continues.
  const abandoned = setInterval(() => running === 0 && !files.hasOpenFiles && process.exit(), 3 * idleMs);
  process.on("message", async ({ id, operation, values }: Request) => {
    running++;
    let response: Response;
    try {
      response = { id, value: await Reflect.apply(files[operation], files, values) };
    } catch (error) {
      response = { id, failure: files.explain(error).toFailure() };
    }
    running--;
    abandoned.refresh();
    process.send?.(response);
  });
}
