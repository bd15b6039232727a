/** A recovery from a destination that has left the schedule, and that started with a copy of another one. */
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir, startKeelson } from "../../../tools/server";
import { operatorPrefix } from "../epoch";
import type { Action } from "../world";
import { newKeyFlag } from "../secrets";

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
      newKeyFlag(),
      ...destinations.flags(),
    ];
    const recover = (...more: string[]) =>
      startKeelson({ flags: [...flags, ...more], readyTimeoutMs: 60_000 }).then(async (server) => {
        await server.kill();
        return "stale data was restored";
      }, String);
    const outcome = await recover("--backup-schedule=off");
    journal.check("mistake has no effect", outcome.includes("another destination") ? [] : [outcome]);
    // Now it looks like a destination that has failed ever since its first backup.
    await journal.linger(32_000);
    await operator.send("PUT", `/kv/${operatorPrefix}later`, "1");
    await schedule.archived();
    for (const name of readdirSync(former))
      if (/^(moved|log)-/.test(name)) rmSync(join(former, name), { recursive: true });
    const behind = await recover();
    journal.check("mistake has no effect", behind.includes("is out of date") ? [] : [behind]);
  },
};
