/** `keelson snapshot save`: takes a snapshot through the REST API, downloads it and checks it. */
import { existsSync } from "node:fs";
import { constants } from "node:os";
import { dirname } from "node:path";
import { withContext } from "../../base/attempt";
import { RestClient, type RestOptions, RestUnreachable } from "../../client/rest-client";
import { StallTimer } from "../../client/stalls";
import type { ClientTls } from "../../client/tls";
import type { SnapshotJson } from "../../rest/operations/maintenance";
import {
  BadSnapshot,
  checkSnapshot,
  half,
  type Progress,
  type SnapshotFacts,
} from "../../storage/snapshot-file";
import { encrypt } from "../../base/crypto/age/stream";
import { joinSentences } from "../../base/text/sentences";
import { PartialFile } from "./partial-file";
import { loginAdviceOf } from "../login-advice";
import {
  downloadFromOperation,
  type Existing,
  type Method,
  type PathOf,
  requestOperation,
  type ResponseOf,
} from "../rest-operations";

const pollMs = 200;
/** Number of retries after a broken connection. The count is reset whenever a download makes progress. */
const retriesMax = 5;
const retryMs = 500;
/** A server that does not answer within this time is treated as unreachable, and the next one is asked. */
const answerTimeoutDefaultMs = 30_000;

const endingSignals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

interface SaveOptions {
  /** The URLs of the servers to try. The first server that answers is used. */
  readonly endpoints: readonly string[];
  readonly file: string;
  /** The Authorization header to send with each request. */
  readonly authorization: RestOptions["authorization"];
  readonly tls?: ClientTls;
  /** The member that takes the snapshot. If undefined, the member that receives the request takes it. */
  readonly member: string | undefined;
  /** Whether the member keeps a copy in its data directory, which needs disk space there. */
  readonly keep: boolean;
  /** The age recipients of the file. With any, no unencrypted byte is written to disk. */
  readonly recipients?: readonly string[];
  /** Timeout for each request. A download fails only if it makes no progress for this long. */
  readonly answerTimeoutMs?: number;
}

/** An encrypted file cannot be read back, so less is known about it. */
interface EncryptedFacts extends Pick<SnapshotFacts, "sha256" | "revision" | "warning"> {
  readonly recipients: readonly string[];
  readonly verification: "checksum";
}

type Saved = (SnapshotFacts | EncryptedFacts) & { readonly name: string; readonly member: string };

type Job = ResponseOf<"POST", "/snapshots">;

/**
 * Takes a snapshot and saves it. The file only exists if everything succeeded.
 * @throws Error with the reason.
 */
export async function save(options: SaveOptions, progress: Progress): Promise<Saved> {
  requireNewFile(options.file);
  const begun = await beginAtFirst(options);
  const { rest } = begun;
  let { job } = begun;
  // Each of three steps is a third of the progress: hashing on the member, downloading, and verifying.
  while (job.state === "running") {
    await Bun.sleep(pollMs);
    job = await pollJob(rest, job.id);
    if (job.progress?.total) progress(Math.ceil(job.progress.done / 3), job.progress.total);
  }
  if (job.result === undefined) throw new Error(`cannot take the snapshot: ${job.error ?? job.state}`);
  const { name } = job.result;
  try {
    return await downloadSnapshot(rest, job.result, options, (done, total) =>
      progress(Math.ceil((total + 2 * done) / 3), total),
    );
  } finally {
    if (!options.keep) await ask(rest, "DELETE", `/snapshots/${name}`).catch(() => undefined);
  }
}

/** Call this first, so that no member takes a snapshot that cannot be saved. */
export function requireNewFile(file: string): void {
  if (existsSync(file)) throw new BadSnapshot(`${file} already exists`);
  if (!existsSync(dirname(file))) throw new BadSnapshot(`directory ${dirname(file)} does not exist`);
}

