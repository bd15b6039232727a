/** Random IDs of traces and spans. */
import { randomBytes } from "node:crypto";

/** A call of the random generator costs more than a span, so IDs are taken from a pool. */
const poolBytes = 8 * 1024;
let pool: Buffer = Buffer.alloc(0);
let usedBytes = 0;

function randomId(bytes: number): Buffer {
  if (usedBytes + bytes > pool.length) [pool, usedBytes] = [randomBytes(poolBytes), 0];
  return pool.subarray(usedBytes, (usedBytes += bytes));
}

export const newTraceIdHex = (): string => randomId(16).toString("hex");
export const newSpanId = (): Uint8Array => randomId(8);
