/**
 * Reads files of keys and tokens. Their mount may hang, so a running server reads them in a Worker. An asynchronous
 * read would occupy one of the threads that sync the Raft log.
 */
import { readFileSync } from "node:fs";
import { messageOf } from "../../../errors";
import { readSavedText } from "../../../saved-text";
import { JobThread } from "../../../storage/jobs/job-thread";
import { BackupError } from "../../backup-error";

const readTimeoutMs = 20_000;
const idleMs = 10_000;

export function readCredentialFileSync(path: string): string {
  try {
    return readSavedText(readFileSync(path));
  } catch (error) {
    const { code = "not text" } = error as NodeJS.ErrnoException;
    throw new BackupError("invalid", `cannot read the S3 credentials in ${path} (${code})`);
  }
}

let thread: JobThread<string> | undefined;
let idleTimer: Timer | undefined;
/** The reads in progress. Callers join them, so nothing piles up behind a read that hangs. */
const reads = new Map<string, Promise<string>>();

async function readInWorker(path: string): Promise<string> {
  clearTimeout(idleTimer);
  if (thread === undefined) {
    const worker = new Worker(new URL("./credential-file-worker.ts", import.meta.url));
    const started = (thread = new JobThread(worker));
    worker.addEventListener("close", () => (thread = thread === started ? undefined : thread));
    (worker as Bun.Worker).unref();
  }
  try {
    return await thread.run<string>(path);
  } catch (error) {
    throw new BackupError("invalid", messageOf(error));
  }
}

function closeThread(): void {
  thread?.close("it is idle");
  thread = undefined;
}

export async function readCredentialFile(path: string): Promise<string> {
  const read =
    reads.get(path) ??
    readInWorker(path).finally(() => {
      reads.delete(path);
      if (reads.size === 0) idleTimer = setTimeout(closeThread, idleMs).unref();
    });
  reads.set(path, read);
  const timeout = Promise.withResolvers<never>();
  const timer = setTimeout(() => {
    timeout.reject(
      new BackupError(
        "unavailable",
        `reading the S3 credentials in ${path} timed out; check its file system`,
      ),
    );
  }, readTimeoutMs);
  try {
    return await Promise.race([read, timeout.promise]);
  } finally {
    clearTimeout(timer);
  }
}
