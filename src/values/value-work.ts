/** Decoding and diffs for pages. Cheap work runs on the event loop, and everything else in a Worker. */
import { Problem } from "../api/http/problem";
import type { BrokenSyntax } from "./broken-syntax";
import { decode, type Decoded, type ViewName } from "./decoders";
import { type Diff, diffOf } from "./line-diff";
import { briefChanges, type Changes, type Difference, type Value } from "./value-difference";
import type { ValueFunctions } from "./value-worker";
import { WorkerCalls } from "./worker-calls";

const valueWorker = new WorkerCalls<ValueFunctions>(
  () => new Worker(new URL("./value-worker.ts", import.meta.url)),
  { timeoutMs: 30_000, idleMs: 20_000 },
);

/** Input up to this size takes a few milliseconds at most, unless the `yaml` library is involved. */
const inlineBytesMax = 4 * 1024;

const isSmall = (before: Value, after?: Value): boolean =>
  (before?.length ?? 0) + (after?.length ?? 0) <= inlineBytesMax;

/** Returns a copy if `bytes` is a view. Sending a view to a Worker would copy its whole buffer. */
function trimmed<Bytes extends Value>(bytes: Bytes): Bytes | Uint8Array {
  return bytes === undefined || bytes.length === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes);
}

export async function decodeValue(value: Uint8Array, view: ViewName): Promise<Decoded> {
  const isCostly = view === "yaml" || view === "kubernetes" || (view === "json" && !isSmall(value));
  if (!isCostly) return decode(value, view);
  try {
    return await valueWorker.call("decode", trimmed(value), view);
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    return { ok: false, reason: error.message };
  }
}

export async function lineDiff(before: Uint8Array, after: Uint8Array): Promise<Diff> {
  return isSmall(before, after)
    ? diffOf(before, after)
    : valueWorker.call("diffOf", trimmed(before), trimmed(after));
}

export async function checkSyntax(before: Uint8Array, after: Uint8Array): Promise<BrokenSyntax | undefined> {
  // Every object, mapping and list contains one of these characters.
  const mayBeStructured = [..."{[:-?"].some((mark) => before.includes(mark.charCodeAt(0)));
  return mayBeStructured ? valueWorker.call("brokenSyntax", trimmed(before), trimmed(after)) : undefined;
}

export function valueDifference(before: Value, after: Value): Promise<Difference> {
  return valueWorker.call("fullDifference", trimmed(before), trimmed(after));
}

export function briefDifference(before: Value, after: Value): Promise<Changes | "kubernetes" | "binary"> {
  return isSmall(before, after)
    ? briefChanges(before, after)
    : valueWorker.call("briefChanges", trimmed(before), trimmed(after));
}
