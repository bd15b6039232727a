/** The cgroups of one node: a child of this process's group in each hierarchy, below which its kubelet creates its own. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { attempt } from "../../src/base/attempt";
import { until } from "../tools/until";

const root = "/sys/fs/cgroup";

function parentDirectories(): string[] {
  const lines = readFileSync("/proc/self/cgroup", "utf8").trim().split("\n");
  // In cgroup v2, a group with processes cannot delegate controllers, so the nodes go below the root.
  if (lines.length === 1) return [root];
  return lines.map((line) => {
    const [, hierarchy = "", path = ""] = line.split(":");
    return join(root, hierarchy.replace("name=", "") || "unified", path);
  });
}

/** Returns the directories of the new groups. */
export function createCgroups(name: string): string[] {
  return parentDirectories().map((parent) => {
    const directory = join(parent, name);
    mkdirSync(directory);
    // In cgroup v1, a new cpuset has no CPUs and no memory, so no process could enter it.
    if (parent !== root && existsSync(join(directory, "cpuset.cpus")))
      for (const file of ["cpuset.cpus", "cpuset.mems"])
        writeFileSync(join(directory, file), readFileSync(join(dirname(directory), file)));
    return directory;
  });
}

function removeTree(directory: string): true {
  for (const entry of readdirSync(directory, { withFileTypes: true }))
    if (entry.isDirectory()) removeTree(join(directory, entry.name));
  rmdirSync(directory);
  return true;
}

/** The kernel refuses to remove a group that has processes, so this also waits until they have exited. */
export async function removeCgroups(directories: readonly string[]): Promise<void> {
  for (const directory of directories)
    await until(`${directory} is empty`, () => attempt(() => removeTree(directory)) ?? false, 60_000);
}
