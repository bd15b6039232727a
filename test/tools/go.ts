/** Builds tools with Go. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { cachedTool, entryName, runToEnd, type Tool } from "./install";

/** Pins etcd, its client and its robustness tests. */
export const etcdModule = join(import.meta.dir, "etcd");

/** All builds have the same options, so that Go reuses the packages that it has compiled. */
export function runGo(cwd: string, ...args: readonly string[]): string {
  const env = { CGO_ENABLED: "0", GOWORK: "off", GOFLAGS: "-trimpath -buildvcs=false" };
  return runToEnd(["go", ...args], { cwd, env, timeoutMs: 1_800_000 });
}

/** The program whose sources are in `folder` of `module`. */
export function goTool(name: string, module: string, folder: string): Tool {
  const sources = readdirSync(join(module, folder))
    .filter((file) => file.endsWith(".go"))
    .map((file) => join(folder, file));
  const inputs = ["go.mod", ...sources.sort()].map((file) => readFileSync(join(module, file), "utf8"));
  return cachedTool(name, "built with go", entryName(name, ...inputs), (scratch) => {
    runGo(module, "build", "-o", join(scratch, name), `./${folder}`);
    return join(scratch, name);
  });
}
