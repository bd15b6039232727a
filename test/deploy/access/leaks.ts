/** Finds an installation's secrets and data, and the places where other users or a Git remote could read them. */
import { chmodSync, existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runToEnd } from "../../tools/install";
import { scratchDir } from "../../tools/server";
import { otherUid } from "./requests";

const secretName = /(?:secret|password|token|\.key)$/;
/** Databases, snapshots, backups and the log. */
export const dataName = /\.db(?:-wal)?$|\/(?:wal|backups)\//;

const lines = (text: string): string[] => text.split("\n").filter((line) => line !== "");

/** Relative to `directory`, with a leading "./". */
export function filesIn(directory: string): string[] {
  return lines(
    runToEnd(["find", ".", "-name", ".git", "-prune", "-o", "-type", "f", "-print"], { cwd: directory }),
  );
}

/** A running member may have deleted the file since it was listed. */
function textOf(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch (error) {
    if (["ENOENT", "ESRCH"].includes((error as NodeJS.ErrnoException).code!)) return "";
    throw error;
  }
}

/** Maps each secret to one of its files. Of a PEM key, only the first line of the body is used. */
export function secretsIn(directories: readonly string[]): Map<string, string> {
  const files = directories.flatMap((directory) => filesIn(directory).map((file) => join(directory, file)));
  return new Map(
    files
      .filter((file) => secretName.test(file))
      .map((file) => [/^(?!#|-----).+/m.exec(textOf(file))![0], file]),
  );
}

/** Returns a line for each secret in each of `texts`, which are given by their place. */
export function leaksInTexts(
  texts: Readonly<Record<string, string>>,
  secrets: ReadonlyMap<string, string>,
): string[] {
  return Object.entries(texts).flatMap(([place, text]) =>
    [...secrets].filter(([secret]) => text.includes(secret)).map(([, file]) => `${place} shows ${file}`),
  );
}

function readableByOthers(directory: string): string[] {
  // Like a home directory on Debian 11. Scratch directories are private, which would hide every fault.
  chmodSync(directory, 0o755);
  const asOther = ["setpriv", `--reuid=${otherUid}`, `--regid=${otherUid}`, "--clear-groups"];
  const script = 'for file; do if [ -r "$file" ]; then echo "$file"; fi; done';
  return lines(runToEnd([...asOther, "sh", "-c", script, "sh", ...filesIn(directory)], { cwd: directory }));
}

/** What `git add -A` would stage, apart from links. */
function untracked(directory: string): string[] {
  if (!existsSync(join(directory, ".git"))) return [];
  const status = lines(
    runToEnd(["git", "status", "--porcelain", "--untracked-files=all"], { cwd: directory }),
  );
  return filesIn(directory).filter((file) => status.includes(`?? ${file.slice(2)}`));
}

export function leaksInFiles(directory: string, secrets: ReadonlyMap<string, string>): string[] {
  const isPrivate = (file: string): boolean => {
    const text = textOf(join(directory, file));
    return dataName.test(file) || secrets.keys().some((secret) => text.includes(secret));
  };
  return [
    ...readableByOthers(directory)
      .filter(isPrivate)
      .map((file) => `another user can read ${file}`),
    ...untracked(directory)
      .filter(isPrivate)
      .map((file) => `git status lists ${file}`),
  ];
}

/** The arguments of the processes that run now, and of short commands, which sampling would miss. */
export class ProcessList {
  readonly #record = join(scratchDir("commands"), "arguments");

  constructor() {
    writeFileSync(this.#record, "");
  }

  /** Returns a PATH with the programs of the folder `path`, each of which records its arguments. */
  recording(path: string): string {
    const folder = scratchDir("path");
    for (const name of readdirSync(path)) {
      const script = `#!/bin/sh\necho "${name} $*" >> '${this.#record}'\nexec '${join(path, name)}' "$@"\n`;
      writeFileSync(join(folder, name), script, { mode: 0o755 });
    }
    return folder;
  }

  text(): string {
    const pids = readdirSync("/proc").filter((name) => /^\d+$/.test(name));
    return [this.#record, ...pids.map((pid) => `/proc/${pid}/cmdline`)].map(textOf).join("\n");
  }
}
