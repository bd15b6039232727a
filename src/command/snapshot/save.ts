/** `keelson snapshot save`: takes a snapshot through the REST API, downloads it and checks it. */
import { closeSync, existsSync, fsyncSync, openSync, renameSync, rmSync, writeSync } from "node:fs";
import { constants } from "node:os";
import { dirname } from "node:path";
import { connectionProblem } from "../../client/connection-problem";
import { fetchServer } from "../../client/direct-fetch";
import type { ClientTls } from "../../client/tls";
import { systemDisk } from "../../storage/disk";
import { BadSnapshot, checkSnapshot, type Progress, type SnapshotFacts } from "./file";
import { messageOf } from "../../base/errors";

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
  readonly authorization: string | undefined;
  readonly tls?: ClientTls;
  /** The member that takes the snapshot. If undefined, the member that receives the request takes it. */
  readonly member: string | undefined;
  /** Whether the member keeps a copy in its data directory, which needs disk space there. */
  readonly keep: boolean;
  /** Timeout for all requests except downloads. */
  readonly answerTimeoutMs?: number;
}

interface Saved extends SnapshotFacts {
  readonly name: string;
  readonly member: string;
}

interface Job {
  readonly id: string;
  readonly state: string;
  readonly progress?: { readonly done: number; readonly total: number };
  readonly error?: string;
  readonly result?: { readonly name: string; readonly member: string; readonly bytes: string };
}

/**
 * Takes a snapshot and saves it. The file only exists if everything succeeded.
 * @throws Error with the reason.
 */
export async function save(options: SaveOptions, progress: Progress): Promise<Saved> {
  if (existsSync(options.file)) throw new BadSnapshot(`${options.file} exists already`);
  const folder = dirname(options.file);
  // Checked first, so that no member makes a snapshot that cannot be saved.
  if (!existsSync(folder))
    throw new BadSnapshot(`${folder}, where ${options.file} is to lie, does not exist`);
  const begun = await beginAtFirst(options);
  const { rest } = begun;
  let { job } = begun;
  // Each of three steps is a third of the progress: hashing on the member, downloading, and verifying.
  const third =
    (pass: number): Progress =>
    (done, total) =>
      progress(Math.ceil((pass * total + done) / 3), total);
  while (job.state === "running") {
    await Bun.sleep(pollMs);
    job = await pollJob(rest, job.id);
    if (job.progress?.total) third(0)(job.progress.done, job.progress.total);
  }
  if (job.result === undefined) throw new Error(`the snapshot could not be taken: ${job.error ?? job.state}`);
  const { name, member, bytes } = job.result;
  const partial = `${options.file}.part`;
  // Deletes the partial file on a signal. Otherwise a backup job that is often killed would fill the disk.
  const interrupted = (signal: NodeJS.Signals): never => {
    rmSync(partial, { force: true });
    process.exit(128 + constants.signals[signal]);
  };
  for (const signal of endingSignals) process.on(signal, interrupted);
  try {
    await download(rest, `/snapshots/${name}/content`, partial, Number(bytes), third(1));
    const facts = checkSnapshot(partial, third(2));
    renameSync(partial, options.file);
    // Sync the directory to make the rename durable, before the member's copy of the snapshot is deleted.
    systemDisk().syncDirectory(folder);
    return { ...facts, name, member };
  } finally {
    for (const signal of endingSignals) process.off(signal, interrupted);
    rmSync(partial, { force: true });
    if (!options.keep) await rest.ask("DELETE", `/snapshots/${name}`).catch(() => undefined);
  }
}

/** Asks for the state of the job. Retries when the connection breaks. */
async function pollJob(rest: Rest, id: string): Promise<Job> {
  for (let failures = 0; ; failures++) {
    try {
      return await rest.ask<Job>("GET", `/jobs/${id}`);
    } catch (error) {
      if (!(error instanceof Unreachable) || failures === retriesMax) throw error;
      await Bun.sleep(retryMs);
    }
  }
}

async function beginAtFirst(options: SaveOptions): Promise<{ readonly rest: Rest; readonly job: Job }> {
  const failures: string[] = [];
  for (const endpoint of options.endpoints) {
    const rest = new Rest(endpoint, options);
    try {
      return { rest, job: await begin(rest, options) };
    } catch (error) {
      if (!(error instanceof Unreachable)) throw error;
      failures.push(error.message);
    }
  }
  throw new Unreachable(failures.join("; "));
}

