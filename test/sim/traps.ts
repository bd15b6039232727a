/**
 * While the traps are set, any use of real time, randomness or files throws an error. So a simulated run
 * cannot depend on them unnoticed.
 */
import * as fs from "node:fs";
import * as zlib from "node:zlib";
import { spyOn } from "bun:test";

function trap(name: string): () => never {
  return () => {
    throw new Error(`${name} was used inside the virtual world; go through src/member/ports.ts`);
  };
}

const clocks = [
  [globalThis, "setTimeout"],
  [globalThis, "setInterval"],
  [globalThis, "setImmediate"],
  [globalThis, "fetch"],
  [Date, "now"],
  [performance, "now"],
  [Math, "random"],
  [crypto, "getRandomValues"],
  [crypto, "randomUUID"],
] as const;

const files = [
  "openSync",
  "readSync",
  "writeSync",
  "fdatasyncSync",
  "fsyncSync",
  "readFileSync",
  "writeFileSync",
  "readdirSync",
  "mkdirSync",
  "renameSync",
  "unlinkSync",
  "statfsSync",
  "open",
  "fdatasync",
  "fsync",
] as const;

type Compress = (bytes: Uint8Array, options: zlib.ZlibOptions, done: zlib.CompressCallback) => void;

const realSetImmediate = setImmediate;

/**
 * Ends the turn of the event loop. Only then does the runtime emit `unhandledRejection` for each rejected promise
 * without a handler. The planted bug `hash-awaited-late` is no longer found if that changes.
 */
export function emitUnhandledRejections(): Promise<void> {
  return new Promise((resolve) => void realSetImmediate(resolve));
}

/** Sets the traps, and returns a function that removes them. */
export function setTraps(): () => void {
  // An executable cannot replace the exports of a module. Its runs are compared with those of the sources instead.
  if (Bun.isStandaloneExecutable) return () => {};
  const spies = [
    ...clocks.map(([owner, name]) =>
      spyOn(owner as unknown as Record<string, (...rest: unknown[]) => unknown>, name).mockImplementation(
        trap(name),
      ),
    ),
    ...files.map((name) =>
      spyOn(fs as unknown as Record<string, (...rest: unknown[]) => unknown>, name).mockImplementation(
        trap(`node:fs ${name}`),
      ),
    ),
    // Compression would finish in another thread, at an unpredictable time.
    ...(["gzip", "gunzip"] as const).map((name) =>
      spyOn(zlib as unknown as Record<string, Compress>, name).mockImplementation((bytes, options, done) =>
        done(null, zlib[`${name}Sync`](bytes, options)),
      ),
    ),
  ];
  return () => {
    for (const spy of spies) spy.mockRestore();
  };
}
