/**
 * Stops a command and the processes that it started. A process group would be simpler, but a command in its own group
 * cannot prompt on the terminal, and programs such as `timeout` leave the group anyway.
 */
import { readdirSync, readFileSync } from "node:fs";
import { attempt } from "../../base/attempt";

const pollMs = 20;

interface Running {
  readonly pid: number;
  readonly parent: number;
  /** Whether the environment has the variable that the command was started with. */
  readonly isMarked: boolean;
}

/** Lists all processes but zombies. */
function runningProcesses(variable: string): Running[] {
  if (process.platform !== "linux") {
    const { stdout } = Bun.spawnSync(["/bin/ps", "-AEww", "-o", "pid=,ppid=,state=,command="]);
    return Array.from(stdout.toString().matchAll(/^ *(\d+) +(\d+) +[^Z ].*$/gm), ([line, pid, parent]) => ({
      pid: Number(pid),
      parent: Number(parent),
      isMarked: `${line} `.includes(` ${variable} `),
    }));
  }
  return readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      const read = (file: string): string =>
        attempt(() => readFileSync(`/proc/${pid}/${file}`, "utf8")) ?? "";
      const [, state, parent] = /^.*\) (\S) (\d+)/s.exec(read("stat")) ?? [];
      if (state === undefined || state === "Z") return [];
      const isMarked = read("environ").split("\0").includes(variable);
      return { pid: Number(pid), parent: Number(parent), isMarked };
    });
}

/** Returns the processes that are `known` or marked, and their descendants. */
function treeOf(known: ReadonlySet<number>, variable: string): Set<number> {
  const all = runningProcesses(variable);
  const children = Map.groupBy(all, ({ parent }) => parent);
  const tree = new Set(all.filter(({ pid, isMarked }) => isMarked || known.has(pid)).map(({ pid }) => pid));
  for (const pid of tree) for (const child of children.get(pid) ?? []) tree.add(child.pid);
  return tree;
}

/**
 * Sends SIGTERM to the process `root` and all that it started, and SIGKILL to those that remain after `graceMs`.
 * `variable`, in the form NAME=VALUE, identifies those whose parent has exited. Resolves when they have all exited, with
 * the IDs of those that this user may not signal.
 */
export async function stopProcessTree(root: number, variable: string, graceMs: number): Promise<number[]> {
  const killAtMs = performance.now() + graceMs;
  let tree = treeOf(new Set([root]), variable);
  const send = (signal: NodeJS.Signals): number[] =>
    [...tree].filter((pid) => attempt(() => process.kill(pid, signal)) === undefined);
  if (graceMs > 0) send("SIGTERM");
  while (tree.size > 0) {
    const isDenied = performance.now() >= killAtMs && send("SIGKILL").length === tree.size;
    await Bun.sleep(pollMs);
    const before = tree;
    tree = treeOf(before, variable);
    if (isDenied && tree.isSubsetOf(before)) break;
  }
  return [...tree];
}
