/** A recovery from a destination that has left the schedule, and that started with a copy of another one. */
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir, startKeelson } from "../../../tools/server";
import type { Action } from "../world";

export const recoverFromFormerDestination: Action = {
  isCalm: true,
  async run({ schedule, operator, destinations, journal }) {
    const [former, keys] = [scratchDir("former"), schedule.keys!];
    const has = (pattern: RegExp) => readdirSync(former).some((name) => pattern.test(name));
    const { newest, series } = (await schedule.archived()).find(
      (one) => one.destination === destinations.folder,
    )!;
    for (const name of [`${newest!.name}.db`, `${newest!.name}.json`])
      writeFileSync(join(former, name), destinations.read(destinations.folder, name)!);
    const body = { ...(await schedule.status(false)).schedule, to: [...destinations.all, former] };
    await operator.send("PUT", "/backups/schedule", body);
    await journal.until("the added destination has a backup", () =>
      has(new RegExp(`Z-(?!${series}).*\\.json$`)),
    );
    await schedule.set(keys);
    await schedule.archived();
    await journal.linger(20_000, () => has(/^moved-/));
    const flags = [
      `--restore-from=${former}`,
      `--restore-identity-file=${keys[0]!.file}`,
      `--restore-series=${series}`,
      "--backup-schedule=off",
    ];
    const outcome = await startKeelson({ flags, readyTimeoutMs: 60_000 }).then(async (server) => {
      await server.kill();
      return "stale data was restored";
    }, String);
    journal.check("mistake has no effect", outcome.includes("another destination") ? [] : [outcome]);
  },
};
