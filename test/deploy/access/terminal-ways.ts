/** The ways in which an operator starts members in a terminal. */
import { expect } from "bun:test";
import { symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { repositoryDir, which } from "../../tools/install";
import { manualBlock } from "../../tools/manual";
import { scratchDir } from "../../tools/server";
import { until } from "../../tools/until";
import type { Machine } from "../machines/machine";
import {
  commandsOf,
  type Installation,
  onlyFirstPeer,
  readmePeers,
  startClones,
  swap,
  untilHealthy,
} from "./installation";

/** `test/terminal/readme.test.ts` runs `npm ci` in a real clone. Here, links replace it. */
async function withNpm(path: string, command: string, readyText: string): Promise<Installation> {
  const { first, installation } = await startClones(path, ["laptop"]);
  for (const name of ["package.json", "bin"]) symlinkSync(join(repositoryDir, name), join(first.home, name));
  const temporary = scratchDir("tmp");
  const variables = `PATH=${dirname(which("npm")!)}:/usr/bin:/bin HOME=${scratchDir("home")} TMPDIR=${temporary}`;
  return {
    ...installation,
    directories: [first.home, temporary],
    async start(): Promise<void> {
      first.start(`${which("env")} ${variables} ${command}`);
      await until(`${command} is ready`, () => first.log().includes(readyText), 90_000);
    },
  };
}

export function npmStart(path: string): Promise<Installation> {
  return withNpm(path, commandsOf("readme: start")[0]!.split(" && ")[1]!, "ready to serve client requests");
}

export function demo(path: string): Promise<Installation> {
  return withNpm(path, manualBlock("readme: demo"), "KEELSON_ENDPOINTS");
}

/** Starts the README's secure cluster. With only db-1, the commands are shortened to that machine. */
export async function followReadme(machines: readonly Machine[]): Promise<void> {
  const isSingle = machines.length === 1;
  for (const command of commandsOf("readme: secure cluster")) {
    if (command.endsWith("# on each machine"))
      for (const machine of machines)
        machine.start(isSingle ? swap(command, readmePeers, onlyFirstPeer) : command);
    else if (!isSingle || !command.includes("scp "))
      expect(await machines[0]!.run(command)).toContain(/# → (.*)/.exec(command)?.[1] ?? "");
  }
}

export async function secureCluster(path: string): Promise<Installation> {
  const { machines, installation } = await startClones(path, ["db-1", "db-2", "db-3"]);
  return { ...installation, start: () => followReadme(machines) };
}

export async function localCluster(path: string): Promise<Installation> {
  const { first, installation } = await startClones(path, ["laptop"]);
  return {
    ...installation,
    async start(): Promise<void> {
      for (const command of commandsOf("secure cluster")) {
        if (command.endsWith(" &")) first.start(command.slice(0, -2));
        else await first.run(command);
      }
      await untilHealthy(first, "https://127.0.0.1:2379");
    },
  };
}