/** Downloads a snapshot and verifies it. The file only exists if both succeeded. */
export async function downloadSnapshot(
  rest: RestClient,
  { name, member, bytes, revision, sha256 }: SnapshotJson,
  {
    file,
    recipients = [],
    answerTimeoutMs = answerTimeoutDefaultMs,
  }: Pick<SaveOptions, "file" | "recipients" | "answerTimeoutMs">,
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
    const pieces = download(rest, `/snapshots/${name}/content`, Number(bytes), answerTimeoutMs, downloading);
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

/** Asks for the state of the job. Retries when the connection breaks. */
async function pollJob(rest: RestClient, id: string): Promise<Job> {
  for (let failures = 0; ; failures++) {
    try {
      return (await ask(rest, "GET", `/jobs/${id}`)) as Job;
    } catch (error) {
      if (!(error instanceof RestUnreachable) || failures === retriesMax) throw error;
      await Bun.sleep(retryMs);
    }
  }
}

async function beginAtFirst(options: SaveOptions): Promise<{ readonly rest: RestClient; readonly job: Job }> {
  const { authorization, tls, answerTimeoutMs: timeoutMs = answerTimeoutDefaultMs } = options;
  const failures: string[] = [];
  for (const endpoint of options.endpoints) {
    const rest = new RestClient(endpoint, { authorization, tls, timeoutMs });
    try {
      return { rest, job: await begin(rest, options) };
    } catch (error) {
      if (!(error instanceof RestUnreachable)) throw error;
      failures.push(error.message);
    }
  }
  throw new Error(failures.join("; "));
}

/**
 * Starts a snapshot job. A server of release 0.1.0 always keeps a copy and rejects the field `keep`. In that case the
 * request is repeated without the field.
 */
async function begin(rest: RestClient, { member, keep }: SaveOptions): Promise<Job> {
  const wanted = member === undefined ? {} : { member };
  if (keep) return ask(rest, "POST", "/snapshots", wanted);
  try {
    return await ask(rest, "POST", "/snapshots", { ...wanted, keep });
  } catch (error) {
    if (!(error instanceof Refused) || error.status !== badRequest) throw error;
    return ask(rest, "POST", "/snapshots", wanted);
  }
}

const badRequest = 400;

/** Thrown when the server answers with an error status. */
class Refused extends Error {
  override readonly name = "Refused";

  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

/** Returns the body of a successful response, and throws for any other. */
async function ask<Verb extends Method, Path extends PathOf<Verb>>(
  rest: RestClient,
  method: Verb,
  path: Existing<Verb, Path>,
  json?: unknown,
): Promise<ResponseOf<Verb, Path>> {
  const { status, text, body, problem } = await requestOperation(rest, method, path, json);
  if (body !== undefined) return body;
  const summary = `${method} ${path} at ${rest.endpoint} returned status ${status}`;
  if (problem !== undefined) {
    // The server's advice on logging in is written for HTTP clients.
    const fix = loginAdviceOf({ status, problem }) ?? problem.fix;
    const texts = [problem.detail, fix].filter((part) => typeof part === "string");
    throw new Refused(status, `${summary}: ${joinSentences(...texts)}`.trimEnd());
  }
  const start = JSON.stringify(text.slice(0, 100).trim());
  throw new Error(`${summary} ${start}; check that the endpoint is a Keelson member, not etcd or a proxy`);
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
  rest: RestClient,
  path: `/snapshots/${string}/content`,
  bytes: number,
  timeoutMs: number,
  progress: Progress,
): AsyncIterable<Uint8Array> {
  let failures = 0;
  for (let offset = 0; offset < bytes;) {
    const before = offset;
    try {
      const timer = new StallTimer();
      const answer = await timer.within(timeoutMs, downloadFromOperation(rest, path, offset, timer.signal));
      if (answer.status !== 206 || answer.body === null) {
        throw new Error(
          `the download failed with status ${answer.status}: ${await timer.within(timeoutMs, answer.text())}`,
        );
      }
      for await (const piece of timer.chunksOf(answer, timeoutMs)) {
        yield piece;
        progress((offset += piece.length), bytes);
      }
      if (offset === before) throw new Error("the download ended early");
    } catch (error) {
      failures = offset > before ? 1 : failures + 1;
      if (failures > retriesMax) throw error;
      await Bun.sleep(retryMs);
    }
  }
}
