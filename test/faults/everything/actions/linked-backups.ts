/** A restore through a symbolic link to the backup directory. */
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { viaCommand, viaRest } from "../change";
import { checkRefused } from "../checks/effects";
import { newName } from "../scratch";
import type { World } from "../world";

/** While the directory can be read but not written, it lacks the latest state. Overwrites `key`. */
export async function restoreThroughLink(world: World, key: string): Promise<void> {
  const { destinations, schedule, operator, outside, journal } = world;
  // Stop the random faults, which would override the one that is injected below.
  await world.weather.calm();
  await world.settle();
  const { series } = (await schedule.archived()).find((one) => one.destination === destinations.folder)!;
  const [link, identity] = [join(world.directory, newName("link")), schedule.keys![0]!];
  symlinkSync(destinations.folder, link);
  const source = ["--latest", `--from=${link}`, `--series=${series}`, `--identity=${identity.file}`];
  const flags = [...source, `--only-key=${key}`, "--print-value"];
  const query = new URLSearchParams({ destination: link, series: series! });
  const headers = { "keelson-identity": identity.text.match(/AGE-SECRET-KEY-\w+/)![0] };
  const forms = [
    viaRest("POST", `/backups/previews?${query}`, undefined, { headers }),
    viaCommand(["restore", ...flags]),
  ];
  await outside.directory.during("failing", { percent: 100, only: /^append / }, async () => {
    await operator.send("PUT", `/kv/${key}`, "unarchived");
    const refusal = /could not be archived|not archived yet/;
    await checkRefused(world, "mistake has no effect", "a stale restore through a link", forms, refusal);
  });
  const latest = await operator.repeatCommand(["restore", ...flags]);
  journal.check("state after a recovery", latest === "unarchived" ? [] : [`${link} has a stale ${key}`]);
}
