/**
 * While the traps are set, any use of real time, randomness or files throws an error. So a simulated run
 * cannot depend on them unnoticed.
 */
import * as fs from "node:fs";
import * as zlib from "node:zlib";
import { expect, spyOn } from "bun:test";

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

function nothing(): void {}

/**
 * Makes the runtime emit `unhandledRejection` now for each rejected promise without a handler. It normally does so at
 * the end of an event-loop turn, and a whole simulated run is one turn. `toThrow` has this side effect; the planted bug
 * `hash-awaited-late` is no longer found if that changes.
 */
export function emitUnhandledRejections(): void {
  expect(nothing).not.toThrow();
}

/** Sets the traps, and returns a function that removes them. */
export function setTraps(): () => void {
  // An executable cannot replace the exports of a module. Its runs are compared with those of the sources instead.
  if (Bun.isStandaloneExecutable) return nothing;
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
