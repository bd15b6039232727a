/** Temporary folders and files in the directory that `--work-dir` names. */
import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { join } from "node:path";
import { withContext } from "../attempt";

interface TemporaryPath extends Disposable {
  readonly path: string;
}

/** A new folder that only its owner may read. It is removed when it is disposed. */
export function workFolderIn(workDirectory: string): TemporaryPath {
  const path = withContext("--work-dir", () => mkdtempSync(join(workDirectory, "keelson-")));
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

/** The path for a file that is removed on disposal. On Linux it is unlinked once open, so a crash does not leave it behind. */
export function workFileIn(workDirectory: string, name: string): TemporaryPath {
  if (process.platform !== "linux") {
    const folder = workFolderIn(workDirectory);
    return { path: join(folder.path, name), [Symbol.dispose]: () => folder[Symbol.dispose]() };
  }
  using folder = workFolderIn(workDirectory);
  const file = openSync(join(folder.path, name), "wx", 0o600);
  return { path: `/proc/self/fd/${file}`, [Symbol.dispose]: () => closeSync(file) };
}
