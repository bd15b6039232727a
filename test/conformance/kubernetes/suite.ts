/** Builds Kubernetes' storage tests with Keelson in place of their embedded etcd. */
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runGo } from "../../tools/go";
import { cachedTool, entryName, runToEnd } from "../../tools/install";

const module = "k8s.io/apiserver@v0.37.3";
/** The checksum covers the module's go.sum, which pins everything else. */
const checksum = "h1:8n5UkXHQ13bcIAoNS3jlMqqZXpHevmwpR9HeTDHKvyc=";

export const packages = [
  "pkg/storage/etcd3",
  "pkg/storage/cacher",
  "pkg/storage/storagebackend/factory",
  "pkg/reconcilers",
  "pkg/registry/generic/registry",
] as const;

const adapter = join(import.meta.dir, "keelson.go");

function copyModule(scratch: string): string {
  const download = JSON.parse(runGo(scratch, "mod", "download", "-json", module)) as {
    Dir: string;
    Sum: string;
  };
  if (download.Sum !== checksum)
    throw new Error(`${module} has the checksum ${download.Sum}, not ${checksum}`);
  const copy = join(scratch, "apiserver");
  // Go's own copy is read-only.
  runToEnd(["cp", "-R", "--no-preserve=mode", download.Dir, copy]);
  return copy;
}

function replaceEmbeddedEtcd(copy: string): void {
  const folder = join(copy, "pkg/storage/etcd3/testserver");
  const file = join(folder, "test_server.go");
  const around = readFileSync(file, "utf8").split("embed.StartEtcd(");
  if (around.length !== 2) throw new Error(`${file} does not call embed.StartEtcd exactly once`);
  writeFileSync(file, around.join("startKeelson(t, "));
  copyFileSync(adapter, join(folder, "keelson.go"));
}

/** A copy of the module. The folder of each package has its compiled tests, in the program `tests`. */
export const storageTestsTool = cachedTool(
  "Kubernetes' storage tests",
  "built with go",
  entryName(
    "kubernetes-storage-tests",
    ...[import.meta.path, adapter].map((file) => readFileSync(file, "utf8")),
  ),
  (scratch) => {
    const copy = copyModule(scratch);
    replaceEmbeddedEtcd(copy);
    for (const path of packages)
      runGo(copy, "test", "-c", "-vet=off", "-ldflags=-w", "-o", join(path, "tests"), `./${path}`);
    return copy;
  },
);
