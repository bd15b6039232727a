/** Simulated compression and CPU load, in virtual time. */
import { type Compress, compressionLevel } from "../../src/base/compression/zstd";
import type { Clock } from "../../src/base/ports";

/** Longer input takes longer, so compressions may end in another order than they began. */
export function compressOn(clock: Clock): Compress {
  return (bytes) =>
    new Promise((resolve) => {
      const durationMs = Math.min(2, bytes.length / 2_000);
      clock.after(durationMs, () => resolve(Bun.zstdCompressSync(bytes, { level: compressionLevel })));
    });
}

/** Implements `Clock.processorBusyMs`. `shareAt` is the load since the previous call. */
export function busyTimeOf(
  clock: Pick<Clock, "monotonicMs">,
  shareAt: (atMs: number) => number,
): () => number {
  let [lastMs, busyMs] = [0, 0];
  return () => {
    const atMs = clock.monotonicMs();
    busyMs += (atMs - lastMs) * shareAt(atMs);
    lastMs = atMs;
    return busyMs;
  };
}
