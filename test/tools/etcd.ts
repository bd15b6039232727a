/** Provides a real etcd, etcdctl and etcdutl as the reference. They are built from Go modules. */
import { join } from "node:path";
import { etcdModule, goEntryName, goTool, runGo } from "./go";
import { cachedTool, condaTool, runToEnd, type Tool } from "./install";

/** test/tools/etcd/go.mod must have the same version. */
const etcdVersion = "3.7.4";

const goPackages = { etcd: "./server", etcdctl: "./etcdctl", etcdutl: "go.etcd.io/etcd/etcdutl/v3" };

export const etcdTool = cachedTool(
  `etcd ${etcdVersion}`,
  "built with go",
  goEntryName(`etcd-${etcdVersion}`, etcdModule, "server", "etcdctl"),
  (folder) => {
    for (const [name, goPackage] of Object.entries(goPackages))
      runGo(etcdModule, "build", "-o", join(folder, name), goPackage);
    return folder;
  },
);

/** The servers of the older releases that users migrate from. Only tests of the full level may use them. */
export const olderEtcdTools: Readonly<Record<"3.4" | "3.5" | "3.6", Tool>> = {
  "3.4": condaTool("etcd", "etcd", "3.4.16"),
  "3.5": goTool("etcd-3.5", `${etcdModule}-3.5`, "."),
  "3.6": goTool("etcd-3.6", `${etcdModule}-3.6`, "."),
};

/** The paths of the three programs, and their version. */
type EtcdPrograms = Readonly<Record<keyof typeof goPackages | "version", string>>;

function programsIn(folder: string): EtcdPrograms {
  const etcd = join(folder, "etcd");
  const version = /etcd Version: (\S+)/.exec(runToEnd([etcd, "--version"]))?.[1];
  if (version === undefined) throw new Error(`${etcd} --version does not print a version`);
  return { etcd, etcdctl: join(folder, "etcdctl"), etcdutl: join(folder, "etcdutl"), version };
}

let found: EtcdPrograms | undefined;

/** Returns the reference etcd, and builds it if necessary. KEELSON_TEST_ETCD_DIR can name a folder with another one. */
export async function ensureEtcd(): Promise<EtcdPrograms> {
  found ??= programsIn(process.env["KEELSON_TEST_ETCD_DIR"] ?? etcdTool.ensure());
  return found;
}
