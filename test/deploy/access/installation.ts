/** What a way to start Keelson gives to the test, and the machines that most ways use. */
import { expect } from "bun:test";
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryDir, runToEnd } from "../../tools/install";
import { manualBlock } from "../../tools/manual";
import type { Host } from "../containers/network";
import type { Machine } from "../machines/machine";
import { startMachines } from "../machines/network";

export interface Installation {
  /** Types the documented commands, and resolves when Keelson serves. */
  start(): Promise<void>;
  /** The host of one member, as soon as it exists. The other members have the same settings. */
  host(): Host | undefined;
  /** They contain all of its data and secrets. */
  readonly directories: readonly string[];
  /** Logs, and whatever else is given to people who must not have the secrets, by place. */
  texts(): Record<string, string>;
  stop?(): Promise<void>;
}

/** Makes the README's working directory of `directory`: a clone, as far as Git is concerned. */
export function asClone(directory: string): string {
  runToEnd(["git", "init", "--quiet", directory]);
  copyFileSync(join(repositoryDir, ".gitignore"), join(directory, ".gitignore"));
  return directory;
}

/** The commands of a block of the manual, with their comments. */
export function commandsOf(mark: string): string[] {
  return manualBlock(mark)
    .trim()
    .split(/(?<!\\)\n/);
}

/** Like `replace`, but fails if the manual no longer has the text. */
export function swap(text: string, from: string | RegExp, to: string): string {
  expect(text).toMatch(from);
  return text.replace(from, to);
}

/** Ways that build on the README's cluster shorten it to one member, which saves CPU time. */
export const [readmePeers, onlyFirstPeer] = ["--peers db-1,db-2,db-3", "--peers db-1 --cluster-size 1"];

/** Machines on which an operator works in a clone. `installation` has all but the commands. */
export async function startClones(path: string, names: readonly string[]) {
  const network = await startMachines(path);
  const machines: Machine[] = [];
  for (const name of names) machines.push(await network.add(name));
  const first = machines[0]!;
  const installation = {
    host: () => first.host,
    directories: machines.map(({ home }) => asClone(home)),
    texts: () => Object.fromEntries(machines.map((one) => [`the log of ${one.host.hostname}`, one.log()])),
  };
  return { network, machines, first, installation };
}

export async function untilHealthy(machine: Machine, url = "http://127.0.0.1:2379"): Promise<void> {
  const retries = "--retry 90 --retry-delay 1 --retry-all-errors";
  await machine.run(`curl --silent --insecure --fail ${retries} ${url}/health`).catch((cause: unknown) => {
    throw new Error(machine.log().slice(-3_000), { cause });
  });
}
