/**
 * Provides the earlier releases, from which an upgrade to this version must work without an interruption.
 * Each is built once from the git history, and kept.
 */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { cacheDirs, exclusively, progress, repositoryDir, runToEnd, writableCacheDir } from "./install";

/** Commit and newest feature level of each release. 0.2.0 prints its version as 0.1.0. */
export const releases = {
  "0.1.0": { commit: "488421baa35f010216ac05e2df90f7da92ad182b", featureLevel: 1 },
  "0.2.0": { commit: "2c1b7407e2fbf306d428a589ae7b2d737a3f5424", featureLevel: 4 },
} as const;

export type Release = keyof typeof releases;

interface Lockfile {
  readonly packages: Readonly<Record<string, { readonly version?: string; readonly dev?: boolean }>>;
}

function git(...args: string[]): string {
  return runToEnd(["git", "-C", repositoryDir, ...args]);
}

/** Whether the packages that are installed here are those of the release. */
function hasItsPackages(released: string): boolean {
  const then = JSON.parse(git("show", `${released}:package-lock.json`)) as Lockfile;
  const now = JSON.parse(readFileSync(join(repositoryDir, "package-lock.json"), "utf8")) as Lockfile;
  return Object.entries(then.packages).every(
    ([path, { version, dev }]) => path === "" || dev === true || now.packages[path]?.version === version,
  );
}

function build(released: string, target: string): void {
  try {
    git("cat-file", "-e", `${released}^{commit}`);
  } catch (error) {
    throw new Error(
      `the release ${released} cannot be built, because its commit is not in this clone; fetch the whole history with ` +
        "git fetch --unshallow (in a workflow: actions/checkout with fetch-depth: 0)",
      { cause: error },
    );
  }
  const scratch = mkdtempSync(join(writableCacheDir(), "building-"));
  progress(`building the release ${released.slice(0, 7)} (seconds, once)`);
  try {
    runToEnd(["sh", "-c", 'git -C "$0" archive "$1" | tar -x -C "$2"', repositoryDir, released, scratch]);
    if (hasItsPackages(released))
      symlinkSync(join(repositoryDir, "node_modules"), join(scratch, "node_modules"));
    // Without their scripts: the build runs in the runtime of this process.
    else
      runToEnd(["npm", "ci", "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund"], { cwd: scratch });
    runToEnd([process.execPath, "src/build.ts"], { cwd: scratch });
    renameSync(join(scratch, "dist/keelson"), target);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Returns the path of the release's executable, and builds it if necessary. */
export function ensureReleased(release: Release): string {
  const released = releases[release].commit;
  const name = `keelson-${released.slice(0, 7)}`;
  const found = cacheDirs()
    .map((dir) => join(dir, name))
    .find((path) => existsSync(path));
  if (found !== undefined) return found;
  const target = join(writableCacheDir(), name);
  mkdirSync(writableCacheDir(), { recursive: true });
  exclusively(() => existsSync(target) || build(released, target));
  return target;
}
