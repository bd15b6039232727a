/**
 * Provides a real etcd, etcdctl and etcdutl as the reference. If Go is installed, a fixed version is built from Go
 * modules. Otherwise Debian's packages (3.4) are used.
 */
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { cacheDirs, ensureDebianProgram, progress, runToEnd, which, writableCacheDir } from "./install";

/** The version that is built. test/tools/etcd/go.mod must have the same one. */
const etcdVersion = "3.7.4";

interface EtcdTools {
  /** The path of the server. */
  readonly etcd: string;
  /** The path of the command line client. */
  readonly etcdctl: string;
  /** The path of the tool for files. In 3.4 that was a part of etcdctl. */
  readonly etcdutl: string;
  /** The version, such as "3.7.4". */
  readonly version: string;
}

function toolsIn(dir: string, version = etcdVersion): EtcdTools {
  return { etcd: join(dir, "etcd"), etcdctl: join(dir, "etcdctl"), etcdutl: join(dir, "etcdutl"), version };
}

function cached(): EtcdTools | undefined {
  return cacheDirs()
    .map((dir) => toolsIn(join(dir, `etcd-${etcdVersion}`)))
    .find(({ etcd, etcdctl, etcdutl }) => [etcd, etcdctl, etcdutl].every((path) => existsSync(path)));
}

/** Builds in a temporary folder and then renames it, so that an interrupted build does not look complete. */
function build(): EtcdTools {
  const cache = writableCacheDir();
  const target = join(cache, `etcd-${etcdVersion}`);
  const scratch = mkdtempSync(join(cache, "building-"));
  progress(`building etcd ${etcdVersion} and its tools with Go (about a minute, once)`);
  try {
    const source = join(import.meta.dir, "etcd");
    for (const [goPackage, name] of [
      ["./server", "etcd"],
      ["./etcdctl", "etcdctl"],
      ["go.etcd.io/etcd/etcdutl/v3", "etcdutl"],
    ] as const) {
      runToEnd(["go", "build", "-trimpath", "-o", join(scratch, name), goPackage], {
        cwd: source,
        env: { CGO_ENABLED: "0" },
      });
    }
    mkdirSync(cache, { recursive: true });
    if (cached() === undefined) {
      rmSync(target, { recursive: true, force: true });
      renameSync(scratch, target);
    }
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
  return toolsIn(target);
}

function fromDebian(): EtcdTools {
  const etcd = ensureDebianProgram("etcd", "etcd-server");
  const etcdctl = ensureDebianProgram("etcdctl", "etcd-client");
  const version = /etcd Version: (\S+)/.exec(runToEnd([etcd, "--version"]))?.[1];
  if (version === undefined) throw new Error(`${etcd} --version does not say its version`);
  return { etcd, etcdctl, etcdutl: etcdctl, version };
}

let found: EtcdTools | undefined;

/**
 * Returns the reference etcd, and builds or installs it if necessary. KEELSON_TEST_ETCD_DIR can name a folder
 * with another etcd and etcdctl. If there is no way to get one, this throws an error that says what to do.
 */
export async function ensureEtcd(): Promise<EtcdTools> {
  if (found !== undefined) return found;
  const given = process.env["KEELSON_TEST_ETCD_DIR"];
  if (given !== undefined) {
    const etcd = join(given, "etcd");
    const version = /etcd Version: (\S+)/.exec(runToEnd([etcd, "--version"]))?.[1];
    if (version === undefined) throw new Error(`${etcd} --version does not say its version`);
    found = toolsIn(given, version);
    return found;
  }
  found = cached();
  if (found === undefined && which("go") !== undefined) {
    try {
      found = build();
    } catch (error) {
      progress(`building etcd failed, using Debian's instead: ${String(error)}`);
    }
  }
  found ??= fromDebian();
  return found;
}
