/** Real members prove that their backups restore, and report when they do not or would not fit. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Catalog } from "../../src/backup/catalog";
import {
  decodeSegment,
  encodeEntries,
  encodeSegment,
  hashOfSegment,
  pathOf,
  stateOfSegment,
} from "../../src/backup/segment";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { FolderStore } from "../../src/destination/folder-store";
import { runCommand } from "../rest/commands";
import { RestoreClient } from "../tools/restores";
import { untilArchived, untilBackedUp } from "../tools/backups";
import { Calendar } from "../tools/calendar";
import { startCluster } from "../tools/cluster";
import { isFullLevel } from "../tools/level";
import { scratchDir, startKeelson } from "../tools/server";
import { untilAnswered } from "../tools/until";
import { SmallDisk } from "./disks";

const hourMs = 3_600_000;

function flagsFor(folder: string): string[] {
  // A scheduled backup would replace the log that a test has altered.
  const farMonth = ((new Date().getUTCMonth() + 6) % 12) + 1;
  return [`--backup-schedule=0 0 1 ${farMonth} *`, `--backup-to=${folder}`, "--backup-log-interval=1s"];
}

async function conditionsAt(url: string) {
  type Shown = { name: string; memberName?: string; state: string; text: string; verifiedAt?: string };
  return (await new RestoreClient(url).ok<{ conditions: Shown[] }>("GET", "/overview")).conditions;
}

/** Waits until the state and text of a condition match, and it was verified at `sinceMs` or later. */
async function untilCondition(url: string, name: string, pattern: RegExp, sinceMs = 0): Promise<void> {
  await untilAnswered(
    `${name} is ${pattern}`,
    async () => {
      await Bun.sleep(50);
      const { state, text, verifiedAt = 0 } = (await conditionsAt(url)).find((one) => one.name === name)!;
      return pattern.test(`${state}: ${text}`) && new Date(verifiedAt).getTime() >= sinceMs;
    },
    60_000,
  );
}

/** Replaces a text in the archived entries, with valid checksums. */
async function alterLog(folder: string, from: string, to: string): Promise<void> {
  const store = new FolderStore(folder);
  for (const segment of (await new Catalog(store).contents()).segments) {
    const path = join(folder, pathOf(segment));
    const file = readFileSync(path);
    const entries = encodeEntries(await decodeSegment(segment, file));
    if (!entries.includes(from)) continue;
    entries.write(to, entries.indexOf(from));
    await store.write(pathOf(segment), [
      await encodeSegment(segment, [entries], hashOfSegment(file), stateOfSegment(file)),
    ]);
  }
  await store.close();
}

test("a replay that differs keeps backups unhealthy until a verification passes, and a trial finds it", async () => {
  const folder = scratchDir("trial");
  const calendar = new Calendar(scratchDir("calendar"));
  const server = await startKeelson({ flags: flagsFor(folder), ...calendar.startOptions() });
  try {
    const api = new RestoreClient(server.url);
    const status = () => runCommand(server.url, ["backup", "status"]);
    await untilBackedUp(server.url);
    await api.put({ key: "original" });
    await untilArchived(server.url);
    await alterLog(folder, "original", "replaced");
    expect(await api.run("/backups/verify")).toMatchObject({ sound: false });
    expect(await status()).toMatchObject({ code: 1, out: expect.stringContaining("verification failed") });
    await api.run("/backups");
    expect((await status()).code).toBe(1);
    await api.ok("POST", "/users", { name: "alice-1", password: "secret" });
    expect(await api.run("/backups/verify")).toMatchObject({ sound: true });
    expect((await status()).code).toBe(0);

    await alterLog(folder, "alice-1", "alice-2");
    calendar.leap(25 * hourMs);
    await untilCondition(server.url, "backup-verification", /^failed: .* replays differently/);
    expect((await status()).code).toBe(1);
  } finally {
    await server.kill();
  }
});

test("the member with the identity runs the daily trial, under any leader", async () => {
  const folder = scratchDir("trial-cluster");
  const calendar = new Calendar(folder);
  const [identity, keyFile] = [generateIdentity(), join(folder, "key.txt")];
  writeFileSync(keyFile, identity.text, { mode: 0o600 });
  const flags = [...flagsFor(join(folder, "backups")), `--backup-recipient=${identity.recipient}`];
  const cluster = await startCluster({ size: 3, flags, ...calendar.startOptions() });
  try {
    const first = await cluster.leader();
    const url = first.clientUrl;
    // A member takes on trials only once its backup flags are applied. It reports its recovery space from then on.
    const untilAllTakeTrials = () =>
      untilAnswered(
        "all members can run a trial",
        async () => (await conditionsAt(url)).filter(({ name }) => name === "recovery-space").length === 3,
      );
    await untilBackedUp(url);
    await untilAllTakeTrials();
    await untilCondition(url, "trial-restore", /^not-checked: .* not due yet/);
    calendar.leap(2 * hourMs);
    await untilCondition(url, "trial-restore", /^not-checked: .* no member has their identity/);
    await first.stop();
    await first.start({ flags: [`--restore-identity-file=${keyFile}`] });
    await untilAllTakeTrials();
    for (const hours of isFullLevel ? [2, 25, 365 * 24] : [2]) {
      calendar.leap(hours * hourMs);
      await untilCondition(url, "trial-restore", /^verified/, calendar.nowMs() - hourMs);
    }
    expect(readdirSync(join(first.dataDir, "previews"))).toEqual([]);
  } finally {
    await cluster.kill();
  }
});

