/**
 * Provides the earlier releases, from which an upgrade to this version must work without an interruption.
 * Each is built once from the git history, with the version of Bun that it pinned, and kept.
 */
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { newestLevel } from "../../src/base/feature-level";
import { cachedTool, repositoryDir, runToEnd, type Tool } from "./install";
import { isFullLevel } from "./level";

/** Commit and newest feature level of each release. 0.2.0 prints its version as 0.1.0. */
export const releases = {
  "0.1.0": { commit: "488421baa35f010216ac05e2df90f7da92ad182b", featureLevel: 1 },
  "0.2.0": { commit: "2c1b7407e2fbf306d428a589ae7b2d737a3f5424", featureLevel: 4 },
  "0.3.0": { commit: "a00bda2d99efb68e639b509ec8690feca6508e39", featureLevel: 5 },
  "0.4.0": { commit: "4649ff37ce6fa2b68f40b966fdffd7e0a7c1c983", featureLevel: 6 },
  "0.5.0": { commit: "fda4b5c3255ec344dd33948459daf02622d746a5", featureLevel: 7 },
  "0.6.0": { commit: "1c96265cc9e7ebdd7acf175652d6b63d66c0d663", featureLevel: 7 },
  "0.7.0": { commit: "33e8e6d277e5aa65ce7a7f9faafe45bb39636ee4", featureLevel: 8 },
  "0.8.0": { commit: "72409b0553616047e9a63e8144c62edec6fa7351", featureLevel: 9 },
} as const;

export type Release = keyof typeof releases;

const allReleases = Object.keys(releases) as Release[];

export const lastRelease = allReleases.at(-1)!;

/** The last release from which an upgrade raises the feature level. Only then does a hold have an effect. */
export const lastLowerRelease = allReleases.findLast(
  (release) => releases[release].featureLevel < newestLevel,
)!;

/** These are one release if this build has a new feature level. */
export const recentReleases = [...new Set([lastLowerRelease, lastRelease])];

/** Releases to test upgrades from: the recent ones in CI, and all of them in `npm run test:full`. */
export const testedReleases = isFullLevel ? allReleases : recentReleases;

interface Lockfile {
  readonly packages: Readonly<Record<string, { readonly version?: string; readonly dev?: boolean }>>;
}

function git(...args: string[]): string {
  return runToEnd(["git", "-C", repositoryDir, ...args]);
}

const runtimePackages = /^node_modules\/(?:bun$|bun-types$|@oven\/)/;

/** Whether the packages that are installed here are those of the release, apart from Bun. */
function hasItsPackages(then: Lockfile): boolean {
  const now = JSON.parse(readFileSync(join(repositoryDir, "package-lock.json"), "utf8")) as Lockfile;
  return Object.entries(then.packages).every(
    ([path, { version, dev }]) =>
      path === "" || dev === true || runtimePackages.test(path) || now.packages[path]?.version === version,
  );
}

/** Returns the path of this version of Bun. If it is not the running one, it is installed in the new `folder`. */
function runtimeOf(version: string, folder: string): string {
  if (version === Bun.version) return process.execPath;
  mkdirSync(folder);
  const manifest = { dependencies: { bun: version }, allowScripts: { bun: true } };
  writeFileSync(join(folder, "package.json"), JSON.stringify(manifest));
  runToEnd(["npm", "install", "--prefer-offline", "--no-audit", "--no-fund"], { cwd: folder });
  return join(folder, "node_modules/.bin/bun");
}

/** Builds a commit in the empty folder `scratch`, and returns the path of the executable. */
function build(released: string, scratch: string): string {
  try {
    git("cat-file", "-e", `${released}^{commit}`);
  } catch (error) {
    throw new Error(
      `the release ${released} cannot be built, because its commit is not in this clone; fetch the whole history with ` +
        "git fetch --unshallow (in a workflow: actions/checkout with fetch-depth: 0)",
      { cause: error },
    );
  }
  runToEnd(["sh", "-c", 'git -C "$0" archive "$1" | tar -x -C "$2"', repositoryDir, released, scratch]);
  const lockfile = JSON.parse(git("show", `${released}:package-lock.json`)) as Lockfile;
  if (hasItsPackages(lockfile))
    symlinkSync(join(repositoryDir, "node_modules"), join(scratch, "node_modules"));
  // No installation script is needed, because the runtime is installed separately.
  else runToEnd(["npm", "ci", "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund"], { cwd: scratch });
  const bun = runtimeOf(lockfile.packages["node_modules/bun"]!.version!, join(scratch, ".runtime"));
  runToEnd([bun, "src/build.ts"], { cwd: scratch });
  return join(scratch, "dist/keelson");
}

export function releaseTool(release: Release): Tool {
  const { commit } = releases[release];
  const entry = `keelson-${commit.slice(0, 7)}`;
  return cachedTool(`Keelson ${release}`, "built from the git history", entry, (folder) =>
    build(commit, folder),
  );
}

export const releaseTools = allReleases.map(releaseTool);

/** Returns the path of the release's executable, and builds it if necessary. */
export function ensureReleased(release: Release): string {
  return releaseTool(release).ensure();
}
