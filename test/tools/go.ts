/** Builds tools with Go. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";
import { cachedTool, entryName, runToEnd, type Tool } from "./install";

/** The Go module that pins the versions of etcd, its client and its robustness tests. */
export const etcdModule = join(import.meta.dir, "etcd");

/** All builds have the same options, so that Go reuses the packages that it has compiled. */
export function runGo(cwd: string, ...args: readonly string[]): string {
  const env = { CGO_ENABLED: "0", GOWORK: "off", GOFLAGS: "-trimpath -buildvcs=false" };
  return runToEnd(["go", ...args], { cwd, env, timeoutMs: 1_800_000 });
}

/** Returns a cache key derived from go.mod and the Go sources in `folders`. */
export function goEntryName(name: string, module: string, ...folders: readonly string[]): string {
  const sources = folders.flatMap((folder) => [...new Glob(join(folder, "*.go")).scanSync(module)].sort());
  return entryName(name, ...["go.mod", ...sources].map((file) => readFileSync(join(module, file), "utf8")));
}

/** Defines a cached tool that is built from the Go package `folder` in `module`. */
export function goTool(name: string, module: string, folder: string): Tool {
  return cachedTool(name, "built with go", goEntryName(name, module, folder), (scratch) => {
    runGo(module, "build", "-o", join(scratch, name), `./${folder}`);
    return join(scratch, name);
  });
}