test("a member that does not respond is not said to lack the identity", async () => {
  const folder = scratchDir("trial-silent");
  const calendar = new Calendar(folder);
  const flags = [...flagsFor(join(folder, "backups")), `--backup-recipient=${generateIdentity().recipient}`];
  const cluster = await startCluster({ size: 3, flags, ...calendar.startOptions() });
  try {
    const leader = await cluster.leader();
    await untilBackedUp(leader.clientUrl);
    await cluster.members.find((member) => member !== leader)!.stop();
    calendar.leap(2 * hourMs);
    const expected = /^not-checked: .* a member that may have their identity has not responded/;
    // The leader waits a minute for the stopped member.
    const leaps = setInterval(() => calendar.leap(120_000), 3_000);
    await untilCondition(leader.clientUrl, "trial-restore", expected).finally(() => clearInterval(leaps));
  } finally {
    await cluster.kill();
  }
});

// The Raft log and the reserve of free space do not shrink with the quota, so these cannot be much smaller.
test.each([
  ["compress tenfold", 0.1, 220, 96] as const,
  ...(isFullLevel ? [["do not compress", 1, 350, 512] as const] : []),
])(
  "a verification, a preview and a recovery fit in three times the quota if values %s",
  async (_, randomShare, count, quotaMiB) => {
    const folder = scratchDir("recovery-space");
    const disk = SmallDisk.mount(join(folder, "disk"), 3 * quotaMiB);
    const [dataDir, backups] = [join(disk.path, "data"), join(folder, "backups")];
    const quota = `--quota-backend-bytes=${quotaMiB * 1024 ** 2}`;
    let server = await startKeelson({ dataDir, logFile: join(folder, "log"), flags: [quota] });
    try {
      const api = new RestoreClient(server.url);
      for (let at = 0; at < count; at++) {
        const value = Buffer.concat([randomBytes(Math.floor(randomShare * 1024 ** 2))], 1024 ** 2);
        await api.ok("PUT", `/kv/large/${at}`, new Blob([value]));
      }
      await api.ok("PUT", "/backups/schedule", { when: "30d", to: [backups], logInterval: "1s" });
      await untilBackedUp(server.url);
      await api.put({ last: "archived" });
      expect(await api.run("/backups/verify")).toMatchObject({ sound: true, keys: count + 1 });
      const preview = await api.ok<{ id: string; job: string }>("POST", "/backups/previews", {});
      await api.resultOf(preview.job);
      await api.send("DELETE", `/previews/${preview.id}`);
      await untilCondition(server.url, "recovery-space", /^verified/);
      await untilAnswered(
        "the preview is deleted",
        async () => readdirSync(join(dataDir, "previews")).length === 0,
      );

      disk.fill(76 * 1024 ** 2);
      const amount = /requires about [\d.]+ MiB.*, but only [\d.]+ MiB is available/;
      await untilCondition(server.url, "recovery-space", amount);
      await expect(api.run("/backups/verify")).rejects.toThrow(amount);
      await api.put({ accepted: "1" });

      if (isFullLevel) {
        rmSync(join(disk.path, "ballast"));
        await api.ok("POST", "/backups/verify");
        const copies = () => [
          ...new Bun.Glob("*/*.snapshot/*").scanSync({ cwd: join(dataDir, "previews"), absolute: true }),
        ];
        await untilAnswered("the verification has written files", async () => copies().length > 2);
        await server.kill();
        for (const file of copies())
          expect(readFileSync(file, "latin1").slice(0, 8)).toMatch(/^(KEELSEAL)?$/);
        server = await startKeelson({ dataDir, logFile: join(folder, "log"), flags: [quota] });
        await untilAnswered("the leftovers are deleted", async () => copies().length === 0);
      }

      await server.kill();
      for (const name of readdirSync(disk.path)) rmSync(join(disk.path, name), { recursive: true });
      const flags = [quota, `--restore-from=${backups}`, "--backup-schedule=off"];
      server = await startKeelson({ dataDir, logFile: join(folder, "log"), flags, readyTimeoutMs: 120_000 });
      expect(await new RestoreClient(server.url).values("last")).toEqual({ last: "archived" });
    } finally {
      await server.kill();
      disk.unmount();
    }
  },
);
