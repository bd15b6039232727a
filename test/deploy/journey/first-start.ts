/** The README's secure cluster, and the production page up to "Complete the setup". */
import { expect } from "bun:test";
import { manualBlock } from "../../tools/manual";
import type { Site, SystemdMachine } from "../systemd/site";

export const names = ["db-1", "db-2", "db-3"];
export const urlOf = (name: string): string => `https://${name}:2379`;

/** Resolves to db-1, whose shell is then connected to the cluster. */
export async function followReadme(site: Site): Promise<SystemdMachine> {
  for (const name of names) await site.add(name);
  const first = site.machines.get("db-1")!;
  for (const command of manualBlock("readme: secure cluster")
    .trim()
    .split(/(?<!\\)\n/)) {
    if (command.endsWith("# on each machine"))
      for (const name of names) await site.machines.get(name)!.start(command);
    else expect(await first.run(command)).toContain(/# → (.*)/.exec(command)?.[1] ?? "");
  }
  expect(await first.run(manualBlock("production connect"))).toContain("Leader");
  return first;
}

/** Runs a `keelson init systemd --install` command on one machine after the other. */
export async function installOnEach(site: Site, command: string): Promise<void> {
  for (const name of names)
    expect(await site.machines.get(name)!.answer(command)).toContain(
      `${name} is running as keelson.service, and is in sync.`,
    );
}
