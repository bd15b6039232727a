/** Provides the executable. It is what users run, and starts with a third of the CPU time that the sources need. */
import { chmodSync } from "node:fs";
import { basename, join } from "node:path";
import type { Compiler } from "../../src/release/compile";
import { progress, runToEnd } from "./install";
import { isQuickLevel } from "./level";
import { scratchDir } from "./server";

export function buildExecutable(compiler: Compiler = "aot"): string {
  if (isQuickLevel) throw new Error("npm test must not build the executable: declare the test with slowTest");
  const folder = scratchDir("executable");
  // Some tests run it as another user.
  chmodSync(folder, 0o755);
  const executable = join(folder, "keelson");
  const flags = compiler === "jit" ? ["--jit"] : [];
  progress(runToEnd([process.execPath, "src/build.ts", ...flags, "--outfile", executable]).trim());
  return executable;
}

/** Compiles another entry point with the options of the product, and returns the executable. */
export function compileProgram(entry: string, compiler: Compiler): string {
  const executable = join(scratchDir("executable"), "keelson");
  progress(`compiling ${basename(entry)} (${compiler.toUpperCase()})`);
  runToEnd([process.execPath, "test/tools/compile-program.ts", entry, executable, compiler]);
  return executable;
}

/** Returns the compiler (AOT or JIT) that an executable reports in `--version`. */
export function compilerOf(executable: string): Compiler | undefined {
  const name = /^Compiler: (AOT|JIT)$/m.exec(runToEnd([executable, "--version"]))?.[1];
  return name?.toLowerCase() as Compiler | undefined;
}
