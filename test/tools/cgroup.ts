/** A cgroup that limits one resource, in cgroup v1 or v2. Needs root. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { asRoot, runToEnd } from "./install";

export const cgroupRoot = "/sys/fs/cgroup";

/** The directories below which this process can create groups, by the name of the hierarchy. */
export function parentCgroups(): Map<string, string> {
  const lines = readFileSync("/proc/self/cgroup", "utf8").trim().split("\n");
  // In cgroup v2, a group with processes cannot delegate controllers, so new groups go below the root.
  if (lines.length === 1) return new Map([["unified", cgroupRoot]]);
  return new Map(
    lines.map((line) => {
      const [, controllers = "", path = ""] = line.split(":");
      const hierarchy = controllers.replace("name=", "") || "unified";
      return [hierarchy, join(cgroupRoot, hierarchy, path)];
    }),
  );
}

/** Whether the controller, given by its name in cgroup v1, has a hierarchy of its own. */
export function isCgroupV1(controller: string): boolean {
  return parentCgroups().has(controller);
}

export class Cgroup implements Disposable {
  readonly #parent: string;
  readonly #directory: string;
  readonly #remove = () => this[Symbol.dispose]();

  /** `controller` is the name in cgroup v1, such as "blkio". */
  constructor(controller: string, name: string) {
    this.#parent = parentCgroups().get(controller) ?? cgroupRoot;
    this.#directory = join(this.#parent, name);
    runToEnd([...asRoot(), "mkdir", this.#directory]);
    process.on("exit", this.#remove);
  }

  /** A command prefix that runs the command in this group, with the same process ID. */
  get wrapper(): string[] {
    const processes = join(this.#directory, "cgroup.procs");
    return ["sh", "-c", `echo $$ | ${asRoot().join(" ")} tee "$0" >/dev/null && exec "$@"`, processes];
  }

  has(file: string): boolean {
    return existsSync(join(this.#directory, file));
  }

  read(file: string): string {
    return readFileSync(join(this.#directory, file), "latin1");
  }

  write(file: string, text: string): void {
    runToEnd([...asRoot(), "sh", "-c", 'echo "$0" > "$1"', text, join(this.#directory, file)]);
  }

  /** A group cannot be removed while it has processes, so any that are left move to its parent. */
  [Symbol.dispose](): void {
    process.off("exit", this.#remove);
    const script = 'for id in $(cat "$0/cgroup.procs"); do echo $id > "$1/cgroup.procs"; done; rmdir "$0"';
    runToEnd([...asRoot(), "sh", "-c", script, this.#directory, this.#parent]);
  }
}
