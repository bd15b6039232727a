/**
 * Reads files of keys, tokens and CAs. Their mount may hang, so a running server reads them in a Worker. An asynchronous
 * read would occupy one of the threads that sync the Raft log.
 */
import { readFileSync } from "node:fs";
import { openProblemOf, pathOrHidden } from "../../base/files/secret-path";
import { isSecure } from "../../client/server-address";
import type { ClientTls } from "../../client/tls";
import { messageOf } from "../../base/errors";
import { BadText, readSavedText } from "../../base/files/saved-text";
import { OnDemandThread } from "../../base/worker-thread";
import { BackupError, invalid } from "../backup-error";

const readTimeoutMs = 20_000;
const idleMs = 10_000;

export function readCredentialFileSync(path: string): string {
  try {
    return readSavedText(readFileSync(path));
  } catch (error) {
    // The credentials themselves may have been given in place of the path.
    const shown = pathOrHidden(path);
    const cause = error instanceof BadText ? "not a text file" : openProblemOf(shown, error);
    throw invalid(`cannot read the S3 credentials in ${shown} (${cause})`);
  }
}

export interface FileRead {
  readonly kind: "credentials" | "pem";
  readonly path: string;
}

const thread = new OnDemandThread<FileRead>(
  () => new Worker(new URL("./credential-file-worker.ts", import.meta.url)),
  idleMs,
  invalid,
);
/** The reads in progress. Callers join them, so nothing piles up behind a read that hangs. */
const reads = new Map<string, Promise<string>>();

export function readCredentialFile(path: string): Promise<string> {
  return readInTime({ kind: "credentials", path }, "the S3 credentials");
}

/** The TLS settings for a request to `origin`, with the CAs of AWS_CA_BUNDLE if that is set. */
export async function tlsFor(origin: string, caFile: string | undefined): Promise<ClientTls> {
  if (caFile === undefined || !isSecure(origin)) return {};
  try {
    return { caFile, caText: await readInTime({ kind: "pem", path: caFile }, "the CA certificates") };
  } catch (error) {
    throw new BackupError((error as BackupError).kind, `AWS_CA_BUNDLE: ${messageOf(error)}`);
  }
}

async function readInTime(job: FileRead, what: string): Promise<string> {
  const name = `${job.kind} ${job.path}`;
  const read = reads.getOrInsertComputed(name, () =>
    thread.run<string>(job).finally(() => reads.delete(name)),
  );
  const timeout = Promise.withResolvers<never>();
  const timer = setTimeout(() => {
    const shown = pathOrHidden(job.path, false, () => false);
    timeout.reject(
      new BackupError("unavailable", `reading ${what} in ${shown} timed out; check its file system`),
    );
  }, readTimeoutMs);
  try {
    return await Promise.race([read, timeout.promise]);
  } finally {
    clearTimeout(timer);
  }
}
