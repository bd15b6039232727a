/** Renews a lease in the background, on behalf of a client that waits. */

/** Renewals start at multiples of this time, so that those of many waiters share one request to the leader. */
const tickMs = 250;
/** `setTimeout` cannot wait for a third of the longest TTL. */
const intervalMsMax = 3_600_000;

/**
 * Calls `renew` now, because the lease may be about to expire, and then three times per TTL. `renew` returns the TTL in
 * seconds, or 0 if the lease no longer exists. A failed renewal is retried, because the lease outlasts a leader change.
 * Returns a function that stops the renewals.
 */
export function keepAlive(renew: () => number | Promise<number>): () => void {
  let timer: ReturnType<typeof setTimeout> | undefined;
  let isStopped = false;
  const run = async (): Promise<void> => {
    let intervalMs = tickMs;
    try {
      const ttlSeconds = await renew();
      if (ttlSeconds === 0) return;
      intervalMs = Math.min((ttlSeconds * 1_000) / 3, intervalMsMax);
    } catch {
      // If no renewal succeeds, the lease expires. That deletes the waiter's key, which ends the wait.
    }
    if (!isStopped) timer = setTimeout(run, intervalMs - ((performance.now() + intervalMs) % tickMs));
  };
  void run();
  return () => {
    isStopped = true;
    clearTimeout(timer);
  };
}
