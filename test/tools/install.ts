/**
 * Provides the programs that the tests use. They are built with Go and kept in a cache, or installed with
 * Debian's apt. Keelson itself does not need them.
 */
import { spawnSync } from "node:child_process";
import { accessSync, constants, mkdirSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { type DirectoryLock, DirectoryLockedError, lockDirectory } from "../../src/storage/lock";

/** The root of the repository. */
export const repositoryDir = resolve(import.meta.dir, "../..");

/** Prints progress. test/run.ts shows it always, single test files only if something takes long. */
export function progress(line: string): void {
  console.error(`tools: ${line}`);
}

/** Returns the full path of a program on PATH, or undefined. */
export function which(program: string): string | undefined {
  return Bun.which(program) ?? undefined;
}

/** Runs a program and returns its output. Throws with the output if it fails. */
export function runToEnd(
  command: readonly string[],
  options: { cwd?: string; env?: Record<string, string>; timeoutMs?: number } = {},
): string {
  const [program, ...rest] = command;
  if (program === undefined) throw new Error("no program given");
  const result = spawnSync(program, rest, {
    cwd: options.cwd ?? repositoryDir,
    env: { ...process.env, ...options.env },
    timeout: options.timeoutMs ?? 600_000,
    encoding: "utf8",
    maxBuffer: 256 * 1024 ** 2,
  });
  if (result.status !== 0) {
    const why = result.error ? result.error.message : `exit code ${String(result.status)}`;
    throw new Error(`${command.join(" ")}: ${why}\n${result.stdout}${result.stderr}`);
  }
  return result.stdout;
}

function writable(dir: string): boolean {
  try {
    mkdirSync(dir, { recursive: true });
    accessSync(dir, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** The cache folders: first the one of the repository, which git ignores, then the user's. */
export function cacheDirs(): string[] {
  const userCache = process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache");
  return [join(repositoryDir, ".cache"), join(userCache, "keelson")];
}

/** The first cache folder that can be written. */
export function writableCacheDir(): string {
  const found = cacheDirs().find(writable);
  if (found === undefined) throw new Error(`none of these folders can be written: ${cacheDirs().join(", ")}`);
  return found;
}

/** Runs `install` while no other test process installs anything. */
export function exclusively<Result>(install: () => Result): Result {
  for (;;) {
    let lock: DirectoryLock;
    try {
      lock = lockDirectory(writableCacheDir());
    } catch (error) {
      if (!(error instanceof DirectoryLockedError)) throw error;
      Bun.sleepSync(200);
      continue;
    }
    try {
      return install();
    } finally {
      lock.release();
    }
  }
}

let aptListsFresh = false;

/**
 * Returns the path of a program. If it is missing, installs Debian's package `packageName`, which needs
 * apt-get and root, or sudo without a password. Throws an error that says so if they are missing.
 */
export function ensureDebianProgram(program: string, packageName: string): string {
  const present = which(program);
  if (present !== undefined) return present;
  const advice = `${program} is needed by the tests: install Debian's package ${packageName} (apt-get install ${packageName})`;
  if (which("apt-get") === undefined) throw new Error(`${advice}; there is no apt-get here to do it with`);
  const asRoot = process.getuid?.() === 0 ? [] : ["sudo", "-n"];
  if (asRoot.length > 0 && which("sudo") === undefined) {
    throw new Error(`${advice}; the tests run neither as root nor can they use sudo`);
  }
  const env = { DEBIAN_FRONTEND: "noninteractive" };
  progress(`installing ${packageName} with apt-get`);
  try {
    exclusively(() => {
      if (!aptListsFresh) runToEnd([...asRoot, "apt-get", "update", "-qq"], { env });
      aptListsFresh = true;
      runToEnd([...asRoot, "apt-get", "install", "-y", "-qq", "--no-install-recommends", packageName], {
        env,
      });
    });
  } catch (error) {
    throw new Error(`${advice}; installing it failed: ${String(error)}`, { cause: error });
  }
  const installed = which(program);
  if (installed === undefined) throw new Error(`${packageName} is installed, but ${program} is not on PATH`);
  return installed;
}

/** Returns the path of h2load, the HTTP/2 load generator of nghttp2. */
export function ensureH2load(): string {
  return ensureDebianProgram("h2load", "nghttp2-client");
}

/** Returns the path of strace, with which tests let system calls fail. */
export function ensureStrace(): string {
  return ensureDebianProgram("strace", "strace");
}

/** Returns the path of SQLite's shell, with which tests open databases as an operator would. */
export function ensureSqliteShell(): string {
  return ensureDebianProgram("sqlite3", "sqlite3");
}

/** Returns the path of Chromium, in which tests open the console. */
export function ensureChromium(): string {
  return ensureDebianProgram("chromium", "chromium");
}
