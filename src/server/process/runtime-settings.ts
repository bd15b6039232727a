/**
 * Starts the executable again with settings for the runtime's memory management and threads. The runtime reads them
 * only from the environment, before any of our code runs. The process keeps its id, name, arguments and inherited
 * descriptors.
 */
import { ptr } from "bun:ffi";
import { readdirSync, readlinkSync } from "node:fs";
import { availableParallelism, totalmem } from "node:os";
import { attempt } from "../../base/attempt";
import { openLibrary } from "../../storage/libc";
import { syncsMax } from "../../storage/wal/sync-overlap";

const memoryBytes = Math.min(totalmem(), process.constrainedMemory() || Infinity);
const purgeDelayMs = memoryBytes < 1024 ** 3 ? "100" : "1000";

/**
 * By default, the runtime lets the heap double until the process has 80 % of its memory limit. The memory that requests
 * may reserve would not fit beside that much garbage.
 */
export const earlyCollectionSettings = {
  BUN_JSC_smallHeapRAMFraction: "0.4",
  BUN_JSC_mediumHeapRAMFraction: "0.5",
  BUN_JSC_criticalGCMemoryThreshold: "0.6",
};

/**
 * With 16 GiB of memory or more, the runtime lets the heap grow to three times its live size before it collects
 * garbage. With less, the factor is two. A factor of three would add 900 MB of garbage to the key index of three
 * million keys. So these settings keep that factor only for small heaps, where it saves the most collections. To decide
 * whether a heap is small, the runtime uses the resident memory of the process, which under load is several times the
 * live heap.
 */
function heapGrowthSettings(): Record<string, string> {
  if (memoryBytes < 16 * 1024 ** 3) return earlyCollectionSettings;
  return {
    BUN_JSC_heapGrowthFunctionThresholdInMB: String(2 ** 31 - 1),
    BUN_JSC_smallHeapRAMFraction: ((512 * 1024 ** 2) / memoryBytes).toFixed(8),
    BUN_JSC_smallHeapGrowthFactor: "3",
    BUN_JSC_mediumHeapGrowthFactor: "1.5",
    // With a growth factor of 1.5, the default ratio of 1/3 would make every second collection a full one.
    BUN_JSC_minEdenToOldGenerationRatio: "0.3",
  };
}

export const runtimeSettings: Readonly<Record<string, string>> = {
  // The default is one thread per core. Syncs of the log must not wait for each other, or for compression.
  UV_THREADPOOL_SIZE: String(Math.max(syncsMax + 2, availableParallelism())),
  // By default, two timers each start a collection about every second, even if little was allocated. A collection
  // pauses the event loop for about 3 ms, so in a cluster of three members more than 1 % of the writes would wait for
  // one. Longer intervals than these leave 30 MB more garbage, and save no measurable CPU time. The second timer
  // adapts to the rate of allocation, and matters only under load.
  BUN_GC_TIMER_INTERVAL: "3000",
  BUN_JSC_percentCPUPerMBForEdenTimer: "0.001",
  // The data of requests that are in progress during a young collection stays until a full one, so full collections
  // run more often than by default.
  BUN_JSC_percentCPUPerMBForFullTimer: "0.001",
  // Return freed memory to the system after a second instead of 100 ms. Under load, it is reused within that time.
  // The delay keeps about 30 MB more resident, so it stays at 100 ms if the memory limit is below 1 GiB.
  MIMALLOC_PURGE_DELAY: purgeDelayMs,
  MIMALLOC_PURGE_HOLES_MIN_INTERVAL: purgeDelayMs,
  ...heapGrowthSettings(),
};

const calls = {
  execve: { args: ["ptr", "ptr", "ptr"], returns: "i32" },
  fcntl: { args: ["i32", "i32", "i32"], returns: "i32" },
  getauxval: { args: ["u64"], returns: "ptr" },
} as const;
/** AT_EXECFN: the path by which the program was started. The process is named after it, even if it is a link. */
const executedPath = 31;
/** F_SETFD */
const setDescriptorFlags = 2;

/** The strings that C code points to. They must not be collected before the call. */
const retained: Buffer[] = [];

function cStringsOf(texts: readonly string[]): BigUint64Array {
  const strings = texts.map((text) => Buffer.from(`${text}\0`));
  retained.push(...strings);
  return BigUint64Array.from([...strings.map((string) => BigInt(ptr(string))), 0n]);
}

/**
 * Lists the file descriptors that must stay open across `execve`, because a flag may refer to one, as in
 * `--config-file <(…)`. The runtime's own descriptors are anonymous inodes, and are left out.
 */
function inheritedDescriptors(): number[] {
  return readdirSync("/proc/self/fd")
    .map(Number)
    .filter((descriptor) => {
      // The descriptor of the listing itself is closed by now.
      return attempt(() => !readlinkSync(`/proc/self/fd/${descriptor}`).startsWith("anon_inode:")) ?? false;
    });
}

/**
 * Re-executes the program with `runtimeSettings` in its environment. Call this before anything is read or opened.
 * Variables that are already set take precedence. The function returns only if all of them are set, or if the program
 * cannot be re-executed. In that case the runtime's defaults apply.
 */
export function applyRuntimeSettings(): void {
  if (process.platform !== "linux" || !Bun.isStandaloneExecutable) return;
  if (Object.keys(runtimeSettings).every((name) => name in process.env)) return;
  const environment = Object.entries({ ...runtimeSettings, ...process.env }).map((pair) => pair.join("="));
  try {
    // `process.execve` would close the inherited descriptors.
    const { execve, fcntl, getauxval } = openLibrary(calls);
    for (const descriptor of inheritedDescriptors()) fcntl(descriptor, setDescriptorFlags, 0);
    execve(
      getauxval(executedPath),
      cStringsOf([process.argv0, ...process.argv.slice(2)]),
      cStringsOf(environment),
    );
  } catch {
    // The C library or /proc is missing. The settings only affect performance.
  }
}
