/** Provides the executable. It is what users run, and starts with a third of the CPU time that the sources need. */
import { chmodSync } from "node:fs";
import { join } from "node:path";
import { progress, runToEnd } from "./install";
import { isQuickLevel } from "./level";
import { scratchDir } from "./server";

export function buildExecutable(): string {
  if (isQuickLevel) throw new Error("npm test must not build the executable: declare the test with slowTest");
  const folder = scratchDir("executable");
  // Some tests run it as another user.
  chmodSync(folder, 0o755);
  const executable = join(folder, "keelson");
  progress(runToEnd([process.execPath, "src/build.ts", "--outfile", executable]).trim());
  return executable;
}
