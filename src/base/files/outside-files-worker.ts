/** The Worker of `outside-files.ts`. It uses only blocking calls, because the others would run in the shared thread pool. */
import { closeSync, constants, fstatSync, openSync, readdirSync, readSync } from "node:fs";
import { gunzipSync } from "node:zlib";
import { attempt } from "../attempt";
import { serveJobs } from "../worker-thread";
import { type FileJob, fingerprintOf } from "./outside-files";

const watchIntervalMs = 250;
/** Larger than any certificate or revocation list in practice. */
const watchedBytesMax = 16 * 1024 ** 2;

function tailOf(path: string, bytesMax: number): Uint8Array {
  let descriptor: number | undefined;
  try {
    // Without O_NONBLOCK, opening a named pipe would wait for a writer.
    descriptor = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    const { size } = fstatSync(descriptor);
    const bytes = new Uint8Array(Math.min(size, bytesMax));
    return bytes.subarray(0, readSync(descriptor, bytes, 0, bytes.length, size - bytes.length));
  } catch {
    // The file may be missing or write-only.
    return new Uint8Array(0);
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

serveJobs<FileJob>(async (job, tell) => {
  if (job.kind === "list") return attempt(() => readdirSync(job.path)) ?? [];
  if (job.kind === "fingerprint") return fingerprintOf(job.paths);
  if (job.kind !== "watch") {
    const bytes = tailOf(job.path, job.bytesMax);
    if (job.kind === "tail") return bytes;
    return attempt(() => gunzipSync(bytes, { maxOutputLength: job.bytesMax })) ?? new Uint8Array(0);
  }
  let known = job.fingerprint;
  while (Atomics.load(job.stopped, 0) === 0) {
    await Bun.sleep(watchIntervalMs);
    const current = fingerprintOf(job.paths);
    if (current === known) continue;
    known = current;
    for (const path of job.paths) tailOf(path, watchedBytesMax);
    tell(1, 1);
  }
  return undefined;
});
