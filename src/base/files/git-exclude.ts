/** Keeps the secrets and copies of the data that Keelson writes out of Git, so that `git add -A` does not stage them. */
import { appendFileSync, existsSync, mkdirSync, readdirSync, realpathSync, writeFileSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { attempt } from "../attempt";
import { messageOf } from "../errors";

type Say = (line: string) => void;

/**
 * If `path` is in a repository that does not ignore it yet, adds it to `.git/info/exclude`. Unlike a `.gitignore`, that
 * file is not one of the user's own. `path` need not exist yet. A directory must end with "/".
 */
export function keepOutOfGit(path: string, say: Say): void {
  const directory = ancestorsOf(path).find((one) => existsSync(one))!;
  if (!ancestorsOf(join(realpathSync(directory), "_")).some((one) => existsSync(join(one, ".git")))) return;
  const git = (...words: string[]) => attempt(() => Bun.spawnSync(["git", "-C", directory, ...words]));
  const name = relative(directory, path) + (path.endsWith("/") ? "/" : "");
  // Exit code 1 means "not ignored". Skip the rest: already ignored, no Git installed, or another user's repository.
  if (git("check-ignore", "--quiet", "--no-index", `./${name}`)?.exitCode !== 1) return;
  try {
    const found = git("rev-parse", "--git-path", "info/exclude", "--show-prefix")!;
    if (!found.success) throw new Error(found.stderr.toString().trim());
    const [file = "", prefix = ""] = found.stdout.toString().split("\n");
    const excludeFile = resolve(realpathSync(directory), file);
    const pattern = `/${prefix}${name}`.replaceAll(/[\\*?[ ]/g, "\\$&").replaceAll("\n", "?");
    mkdirSync(dirname(excludeFile), { recursive: true });
    appendFileSync(excludeFile, `\n# Added by Keelson: contains secrets or data\n${pattern}\n`);
    say(`added ${path} to ${excludeFile}, so that it is not committed by accident`);
  } catch (error) {
    say(`warning: cannot exclude ${path} from Git; do not commit it: ${messageOf(error)}`);
  }
}

/** Call this before filling the directory. One that has files already is left alone, because they may be the user's. */
export function keepNewDirectoryOutOfGit(path: string, say: Say): void {
  if (!attempt(() => readdirSync(path).length > 0)) keepOutOfGit(join(path, "/"), say);
}

/** Creates a directory for secrets, unless it exists. Git ignores it also after a move, or a later `git init`. */
export function createIgnoredDirectory(path: string): void {
  if (existsSync(path)) return;
  // If this fails, so does the caller's next write, with a better message.
  attempt(() => {
    mkdirSync(path, { recursive: true });
    writeFileSync(join(path, ".gitignore"), "*\n");
  });
}

/** The parent directories of `path`, innermost first. */
function ancestorsOf(path: string): string[] {
  const parent = dirname(resolve(path));
  return parent === dirname(parent) ? [parent] : [parent, ...ancestorsOf(parent)];
}
