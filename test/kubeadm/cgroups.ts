/** The cgroups of one node: a child of this process's group in each hierarchy, below which its kubelet creates its own. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { attempt } from "../../src/base/attempt";
import { cgroupRoot, parentCgroups } from "../tools/cgroup";
import { until } from "../tools/until";

/** Returns the directories of the new groups. */
export function createCgroups(name: string): string[] {
  return [...parentCgroups().values()].map((parent) => {
    const directory = join(parent, name);
    mkdirSync(directory);
    // In cgroup v1, a new cpuset has no CPUs and no memory, so no process could enter it.
    if (parent !== cgroupRoot && existsSync(join(directory, "cpuset.cpus")))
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
