/**
 * Forces a garbage collection when the server becomes idle after load. The runtime starts a collection only when the
 * program allocates memory, so up to half of an idle process's heap could remain garbage. The collection runs in the
 * background; with a million keys it blocks the event loop for a few milliseconds at a time.
 */
import { heapBytes, startFullCollection } from "./full-collection";

/** The system calls that this module needs. */
interface IdleCollectorPorts {
  /** Processor time used by the event loop's thread, in milliseconds. */
  cpuMs(): number;
  /** The heap's size after the last collection. */
  heapBytes(): number;
  /** Starts a garbage collection in the background. */
  collect(scope: "young" | "full"): void;
  /** Calls `work` at this interval until the returned function is called. */
  every(intervalMs: number, work: () => void): () => void;
}

const checkIntervalMs = 100;
/** The event loop counts as idle when it uses less than this share of a processor. */
const idleShare = 0.2;
/** A collection starts when this many checks in a row have found the event loop idle. */
const idleChecksMin = 3;
/**
 * After the first collection, a second one starts when this many more checks have found the event loop idle. It is
 * needed because the first `collect()` may merely finish a collection that began under load. That collection misses all
 * garbage that was allocated while it ran.
 */
const repeatAfterChecks = 8;
/**
 * A collection is forced only if the event loop has been busy for this long since the previous collection. The
 * threshold is low, because one second of puts already leaves 250 MB of garbage.
 */
const workMs = 300;
/** While the event loop is idle, each check multiplies `busyMs` by this factor. That halves it every seven seconds. */
const forgetting = 0.99;

/**
 * The second collection is a full one if the heap has grown by this factor since the last full one. A full collection
 * visits every key, which is too costly to repeat after each burst of reads.
 */
const fullGrowth = 1.1;
/** A full collection pauses requests for about 10 ms, so it is forced only while CPU usage is below this fraction. */
const quietShare = 0.08;
/** The runtime does not report the end of a collection. It is assumed to be over after this many checks. */
const measureAfterChecks = 20;

/** Starts the checks. The returned function stops them. */
export function startIdleCollector(ports: IdleCollectorPorts = systemPorts): () => void {
  let lastMs = ports.cpuMs();
  let busyMs = 0;
  let idle = 0;
  let repeatIn = 0;
  let liveBytes = ports.heapBytes();
  let measureIn = 0;
  const collectAgain = (share: number): void => {
    const bytes = ports.heapBytes();
    liveBytes = Math.min(liveBytes, bytes);
    const isFullDue = share < quietShare && measureIn === 0 && bytes > liveBytes * fullGrowth;
    if (!isFullDue) return ports.collect("young");
    measureIn = measureAfterChecks;
    ports.collect("full");
  };
  return ports.every(checkIntervalMs, () => {
    if (measureIn > 0 && --measureIn === 0) liveBytes = ports.heapBytes();
    const nowMs = ports.cpuMs();
    const share = (nowMs - lastMs) / checkIntervalMs;
    idle = share < idleShare ? idle + 1 : 0;
    if (idle === 0) busyMs += nowMs - lastMs;
    // Decay the busy time, so that short bursts of a light load do not add up to a forced collection.
    else if (idle > idleChecksMin) busyMs *= forgetting;
    lastMs = nowMs;
    if (idle < idleChecksMin) repeatIn = 0;
    else if (busyMs >= workMs) {
      busyMs = 0;
      repeatIn = repeatAfterChecks;
      ports.collect("young");
    } else if (repeatIn > 0 && --repeatIn === 0) collectAgain(share);
  });
}

const systemPorts: IdleCollectorPorts = {
  cpuMs: () => {
    const { user, system } = process.threadCpuUsage();
    return (user + system) / 1_000;
  },
  heapBytes,
  collect: (scope) => void (scope === "full" ? startFullCollection() : Bun.gc(false)),
  every: (intervalMs, work) => {
    const timer = setInterval(work, intervalMs);
    timer.unref();
    return () => clearInterval(timer);
  },
};
