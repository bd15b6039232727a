/**
 * Reads files outside the data directory while the server runs. Their file system may hang, for example NFS. The event
 * loop must not wait for it, and neither must the thread pool, which syncs the Raft log. So a Worker does.
 */
import { type BigIntStats, statSync } from "node:fs";
import { stat } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { attempt } from "../attempt";
import { OnDemandThread, WorkerThread } from "../worker-thread";

export type FileJob =
  /** Reports each change as progress, until `stopped[0]` is 1. */
  | {
      readonly kind: "watch";
      readonly paths: readonly string[];
      readonly fingerprint: string;
      readonly stopped: Int32Array;
    }
  | { readonly kind: "fingerprint"; readonly paths: readonly string[] }
  | { readonly kind: "list"; readonly path: string }
  | { readonly kind: "tail" | "gunzip"; readonly path: string; readonly bytesMax: number };

/**
 * Whether `path` is a regular file, or does not exist yet, on the file system of the data directory. Such a file may be
 * used directly: if that file system hangs, the member cannot work anyway.
 */
export function isBesideData(path: string, dataDirectory: string): boolean {
  const [file, data] = [nearestExisting(path), nearestExisting(dataDirectory)];
  return file.dev === data.dev && (file.isFile() || file.isDirectory());
}

function nearestExisting(path: string) {
  for (let at = resolve(path); ; at = dirname(at)) {
    try {
      return statSync(at);
    } catch (error) {
      if (at === dirname(at)) throw error;
    }
  }
}

const textOf = ({ dev, ino, size, mtimeNs, ctimeNs }: BigIntStats) =>
  `${dev} ${ino} ${size} ${mtimeNs} ${ctimeNs}`;

/** A fingerprint of the files' metadata. It follows symbolic links, which Kubernetes swaps to update a volume. */
export function fingerprintOf(paths: readonly string[]): string {
  // An error is reported later, when reading the file fails too.
  return paths.map((path) => attempt(() => textOf(statSync(path, { bigint: true }))) ?? "").join();
}

const newWorker = (): Worker =>
  new Worker(new URL("./outside-files-worker.ts", import.meta.url), { smol: true });

const workerIdleMs = 10_000;
const restartDelayMs = 1_000;
const threads = new Map<string, OnDemandThread<FileJob>>();

/**
 * Returns the Worker for the file systems that hold `paths`. Workers are shared because each takes about 2 MB, but not
 * across file systems, so that a hung one does not block the others. Missing files are keyed by path.
 */
function threadFor(paths: readonly string[], fingerprint: string): OnDemandThread<FileJob> {
  const devices = fingerprint.split(",").map((text, at) => text.split(" ")[0] || paths[at]!);
  const key = [...new Set(devices)].sort().join();
  return threads.getOrInsertComputed(key, () => new OnDemandThread(newWorker, workerIdleMs));
}

/** Compares the files with `fingerprint` in another thread. Files beside the data do not need the memory of a Worker. */
export async function areUnchanged(
  paths: readonly string[],
  fingerprint: string,
  isOutside: boolean,
): Promise<boolean> {
  if (isOutside)
    return fingerprint === (await threadFor(paths, fingerprint).run({ kind: "fingerprint", paths }));
  const texts: string[] = [];
  for (const path of paths) texts.push(await stat(path, { bigint: true }).then(textOf, () => ""));
  return fingerprint === texts.join();
}

/**
 * Calls `changed` when the files differ from `fingerprint`, and after each further change. The Worker has just read them
 * then, so their file system responds. The returned function stops watching.
 */
export function watchFiles(paths: readonly string[], fingerprint: string, changed: () => void): () => void {
  const stopped = new Int32Array(new SharedArrayBuffer(4));
  const report = (): void => {
    if (stopped[0] === 0) changed();
  };
  const watch = (): void => {
    if (stopped[0] !== 0) return;
    // Restart the job if its Worker fails. Otherwise new certificates and revocation lists would go unnoticed.
    threadFor(paths, fingerprint)
      .run({ kind: "watch", paths, fingerprint, stopped }, report)
      .catch(() => setTimeout(watch, restartDelayMs).unref());
  };
  watch();
  return () => void Atomics.store(stopped, 0, 1);
}

/** Resolves with the last `bytesMax` bytes of a file, or with none if it is unreadable. Never resolves if it hangs. */
export function readTail(path: string, bytesMax: number): Promise<Uint8Array> {
  return runAlone({ kind: "tail", path, bytesMax });
}

/** Like {@link readTail} for a gzip file. Resolves with no bytes if its content exceeds `bytesMax`. */
export function readCompressed(path: string, bytesMax: number): Promise<Uint8Array> {
  return runAlone({ kind: "gunzip", path, bytesMax });
}

/** Resolves with the names in a directory, or with none if it is unreadable. Never resolves if it hangs. */
export function listDirectory(path: string): Promise<string[]> {
  return runAlone({ kind: "list", path });
}

async function runAlone<Result>(job: FileJob & { readonly path: string }): Promise<Result> {
  const thread = new WorkerThread<FileJob>(
    newWorker(),
    (message) => new Error(`cannot read ${job.path}: ${message}`),
  );
  return thread.run<Result>(job).finally(() => thread.terminate());
}

/** Reads a file at most once per `maxAgeMs`. While its file system hangs, the last content is used. */
export class CachedFile {
  #content: Uint8Array | undefined;
  #readAtMs = -Infinity;
  #reading: Promise<Uint8Array> | undefined;

  constructor(
    private readonly load: () => Promise<Uint8Array>,
    private readonly maxAgeMs: number,
    private readonly timeoutMs: number,
  ) {}

  async read(): Promise<Uint8Array> {
    const last = this.#content;
    if (last !== undefined && performance.now() < this.#readAtMs + this.maxAgeMs) return last;
    if (this.#reading !== undefined) return last ?? this.#reading;
    const reading = (this.#reading = this.load()
      .then((content) => {
        this.#readAtMs = performance.now();
        return (this.#content = content);
      })
      .finally(() => (this.#reading = undefined)));
    return last === undefined ? reading : Promise.race([reading, Bun.sleep(this.timeoutMs).then(() => last)]);
  }
}
