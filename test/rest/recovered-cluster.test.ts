/** What a cluster must not take over from its snapshot or its setup file. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { thisMember } from "../../src/api/caller";
import { Catalog } from "../../src/backup/catalog";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { FolderStore } from "../../src/destination/folder-store";
import { RecordService } from "../../src/service/records";
import { backupScheduleKind, scheduleName } from "../../src/state/backup-records";
import { backupStatus, momentBetween, seriesIn, setSchedule, untilBackedUp } from "../tools/backups";
import { RestoreClient } from "../tools/restores";
import { scratchDir } from "../tools/server";
import { runCommand } from "./commands";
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

test.each(["off", "destination", "recipient"])(
  "a recovered cluster follows a new %s in its flags from the start, although a command had overridden the old flags",
  async (change) => {
    const folder = scratchDir("recovered-flags");
    const [keyFile, to, other] = [join(folder, "key"), join(folder, "backups"), join(folder, "other")];
    const [first, { recipient, text }, next] = [generateIdentity(), generateIdentity(), generateIdentity()];
    writeFileSync(keyFile, text, { mode: 0o600 });
    const flagsFor = (destination: string, key: string) => [
      "--backup-schedule=@yearly",
      `--backup-to=${destination}`,
      "--backup-log-interval=1s",
      `--backup-recipient=${key}`,
    ];
    await withMember(flagsFor(to, first.recipient), async (api) => {
      await api.ok("PUT", "/backups/schedule", {
        when: "@yearly",
        to: [to],
        keep: "9",
        recipients: [recipient],
      });
      await api.run("/backups");
    });
    const [original] = seriesIn(to);
    const flags = {
      off: ["--backup-schedule=off"],
      destination: flagsFor(other, recipient),
      recipient: flagsFor(to, next.recipient),
    }[change]!;
    const member = await RestHarness.start([
      ...flags,
      `--restore-from=${to}`,
      `--restore-identity-file=${keyFile}`,
    ]);
    try {
      // `backup now` waits until the backup flags are applied, and fails if there is no schedule.
      const { code } = await runCommand(member.url, ["backup", "now"]);
      expect((await backupStatus(member.url)).schedule?.to).toEqual(
        { off: undefined, destination: [other], recipient: [to] }[change],
      );
      expect(code).toBe(change === "off" ? 1 : 0);
    } finally {
      await member.stop();
    }
    const store = new FolderStore(to);
    const { backups } = await new Catalog(store).contents().finally(() => store.close());
    const added = backups.filter(({ series }) => series !== original);
    expect(new Set(added.map(({ encryption }) => encryption?.recipients.join()))).toEqual(
      new Set(change === "recipient" ? [next.recipient] : []),
    );
  },
);

test("a recovered cluster obeys off in a setup file that the original had overridden", async () => {
  const folder = scratchDir("recovered-off");
  const [file, to] = [join(folder, "apply.yaml"), join(folder, "backups")];
  writeFileSync(file, JSON.stringify({ backup: { schedule: "off" } }));
  const original = await RestHarness.start([`--apply-file=${file}`]);
  try {
    await setSchedule(original.url, { when: "@yearly", to: [to], logInterval: "1s" });
    await untilBackedUp(original.url);
  } finally {
    await original.stop();
  }
  const recovered = await RestHarness.start([`--apply-file=${file}`, `--restore-from=${to}`]);
  const { code } = await runCommand(recovered.url, ["backup", "now"]).finally(() => recovered.stop());
  expect([code, seriesIn(to).length]).toEqual([1, 1]);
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
      expect(JSON.stringify(member.conditions.list())).toContain(
        "differs from the setup file: the backup recipients",
      );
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
