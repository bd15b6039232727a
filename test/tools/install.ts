/**
 * Provides the programs that the system tests use, and root. Programs are kept in a cache, or installed with Debian's
 * apt. Keelson itself does not need them.
 */
import { spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { messageOf } from "../../src/base/errors";
import { type DirectoryLock, DirectoryLockedError, lockDirectory } from "../../src/storage/lock";

/** The root of the repository. */
export const repositoryDir = resolve(import.meta.dir, "../..");

export function progress(line: string): void {
  console.error(`tools: ${line}`);
}

/** Returns the full path of a program. Debian has some in `/usr/sbin`, which is only on the PATH of root. */
export function which(program: string): string | undefined {
  return Bun.which(program, { PATH: `${process.env["PATH"]}:/usr/sbin` }) ?? undefined;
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
  if (result.error && !program.includes("/") && Bun.which(program) === null)
    throw new Error(`${program} is not on the PATH: install it and try again`);
  if (result.status !== 0) {
    const why = result.error ? result.error.message : `exit code ${String(result.status)}`;
    throw new Error(`${command.join(" ")}: ${why}\n${result.stdout ?? ""}${result.stderr ?? ""}`);
  }
  return result.stdout;
}

/** The tool cache. All clones share it, so a cache key must cover all inputs of its entry. */
export const cacheDir = resolve(process.env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "keelson");

/** Returns a cache key: `name`, followed by a hash of the inputs. */
export function entryName(name: string, ...inputs: string[]): string {
  return `${name}-${hash("sha256", inputs.join("\0")).slice(0, 12)}`;
}

/** Runs `install` while no other test process installs anything. */
function exclusively<Result>(install: () => Result): Result {
  mkdirSync(cacheDir, { recursive: true });
  for (;;) {
    let lock: DirectoryLock;
    try {
      lock = lockDirectory(cacheDir);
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

/** Throws in a unit test, even if this machine has what the test asks for. */
function requireSystemSuite(need: string): void {
  if (process.env["TEST_SUITE"] !== "unit") return;
  throw new Error(`a unit test must not need ${need}: move it to a file named *.system.test.ts`);
}

/** Returns the words to put before a command that needs root. */
export function asRoot(): string[] {
  requireSystemSuite("root");
  return process.getuid?.() === 0 ? [] : ["sudo", "-n"];
}

export interface Tool {
  /** With the version, if it is pinned. */
  readonly name: string;
  /** How it is installed, and where. */
  readonly source: string;
  /** Returns its path if it is installed. */
  find(): string | undefined;
  /** Returns its path, and installs it if necessary. */
  ensure(): string;
}

function defineTool({ name, source, find }: Omit<Tool, "ensure">, install: () => void): Tool {
  const installOnce = (): string => {
    // Another process may have installed it while this one waited for the lock.
    if (find() === undefined) {
      progress(`installing ${name}: ${source}`);
      install();
    }
    const path = find();
    if (path === undefined) throw new Error("it is still missing after the installation");
    return path;
  };
  const ensure = (): string => {
    requireSystemSuite(name);
    try {
      return find() ?? exclusively(installOnce);
    } catch (error) {
      throw new Error(`cannot install ${name} (${source}): ${messageOf(error)}`, { cause: error });
    }
  };
  return { name, source, find, ensure };
}

/**
 * A file or folder `entry` in the cache. `make` gets an empty folder and returns the path of its result, which is then
 * renamed, so that an interrupted installation does not look complete.
 */
export function cachedTool(
  name: string,
  source: string,
  entry: string,
  make: (folder: string) => string,
): Tool {
  const path = join(cacheDir, entry);
  const find = () => (existsSync(path) ? path : undefined);
  return defineTool({ name, source: `${source}, into ${cacheDir}`, find }, () => {
    const scratch = mkdtempSync(join(cacheDir, "building-"));
    try {
      renameSync(make(scratch), path);
    } finally {
      rmSync(scratch, { recursive: true, force: true });
    }
  });
}

const condaSource = "from conda-forge with micromamba";

/** Unpacks a package without its dependencies into the empty `folder`, and returns the folder of its programs. */
function unpackCondaPackage(packageName: string, version: string, folder: string): string {
  const prefix = join(folder, "prefix");
  const options = ["-qy", "--override-channels", "-c", "conda-forge", "--no-deps", "--always-copy"];
  runToEnd(["micromamba", "create", ...options, "-p", prefix, `${packageName}=${version}`]);
  return join(prefix, "bin");
}

/** A statically linked program from conda-forge. */
export function condaTool(program: string, packageName: string, version: string): Tool {
  return cachedTool(`${program} ${version}`, condaSource, `${program}-${version}`, (folder) =>
    join(unpackCondaPackage(packageName, version, folder), program),
  );
}

/** A folder with all programs of a package from conda-forge. */
export function condaPackageTool(packageName: string, version: string): Tool {
  return cachedTool(`${packageName} ${version}`, condaSource, `${packageName}-${version}`, (folder) =>
    unpackCondaPackage(packageName, version, folder),
  );
}

/** Unpacks Debian's packages in the empty `folder` without installing them, and returns the root of their files. */
export function unpackDebianPackages(packageNames: readonly string[], folder: string): string {
  runToEnd([...asRoot(), "apt-get", "-qq", "update"]);
  runToEnd(["apt-get", "-qq", "download", ...packageNames], { cwd: folder });
  for (const file of readdirSync(folder)) runToEnd(["dpkg-deb", "--extract", file, "files"], { cwd: folder });
  return join(folder, "files");
}

/** A folder for PYTHONPATH with exactly the packages of a requirements file. Their programs are in `bin`. */
export function pipTool(name: string, entry: string, requirements: string): Tool {
  return cachedTool(name, "from PyPI with pip", entryName(entry, requirements), (folder) => {
    const [file, target] = [join(folder, "requirements.txt"), join(folder, "libraries")];
    writeFileSync(file, requirements);
    const options = ["--quiet", "--no-deps", "--no-compile", "--target", target];
    runToEnd(["python3", "-m", "pip", "install", ...options, "--requirement", file]);
    return target;
  });
}

/** Debian's package for each program. They are not pinned: Debian's mirrors drop a version when it gets an update. */
const debianPackages = {
  certutil: "libnss3-tools",
  "chromium-headless-shell": "chromium-headless-shell",
  curl: "curl",
  fish: "fish",
  h2load: "nghttp2-client",
  ip: "iproute2",
  javac: "default-jdk-headless",
  jq: "jq",
  "mkfs.ext4": "e2fsprogs",
  mvn: "maven",
  openssl: "openssl",
  pip3: "python3-pip",
  sqlite3: "sqlite3",
  strace: "strace",
  "systemd-analyze": "systemd",
  tmux: "tmux",
  zsh: "zsh",
} as const;

type DebianProgram = keyof typeof debianPackages;

let aptListsFresh = false;

export function debianTool(program: DebianProgram): Tool {
  return debianPackageTool(program, debianPackages[program], () => which(program));
}

export function debianPackageTool(name: string, packageName: string, find: Tool["find"]): Tool {
  const source = `apt-get install ${packageName}, as root; version not pinned`;
  return defineTool({ name, source, find }, () => {
    const apt = [...asRoot(), "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-qq"];
    if (!aptListsFresh) runToEnd([...apt, "update"]);
    aptListsFresh = true;
    runToEnd([...apt, "install", "-y", "--no-install-recommends", packageName]);
  });
}

export const debianTools = (Object.keys(debianPackages) as DebianProgram[]).map(debianTool);

/** Returns the path of a program, and installs Debian's package if it is missing. */
export function ensureDebianProgram(program: DebianProgram): string {
  return debianTool(program).ensure();
}

/** Returns the path of h2load, the HTTP/2 load generator of nghttp2. */
export const ensureH2load = (): string => ensureDebianProgram("h2load");

/** Returns the path of strace, with which tests let system calls fail. */
export const ensureStrace = (): string => ensureDebianProgram("strace");

/** Only one test of the full suite needs Firefox, so it is not among `debianTools`. */
export const firefoxTool = debianPackageTool("firefox-esr", "firefox-esr", () => which("firefox-esr"));

/** Returns the path of the browser for console tests. It takes half the CPU time of the full Chromium. */
export const ensureChromium = (): string => ensureDebianProgram("chromium-headless-shell");
