/**
 * Provides a Keelson that has the leaping clock and the faults of the backup directory. The sources and releases up to
 * 0.6.0 preload these modules. Later executables load no code from outside, so `preloaded-main.ts` is compiled instead.
 */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { keelsonVersion } from "../../src/base/version";
import type { Compiler } from "../../src/release/compile";
import { compileProgram, compilerOf } from "./executable";
import { runToEnd } from "./install";

export interface Preloaded {
  /** Empty for the sources. */
  readonly executable: string;
  readonly env: Readonly<Record<string, string>>;
  /** Set if the executable was compiled with the modules. */
  readonly compiler?: Compiler;
}

const modules = ["leaping-clock.ts", "../faults/everything/outside/directory-preload.ts"];

/** The path is kept in the environment, so that child processes do not compile again. */
export function preloadedBuild(compiler: Compiler): Preloaded {
  const variable = `TEST_PRELOADED_${compiler.toUpperCase()}`;
  if (!existsSync(process.env[variable] ?? ""))
    process.env[variable] = compileProgram(join(import.meta.dir, "preloaded-main.ts"), compiler);
  return { executable: resolve(process.env[variable]!), env: {}, compiler };
}

/** Returns what to run in place of `executable`. */
export function preloaded(executable = process.env["KEELSON_BINARY"] ?? ""): Preloaded {
  const compiler = executable === "" ? undefined : compilerOf(executable);
  if (compiler === undefined) {
    const flags = modules.map((path) => `--preload=${join(import.meta.dir, path)}`);
    return { executable, env: { BUN_OPTIONS: flags.join(" ") } };
  }
  if (!runToEnd([executable, "--version"]).includes(`keelson Version: ${keelsonVersion}\n`))
    throw new Error(`${executable} cannot preload modules: run this test in a checkout of its version`);
  return preloadedBuild(compiler);
}
