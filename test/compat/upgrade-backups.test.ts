/** The backups of the last release continue through a rolling upgrade, with the schedule that is stored. */
import { expect, test } from "bun:test";
import { cpSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { backupStatus, put, seriesIn, setSchedule, untilBackedUp } from "../tools/backups";
import { untilCondition } from "../tools/conditions";
import { startManagedCluster } from "../tools/managed-cluster";
import { commandOn, makeLeader } from "../tools/member-guard";
import { ensureReleased } from "../tools/released";
import { scratchDir } from "../tools/server";

test.each(["flags", "a setup file"])(
  "a schedule from %s, edited since, keeps its settings and its series",
  async (source) => {
    const folder = scratchDir("upgrade-backups");
    const [backups, file] = [join(folder, "backups"), join(folder, "setup.yaml")];
    writeFileSync(file, JSON.stringify({ backup: { schedule: "hourly", to: [backups] } }));
    const flags =
      source === "flags" ? ["--backup-schedule=hourly", `--backup-to=${backups}`] : [`--apply-file=${file}`];
    const cluster = await startManagedCluster({ size: 3, flags, executable: ensureReleased() });
    try {
      const { members } = cluster;
      const { clientUrl } = members[0]!;
      await untilBackedUp(clientUrl);
      const { schedule } = await backupStatus(clientUrl);
      const edited = { ...schedule!, when: "@daily" };
      expect((await setSchedule(clientUrl, edited)).ok).toBe(true);
      const series = seriesIn(backups);

      for (const member of members) {
        await member.stop();
        // An upgrade may also move a member to another disk.
        if (member === members[0]) {
          renameSync(member.dataDir, join(folder, "old"));
          cpSync(join(folder, "old"), member.dataDir, { recursive: true });
        }
        await cluster.launch(member, { executable: process.env["KEELSON_BINARY"] ?? "" });
        await cluster.voters();
        // Leaders of both releases take turns.
        for (const leader of [member, members.at(-1)!]) {
          await makeLeader(cluster, leader);
          await put(clientUrl, "key", leader.name);
          expect(await commandOn(member, "backup now")).toMatchObject({ code: 0 });
          expect(await commandOn(member, "backup status")).toMatchObject({ code: 0 });
        }
        expect((await backupStatus(clientUrl)).schedule).toEqual(edited);
      }
      const [condition, noun] =
        source === "flags" ? ["backup-flags", "backup flags"] : ["setup-file", "setup file"];
      await untilCondition(
        clientUrl,
        condition,
        `differs from the ${noun}: the backup schedule.`,
        {},
        30_000,
      );
      expect((await backupStatus(clientUrl)).schedule).toEqual(edited);
      expect(seriesIn(backups)).toEqual(series);
    } finally {
      await cluster.kill();
    }
  },
);