class Unreachable extends Error {
  override readonly name = "Unreachable";
}

/**
 * Starts a snapshot job. A server of release 0.1.0 always keeps a copy and rejects the field `keep`. In that case the
 * request is repeated without the field.
 */
async function begin(rest: Rest, { member, keep }: SaveOptions): Promise<Job> {
  const wanted = member === undefined ? {} : { member };
  if (keep) return rest.ask<Job>("POST", "/snapshots", wanted);
  try {
    return await rest.ask<Job>("POST", "/snapshots", { ...wanted, keep });
  } catch (error) {
    if (!(error instanceof Refused) || error.status !== badRequest) throw error;
    return rest.ask<Job>("POST", "/snapshots", wanted);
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

/** The REST API of one member. */
class Rest {
  readonly #headers: Readonly<Record<string, string>>;
  readonly #answerTimeoutMs: number;
  readonly #tls: ClientTls | undefined;

  constructor(
    readonly endpoint: string,
    { authorization, tls, answerTimeoutMs = answerTimeoutDefaultMs }: SaveOptions,
  ) {
    this.#headers = authorization === undefined ? {} : { authorization };
    this.#answerTimeoutMs = answerTimeoutMs;
    this.#tls = tls;
  }

  fetch(path: string, { headers, ...init }: RequestInit & { headers: Record<string, string> }) {
    const request = { ...init, headers: { ...this.#headers, ...headers } };
    return fetchServer(this.endpoint, `/api/v1${path}`, request, this.#tls);
  }

  async ask<Shape>(method: string, path: string, json?: unknown): Promise<Shape> {
    const body = json === undefined ? {} : { body: JSON.stringify(json) };
    const headers = { "content-type": "application/json" };
    const unreachable = (error: unknown): never => {
      const problem = connectionProblem(error, this.endpoint);
      throw new Unreachable(`${this.endpoint} cannot be reached: ${problem}`, { cause: error });
    };
    const signal = AbortSignal.timeout(this.#answerTimeoutMs);
    const answer = await this.fetch(path, { method, headers, signal, ...body }).catch(unreachable);
    const said = `${method} ${path} at ${this.endpoint} answered ${answer.status}`;
    const text = await answer.text().catch(unreachable);
    let found: Shape & { detail?: string; fix?: string };
    try {
      found = JSON.parse(text) as typeof found;
    } catch (error) {
      const begin = JSON.stringify(text.slice(0, 100).trim());
      throw new Error(`${said} ${begin}: is a Keelson member there, and not etcd or a proxy?`, {
        cause: error,
      });
    }
    if (answer.ok) return found;
    throw new Refused(answer.status, `${said}: ${found.detail ?? ""} ${found.fix ?? ""}`.trimEnd());
  }
}

/** Downloads a file, and resumes after a broken connection. Gives up after `retriesMax` retries without progress. */
async function download(
  rest: Rest,
  path: string,
  to: string,
  bytes: number,
  progress: Progress,
): Promise<void> {
  rmSync(to, { force: true });
  const file = openSync(to, "wx", 0o600);
  try {
    let offset = 0;
    let failures = 0;
    while (offset < bytes) {
      const before = offset;
      try {
        const answer = await rest.fetch(path, { headers: { range: `bytes=${offset}-` } });
        if (answer.status !== 206 || answer.body === null) {
          throw new Error(`the download answered ${answer.status}: ${await answer.text()}`);
        }
        for await (const piece of answer.body) {
          for (let written = 0; written < piece.length;) {
            written += writeSync(file, piece, written, piece.length - written, offset + written);
          }
          offset += piece.length;
          progress(offset, bytes);
        }
      } catch (error) {
        // Retrying helps after a broken connection, but not when the disk is full.
        if ((error as NodeJS.ErrnoException).syscall === "write") {
          throw new Error(`${to} cannot be written: ${messageOf(error)}`, { cause: error });
        }
        failures = offset > before ? 1 : failures + 1;
        if (failures > retriesMax) throw error;
        await Bun.sleep(retryMs);
      }
    }
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}
