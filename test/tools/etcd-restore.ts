/** Starts a real etcd on a snapshot file, with etcd's own tools. */
import { join } from "node:path";
import { ensureEtcd } from "./etcd";
import { runToEnd } from "./install";
import { scratchDir, type Server, startEtcd } from "./server";

export async function startEtcdFrom(file: string): Promise<Server> {
  const { etcdutl } = await ensureEtcd();
  const dataDir = join(scratchDir("etcd-restored"), "data");
  // This runs bbolt's check of all pages.
  runToEnd([etcdutl, "snapshot", "status", file]);
  runToEnd([etcdutl, "snapshot", "restore", file, "--data-dir", dataDir]);
  return startEtcd({ dataDir, flags: ["--heartbeat-interval=10", "--election-timeout=100"] });
}
