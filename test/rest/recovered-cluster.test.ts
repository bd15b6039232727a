/** What a cluster must not take over from its snapshot or its setup file. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { thisMember } from "../../src/api/caller";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { RecordService } from "../../src/service/records";
import { backupScheduleKind, scheduleName } from "../../src/state/backup-records";
import { momentBetween, untilBackedUp } from "../tools/backups";
import { RestoreClient } from "../tools/restores";
import { scratchDir } from "../tools/server";
import { RestHarness } from "./harness";

async function withMember<Result>(
  flags: string[],
  use: (api: RestoreClient, harness: RestHarness) => Promise<Result>,
): Promise<Result> {
  const member = await RestHarness.start(["--bcrypt-cost=4", ...flags]);
  try {
    await untilBackedUp(member.url);
    return await use(new RestoreClient(member.url), member);
  } finally {
    await member.stop();
  }
}

test("the restored state is not taken for that of a time between the backup and the recovery", async () => {
  const folder = scratchDir("recovered-times");
  const flags = ["--backup-schedule=@yearly", `--backup-to=${folder}`, "--backup-log-interval=off"];
  const before = await withMember(flags, async (api) => {
    await api.put({ key: "restored" });
    await api.run("/backups");
    await api.put({ key: "lost" });
    // Times are exact to a second.
    await Bun.sleep(1_000);
    return momentBetween();
  });
  await withMember([`--restore-from=${folder}`], async (api) => {
    const after = await momentBetween();
    await api.put({ key: "mistake" });
    await expect(api.ok("POST", "/previews", { at: before })).rejects.toThrow("was restored");
    expect(await (await api.send("GET", `/kv/key?time=${after}`)).text()).toBe("restored");
  });
});

test.each([
  [0, "0.6.0", "same"],
  [1, "0.6.0", "same"],
  [1, "0.5.0", "same"],
  [1, "0.5.0", "edited"],
])(
  "a setup file with %d recipients does not undo a change of them until its own list changes (records of %s, %s file)",
  async (count, release, state) => {
    const folder = scratchDir("recovered-recipients");
    const [file, keyFile, to] = [join(folder, "apply.yaml"), join(folder, "key"), join(folder, "backups")];
    const [old, current, next] = [generateIdentity(), generateIdentity(), generateIdentity()];
    writeFileSync(keyFile, current.text, { mode: 0o600 });
    const protectedPrefixes: string[] = [];
    const listing = (recipients: string[]): string => {
      writeFileSync(
        file,
        JSON.stringify({
          protectedPrefixes,
          backup: { schedule: "@yearly", to: [to], logInterval: "1s", recipients },
        }),
      );
      return `--apply-file=${file}`;
    };
    const recover = (recipients: string[]) =>
      withMember([listing(recipients), `--restore-from=${to}`, `--restore-identity-file=${keyFile}`], (api) =>
        api.ok("GET", "/backups/schedule"),
      );
    const listed = [old.recipient].slice(0, count);
    await withMember([listing(listed)], async (api, { server: { member } }) => {
      await api.ok("PUT", "/backups/schedule", {
        when: "@yearly",
        to: [to],
        recipients: [current.recipient],
      });
      expect(JSON.stringify(member.conditions.list())).toContain("setup file are not in effect");
      if (release === "0.5.0") {
        const { value, version } = member.state.namedRecords.get(backupScheduleKind, scheduleName)!;
        const older = {
          ...value,
          fileRecipients: undefined,
          replacedRecipients: undefined,
          trackedChanges: undefined,
        };
        await new RecordService(member).put(
          backupScheduleKind,
          scheduleName,
          older,
          { caller: thisMember },
          version,
        );
      }
      await api.run("/backups");
    });
    if (state === "edited") protectedPrefixes.push("edited/");
    expect(await recover(listed)).toMatchObject({ recipients: [current.recipient] });
    expect(await recover([next.recipient])).toMatchObject({ recipients: [next.recipient] });
  },
);
