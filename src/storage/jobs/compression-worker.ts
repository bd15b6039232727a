/** The Worker that compresses values before they are applied. It gets a message whenever tasks were submitted. */
import type { Dictionary } from "../../base/compression/lz77";
import { type CompressionQueue, drain } from "./compression-queue";
import { lowerPriority } from "./pace";

const dictionaries: Dictionary[] = [];
let queue: CompressionQueue;

// The main thread compresses any value that is not ready in time, so this thread needs only idle CPU time.
lowerPriority();

// The first message carries the queue.
addEventListener("message", ({ data }: MessageEvent<CompressionQueue | null>) => {
  queue = data ?? queue;
  drain(queue, dictionaries);
});
