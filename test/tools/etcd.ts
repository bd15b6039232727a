/** Provides a real etcd, etcdctl and etcdutl as the reference. They are built from Go modules. */
import { join } from "node:path";
import { etcdModule, goEntryName, runGo } from "./go";
import { cachedTool, runToEnd } from "./install";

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
