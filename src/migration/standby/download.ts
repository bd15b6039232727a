/**
 * Downloads a snapshot without endangering the source. While etcd sends one, it cannot reuse the pages that writes and
 * compactions free, so its database grows, and a defragmentation blocks its writes.
 */
import { messageOf } from "../../base/errors";
import { bytesOf, spanOf, written } from "../../base/text/format";
import type { Progress } from "../../storage/snapshot-file";
import { sleep } from "../ports";
import type { SourceSnapshot } from "../target";
import type { Session } from "./session";
import type { SourceStatus } from "./source-status";

/** etcd commits to its database at this interval. */
const checkMs = 100;
/** Well below the 7 s after which etcd fails a blocked write. */
const statusTimeoutMs = 3_000;
/** The first request ends at this deadline. After `trialMs`, the speeds of the link and of the growth are known. */
const firstDeadlineMs = 30_000;
const trialMs = 10_000;

type Space = Pick<SourceStatus, "sizeBytes" | "usedBytes" | "quotaBytes">;

/**
 * By how much the used part of the database may grow during a download: half of what the file may still grow by, and a
 * quarter of its free pages. Large values may not fit into those, and the file stays enlarged after an abandoned download.
 * If they counted fully, each further attempt would bring it closer to the quota.
 */
function allowanceOf({ sizeBytes, usedBytes, quotaBytes }: Space): number {
  // Without free pages, this lets a source with an unknown quota grow by a fifth.
  const limitBytes = quotaBytes ?? 1.4 * usedBytes;
  if (limitBytes < 0) return Infinity;
  return Math.max(0, limitBytes - sizeBytes) / 2 + (sizeBytes - usedBytes) / 4;
}

/** The file may grow although it has free pages, if a large value fits into none of the gaps. */
export function exceedsAllowance(start: Space, now: Space): boolean {
  const usedBytesMax = start.usedBytes + allowanceOf(start);
  return now.usedBytes > usedBytesMax || now.sizeBytes > Math.max(start.sizeBytes, usedBytesMax);
}

/**
 * If the link fails silently, the standby cannot cancel the download, and etcd may not notice for many minutes. So the
 * request has a deadline, at which etcd ends it. This returns the deadline for a download that takes `neededMs`, or
 * undefined if the source does not have enough space for that. Even with space it is short, because a defragmentation
 * would block writes until then.
 */
export function deadlineFor(start: Space, growthBytesPerMs: number, neededMs: number): number | undefined {
  const allowedMs = growthBytesPerMs > 0 ? allowanceOf(start) / growthBytesPerMs : Infinity;
  return neededMs > allowedMs ? undefined : Math.ceil(Math.min(1.5 * allowedMs, 2 * neededMs));
}

class NeedsLaterDeadline extends Error {
  constructor(readonly deadlineMs: number) {
    super("the download needs a later deadline");
  }
}

/** How one request is supervised. */
interface Limits {
  readonly deadlineMs?: number;
  readonly statusTimeoutMs?: number;
  /** If set, the request is judged from `trialMs` on. */
  readonly isTrial?: boolean;
}

export class GuardedDownload {
  #doneShare = 0;

  /** `start` is the source's status before the download. */
  constructor(
    private readonly session: Session,
    private readonly start: SourceStatus,
    private readonly progress: Progress,
  ) {}

  async run(): Promise<SourceSnapshot> {
    // Keelson's writes never wait for a snapshot, and it may take long to send the first byte.
    if (await this.session.control.isKeelson()) return this.#request({});
    try {
      return await this.#request({ deadlineMs: firstDeadlineMs, statusTimeoutMs, isTrial: true });
    } catch (error) {
      if (!(error instanceof NeedsLaterDeadline)) throw error;
      return this.#request({ deadlineMs: error.deadlineMs, statusTimeoutMs });
    }
  }

  async #request(limits: Limits): Promise<SourceSnapshot> {
    const { source, downloads } = this.session;
    const ended = new AbortController();
    const signal = AbortSignal.any([source.signal, ended.signal]);
    this.#doneShare = 0;
    const progress: Progress = (doneBytes, totalBytes) => {
      this.#doneShare = doneBytes / Math.max(1, totalBytes);
      this.progress(doneBytes, totalBytes);
    };
    this.#guard(limits, signal).catch((error: unknown) => ended.abort(error));
    try {
      return await downloads.take(source, progress, { signal, deadlineMs: limits.deadlineMs });
    } catch (error) {
      signal.throwIfAborted();
      throw error;
    } finally {
      ended.abort();
    }
  }

  /** Throws if the request has to be canceled. */
  async #guard(limits: Limits, signal: AbortSignal): Promise<never> {
    const { control } = this.session;
    const { clock } = control;
    const startedAtMs = clock.monotonicMs();
    for (;;) {
      await sleep(clock, checkMs, signal);
      const now = await control.status(limits.statusTimeoutMs).catch((error: unknown) => {
        throw new Error(
          `the download was abandoned, because it may be blocking the source, which did not report its status (${messageOf(error)})`,
        );
      });
      if (exceedsAllowance(this.start, now))
        throw this.#lackOfSpace(`has grown to ${written(bytesOf(now.usedBytes))}`);
      const elapsedMs = clock.monotonicMs() - startedAtMs;
      if (limits.isTrial && elapsedMs >= trialMs && this.#doneShare > 0) this.#judgeTrial(elapsedMs, now);
    }
  }

  /** Throws unless the first request will complete before its deadline. */
  #judgeTrial(elapsedMs: number, now: SourceStatus): void {
    const neededMs = elapsedMs / this.#doneShare;
    if (neededMs < 0.9 * firstDeadlineMs) return;
    const deadlineMs = deadlineFor(this.start, (now.usedBytes - this.start.usedBytes) / elapsedMs, neededMs);
    if (deadlineMs !== undefined) throw new NeedsLaterDeadline(deadlineMs);
    throw this.#lackOfSpace(
      `would grow too much before the download ends, after about ${written(spanOf(neededMs))}`,
    );
  }

  #lackOfSpace(growth: string): Error {
    const { usedBytes, quotaBytes } = this.start;
    const [quota, remedy] =
      quotaBytes === undefined
        ? ["an unknown quota", "let the endpoint serve etcd's /metrics, which include the quota"]
        : [`a quota of ${written(bytesOf(quotaBytes))}`, "raise the source's --quota-backend-bytes"];
    return new Error(
      `the download was abandoned to protect the source, whose database had ${written(bytesOf(usedBytes))} in use with ${quota}, and ${growth}; ${remedy}, or use a faster link`,
    );
  }
}
