/** The one place that decides when missing or odd data counts as damage, and when a broken read is continued. */
import { systemClock } from "../base/system";
import { BackupError, isDamage } from "./backup-error";
import type { Store } from "./store";

/** The pauses before the repeats, as shares of `Store.staleMs`. */
const pauseShares = [0.1, 0.3, 0.6];
/** Downloads cost time and money, so a larger file is read again only once. */
const smallBytesMax = 8 * 1024 ** 2;
const confirmedMax = 1_000;
/** The damage that was last confirmed for each subject. Otherwise one bad manifest would delay every listing. */
const confirmedByStore = new WeakMap<Store, Map<string, string>>();

interface Question<Result> {
  /** The size of what is read. */
  readonly bytes?: number;
  /** Describes what is missing from a result. The read is then repeated, and its last result is returned. */
  readonly doubtOf?: (result: Result) => string | undefined;
}

/**
 * Runs `read`, and repeats it while it finds something damaged or missing, until the destination cannot be out of date
 * any more. `subject` identifies what is read. `read` must clean up after a failure.
 */
export async function askAgain<Result>(
  store: Store,
  subject: string,
  read: (isRepeat: boolean) => Promise<Result>,
  { bytes = 0, doubtOf }: Question<Result> = {},
): Promise<Result> {
  const confirmed = confirmedByStore.getOrInsertComputed(store, () => new Map());
  const shares = bytes > smallBytesMax ? [1] : pauseShares;
  for (let repeats = 0; ; repeats++) {
    const answer = read(repeats > 0);
    const doubt = await answer.then(
      (result) => doubtOf?.(result),
      (error: unknown) => (isDamage(error) ? error.message : undefined),
    );
    if (doubt === undefined) confirmed.delete(subject);
    else if (repeats === shares.length) confirmed.set(subject, doubt);
    if (confirmed.get(subject) === doubt) {
      if (confirmed.size > confirmedMax) confirmed.clear();
      return answer;
    }
    await pause(store, shares[repeats]! * (store.staleMs ?? 0));
  }
}

export async function pause({ clock = systemClock }: Pick<Store, "clock">, delayMs: number): Promise<void> {
  if (delayMs > 0) await new Promise<void>((resolve) => void clock.after(delayMs, resolve));
}

/** Streams from `offset`, and continues after a failure if `mayContinue` agrees. It gets the failures since the last chunk. */
export async function* resuming(
  read: (offset: number) => AsyncIterable<Uint8Array>,
  offset: number,
  mayContinue: (error: BackupError, failures: number) => Promise<boolean>,
): AsyncIterable<Uint8Array> {
  for (let failures = 0; ;) {
    try {
      for await (const chunk of read(offset)) {
        [offset, failures] = [offset + chunk.length, 0];
        yield chunk;
      }
      return;
    } catch (error) {
      if (!(error instanceof BackupError) || error.kind !== "unavailable") throw error;
      if (!(await mayContinue(error, ++failures))) throw error;
    }
  }
}
