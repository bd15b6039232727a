/**
 * Provides the last release, the only one that can run in a cluster with this build. It is built once from the git
 * history, and cached. The data of earlier releases is in `test/fixtures`.
 */
import { readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { cachedTool, repositoryDir, runToEnd } from "./install";

export const lastRelease = "0.8.0";

/** The newest feature level of the last release. */
export const releasedLevel = 9;

export const releasedCommit = "72409b0553616047e9a63e8144c62edec6fa7351";

interface Lockfile {
  readonly packages: Readonly<Record<string, { readonly version?: string; readonly dev?: boolean }>>;
}

function packagesIn(folder: string): Lockfile["packages"] {
  return (JSON.parse(readFileSync(join(folder, "package-lock.json"), "utf8")) as Lockfile).packages;
}

/** Whether the installed versions of Bun and of the executable's other packages are those that `sources` pins. */
function hasPackagesOf(sources: string): boolean {
  const installed = packagesIn(repositoryDir);
  return Object.entries(packagesIn(sources))
    .filter(([path, { dev }]) => path === "node_modules/bun" || (path !== "" && dev !== true))
    .every(([path, { version }]) => installed[path]?.version === version);
}

/** Builds the release in the empty folder `scratch`, and returns the path of the executable. */
function build(scratch: string): string {
  try {
    runToEnd(["git", "-C", repositoryDir, "cat-file", "-e", `${releasedCommit}^{commit}`]);
  } catch (error) {
    throw new Error(
      `the release ${lastRelease} cannot be built, because its commit is not in this clone; fetch the whole history with ` +
        "git fetch --unshallow (in a workflow: actions/checkout with fetch-depth: 0)",
      { cause: error },
    );
  }
  runToEnd(["sh", "-c", 'git -C "$0" archive "$1" | tar -x -C "$2"', repositoryDir, releasedCommit, scratch]);
  if (hasPackagesOf(scratch)) symlinkSync(join(repositoryDir, "node_modules"), join(scratch, "node_modules"));
  else runToEnd(["npm", "ci", "--no-audit", "--no-fund"], { cwd: scratch });
  runToEnd([join(scratch, "node_modules/.bin/bun"), "src/build.ts"], { cwd: scratch });
  return join(scratch, "dist/keelson");
}

export const releaseTool = cachedTool(
  `Keelson ${lastRelease}`,
  "built from the git history",
  `keelson-${releasedCommit.slice(0, 7)}`,
  build,
);

/** Returns the path of the release's executable, and builds it if necessary. */
export function ensureReleased(): string {
  return releaseTool.ensure();
}
