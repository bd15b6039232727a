/** `keelson snapshot save`: takes a snapshot through the REST API, downloads it and checks it. */
import { existsSync } from "node:fs";
import { constants } from "node:os";
import { dirname } from "node:path";
import { withContext } from "../../base/attempt";
import type { RestClient } from "../../client/rest-client";
import type { SnapshotJson } from "../../rest/operations/maintenance";
import {
  BadSnapshot,
  checkSnapshot,
  half,
  type Progress,
  type SnapshotFacts,
} from "../../storage/snapshot-file";
import { encrypt } from "../../base/crypto/age/stream";
import type { Remote } from "../inspect/remote";
import { awaitJob } from "../rest-job";
import { RequestFailed, sendRequest } from "../rest-request";
import { PartialFile } from "./partial-file";

/** Number of retries after a broken connection. The count is reset whenever a download makes progress. */
const retriesMax = 5;
const retryMs = 500;
/** A server that does not answer within this time is treated as unreachable, and the next one is asked. */
export const answerTimeoutMs = 30_000;

const endingSignals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

interface SaveOptions {
  readonly file: string;
  /** The member that takes the snapshot. If undefined, the member that receives the request takes it. */
  readonly member: string | undefined;
  /** Whether the member keeps a copy in its data directory, which needs disk space there. */
  readonly keep: boolean;
  /** The age recipients of the file. With any, no unencrypted byte is written to disk. */
  readonly recipients?: readonly string[];
}

/** An encrypted file cannot be read back, so less is known about it. */
interface EncryptedFacts extends Pick<SnapshotFacts, "sha256" | "revision" | "warning"> {
  readonly recipients: readonly string[];
  readonly verification: "checksum";
}

type Saved = (SnapshotFacts | EncryptedFacts) & { readonly name: string; readonly member: string };

/**
 * Takes a snapshot and saves it. The file only exists if everything succeeded.
 * @throws Error with the reason.
 */
export async function save(remote: Remote, options: SaveOptions, progress: Progress): Promise<Saved> {
  const { file, member, keep } = options;
  requireNewFile(file);
  const { client, body } = await sendRequest(remote, {
    method: "POST",
    path: "/snapshots",
    body: { member, keep },
    isReadOnly: !keep,
    checkWith: "keelson snapshot list",
    showsFix: true,
  });
  // Each of three steps is a third of the progress: hashing on the member, downloading, and verifying.
  const job = await awaitJob({ remote, client, id: body!.id }, (done, total) =>
    progress(Math.ceil(done / 3), total),
  );
  if (job.result === undefined) throw new Error(`cannot take the snapshot: ${job.error ?? job.state}`);
  const taken = job.result as SnapshotJson;
  try {
    return await downloadSnapshot(remote, client, taken, options, (done, total) =>
      progress(Math.ceil((total + 2 * done) / 3), total),
    );
  } finally {
    const path = `/snapshots/${taken.name}` as const;
    if (!keep) await sendRequest(remote, { method: "DELETE", path, client }).catch(() => undefined);
  }
}

/** Call this first, so that no member takes a snapshot that cannot be saved. */
export function requireNewFile(file: string): void {
  if (existsSync(file)) throw new BadSnapshot(`${file} already exists`);
  if (!existsSync(dirname(file))) throw new BadSnapshot(`directory ${dirname(file)} does not exist`);
}

/** Downloads a snapshot and verifies it. The file only exists if both succeeded. */
export async function downloadSnapshot(
  remote: Remote,
  client: RestClient,
  { name, member, bytes, revision, sha256 }: SnapshotJson,
  { file, recipients = [] }: Pick<SaveOptions, "file" | "recipients">,
  progress: Progress,
): Promise<Saved> {
  let partial: PartialFile | undefined;
  // Deletes the partial file on a signal. Otherwise a backup job that is often killed would fill the disk.
  const interrupted = (signal: NodeJS.Signals): never => {
    partial?.[Symbol.dispose]();
    process.exit(128 + constants.signals[signal]);
  };
  for (const signal of endingSignals) process.on(signal, interrupted);
  try {
    partial = new PartialFile(file);
    const isPlain = recipients.length === 0;
    const downloading = isPlain ? half(progress, 0) : progress;
    const pieces = download(remote, client, `/snapshots/${name}/content`, Number(bytes), downloading);
    await write(isPlain ? pieces : encrypt(checked(pieces, Number(bytes), sha256), recipients), partial);
    const facts: SnapshotFacts | EncryptedFacts = isPlain
      ? checkSnapshot(partial.path, half(progress, 1))
      : { sha256, revision: Number(revision), recipients, verification: "checksum" };
    partial.commit();
    return { ...facts, name, member };
  } finally {
    for (const signal of endingSignals) process.off(signal, interrupted);
    partial?.[Symbol.dispose]();
  }
}

async function write(pieces: AsyncIterable<Uint8Array>, to: PartialFile): Promise<void> {
  for await (const piece of pieces) {
    withContext(`cannot write ${to.path}`, () => to.append(piece));
  }
}

/** Throws at the end unless the pieces are a database with this SHA-256, followed by that digest. */
async function* checked(
  pieces: AsyncIterable<Uint8Array>,
  bytes: number,
  sha256: string,
): AsyncIterable<Uint8Array> {
  const hash = new Bun.CryptoHasher("sha256");
  let databaseBytesLeft = bytes - sha256.length / 2;
  let trailer = "";
  for await (const piece of pieces) {
    const database = piece.subarray(0, databaseBytesLeft);
    hash.update(database);
    databaseBytesLeft -= database.length;
    trailer += piece.subarray(database.length).toHex();
    yield piece;
  }
  if (hash.digest("hex") !== sha256 || trailer !== sha256)
    throw new BadSnapshot(`the downloaded snapshot is damaged: expected sha256 ${sha256}; try again`);
}

/** Downloads a file, and resumes after a broken or stalled connection. Gives up after `retriesMax` retries without progress. */
async function* download(
  remote: Remote,
  client: RestClient,
  path: `/snapshots/${string}/content`,
  bytes: number,
  progress: Progress,
): AsyncIterable<Uint8Array> {
  let failures = 0;
  for (let offset = 0; offset < bytes;) {
    const before = offset;
    try {
      const request = { path, client, downloadFrom: offset, timeoutMinMs: answerTimeoutMs };
      const { status, pieces } = await sendRequest(remote, { method: "GET", ...request });
      if (status !== 206) throw new Error(`the download failed: expected HTTP 206, got ${status}`);
      for await (const piece of pieces!) {
        yield piece;
        progress((offset += piece.length), bytes);
      }
      if (offset === before) throw new Error("the download ended early");
    } catch (error) {
      failures = offset > before ? 1 : failures + 1;
      if (failures > retriesMax || (error instanceof RequestFailed && error.isFinal && error.status !== 429))
        throw error;
      await Bun.sleep(retryMs);
    }
  }
}
