/** Runs commands inside the test's process. */
import { spyOn } from "bun:test";
import * as fs from "node:fs";
import type { Environment } from "../../config/parse";
import type { Command } from "./command-line";
import { runProgram } from "./program";

export interface Ended {
  readonly code: number;
  readonly out: string;
  readonly error: string;
}

let previous: Promise<unknown> = Promise.resolve();

/** Runs a command and captures its output. Calls run one after another, because they share the file descriptors. */
export function runCaptured(
  name: string,
  root: Command,
  words: readonly string[],
  environment: Environment = {},
): Promise<Ended> {
  const ended = Promise.allSettled([previous]).then(async () => {
    const original = fs.writeSync;
    const texts = { out: "", error: "" };
    const capture = (descriptor: number, bytes: Uint8Array, ...rest: number[]): number => {
      if (descriptor > 2) return original(descriptor, bytes, ...rest);
      texts[descriptor === 1 ? "out" : "error"] += Buffer.from(bytes).toString();
      return bytes.length;
    };
    using _ = spyOn(fs, "writeSync").mockImplementation(capture as typeof original);
    return { code: await runProgram(name, root, words, environment), ...texts };
  });
  previous = ended;
  return ended;
}
