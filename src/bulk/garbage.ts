/**
 * Collects garbage during a long loop over keys. The runtime waits until there is up to twice as much garbage as live data,
 * and the buffers of a file or a plan count as live data. So without this, they would need three times their size.
 */

const bytesPerCollection = 16 * 1024 ** 2;
/** Roughly the garbage of handling one key, in addition to the copies of its bytes. */
const bytesPerKey = 1024;
const copiesPerByte = 3;

/**
 * Returns a function to call after each key, with the size of the key and its value. A "full" collection blocks the thread,
 * so it is only for Workers.
 */
export function garbageCollector(scope: "young" | "full"): (bytes: number) => void {
  let garbageBytes = 0;
  return (bytes) => {
    garbageBytes += bytesPerKey + copiesPerByte * bytes;
    if (garbageBytes < bytesPerCollection) return;
    garbageBytes = 0;
    Bun.gc(scope === "full");
  };
}
