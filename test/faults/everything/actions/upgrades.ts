/** Data and backups that an earlier release has written. The seed's cluster has none, so a single member runs beside it. */
import { join } from "node:path";
import type { BackupStatusJson } from "../../../../src/rest/operations/backups";
import { ensureReleased } from "../../../tools/released";
import { RestoreClient } from "../../../tools/restores";
import { startKeelson } from "../../../tools/server";
import { choose } from "../change";
import { newName } from "../scratch";
import type { AgeKey } from "../secrets";
import type { Action, World } from "../world";

/** The last release that did not record which recipients a setup file listed. */
export const ensureEarlierRelease = (): string => ensureReleased("0.5.0");

async function withSetupFile(
  { secrets, journal }: World,
  setup: object,
  options: { dataDir: string; flags?: string[]; executable?: string },
  use: (api: RestoreClient) => Promise<void>,
): Promise<void> {
  const file = secrets.write("upgraded.yaml", JSON.stringify(setup));
  const flags = [`--apply-file=${file}`, "--bcrypt-cost=4", ...(options.flags ?? [])];
  const logFile = `${options.dataDir}-${newName("start")}.log`;
  const server = await startKeelson({ ...options, flags, logFile, readyTimeoutMs: 60_000 });
  try {
    await journal.until("the setup file is applied", () =>
      /(applied|skipping) the setup file/.test(server.log()),
    );
    await use(new RestoreClient(server.url));
  } finally {
    await server.stop();
  }
}

const statusOf = (api: RestoreClient) => api.ok<BackupStatusJson>("GET", "/backups/status");

/** The recipients are replaced under 0.5.0. The file still lists the old ones at a recovery and an upgrade, and at a later edit. */
export const upgradeWithOutdatedFile: Action = {
  async run(world) {
    const { secrets, journal } = world;
    const base = join(world.directory, newName("single"));
    const [to, dataDir] = [`${base}-backups`, `${base}-data`];
    const [leaked, current] = [secrets.newAgeKey(), secrets.newAgeKey()];
    const setup = { backup: { schedule: "@yearly", to: [to], recipients: [leaked.recipient] } };
    const edited = (...recipients: AgeKey[]) => ({
      backup: { ...setup.backup, to: [newName(to)], recipients: recipients.map((one) => one.recipient) },
    });
    const laterFiles = choose(world, "later files", [
      () => [edited(leaked)],
      () => [edited(current), edited(leaked)],
      () => [edited(leaked, secrets.newAgeKey())],
    ]);
    await withSetupFile(world, setup, { dataDir, executable: ensureEarlierRelease() }, async (api) => {
      await api.ok("PUT", "/backups/schedule", {
        when: "@yearly",
        to: [to],
        recipients: [current.recipient],
      });
      await journal.until("a backup has the new recipient", async () =>
        (await statusOf(api)).destinations[0]?.newest?.recipients?.includes(current.recipient),
      );
    });
    const flags = [`--restore-from=${to}`, `--restore-identity-file=${current.file}`];
    const starts = { "a recovery": { dataDir: `${base}-recovered`, flags }, "an upgrade": { dataDir } };
    const editedAt = choose(world, "edit the file", Object.keys(starts));
    for (const [name, options] of Object.entries(starts))
      for (const file of [name === editedAt ? edited(leaked) : setup, ...laterFiles()])
        await withSetupFile(world, file, options, async (api) => {
          const found = (await statusOf(api)).recipients?.join();
          const problem = `after ${name} with the ${file === setup ? "same" : "edited"} file, backups are encrypted to ${found}`;
          journal.check("removed access stays removed", found === current.recipient ? [] : [problem]);
        });
  },
};
