/** Reading backups through REST: across a clock jump, past a damaged backup, and to verify them. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { cpSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Runner } from "../../src/backup/runner";
import { Backups } from "../../src/service/backups/backups";
import { storedClockJumps } from "../../src/state/history/clock-jumps";
import { backupStatus, momentBetween, untilArchived, untilBackedUp } from "../tools/backups";
import { RestoreClient } from "../tools/restores";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { RestHarness } from "./harness";

const dayMs = 86_400_000;
const folder = scratchDir("rest-backups");
let store: RestHarness;
let api: RestoreClient;
beforeAll(async () => {
  store = await RestHarness.start([
    "--backup-schedule=@yearly",
    `--backup-to=${folder}`,
    "--backup-log-interval=1s",
  ]);
  api = new RestoreClient(store.url);
  await untilBackedUp(store.url);
});
afterAll(() => store.stop());

async function preview(query: string): Promise<Record<string, unknown>> {
  const { id, job } = await api.ok<{ id: string; job: string }>("POST", `/backups/previews?${query}`);
  await api.resultOf(job);
  return api.ok("GET", `/previews/${id}`);
}

test("an archive that covers no known time yet is shown without a time, not with 0 or 1970", async () => {
  const { status } = Backups.prototype;
  const archivedUntil = async (archivedUntilMs: number) => {
    using _status = spyOn(Backups.prototype, "status").mockImplementation(async function (this: Backups) {
      const { destinations, ...rest } = await status.call(this);
      return { ...rest, destinations: destinations.map((one) => ({ ...one, archivedUntilMs })) };
    });
    const page = await (await fetch(`${store.url}/ui/backups`)).text();
    return [(await backupStatus(store.url)).destinations[0]!.archivedUntil, page.includes(">Log archived<")];
  };
  expect(await archivedUntil(1_000)).toEqual(["1970-01-01T00:00:01.000Z", true]);
  expect(await archivedUntil(0)).toEqual([undefined, false]);
});

test("a clock that is eight days ahead for a while deletes no moment and hides no write", async () => {
  await api.ok("PUT", "/moments/before", {});
  const readAt = (time: string) => api.send("GET", `/kv/during?time=${time}`);
  const isRecorded = () => storedClockJumps(store.server.member.state.namedRecords).length > 0;
  const now = Date.now;
  const clock = spyOn(Date, "now").mockImplementation(() => now() + 8 * dayMs);
  try {
    await api.put({ during: "1" });
    await api.ok("PUT", "/moments/during", {});
    await until("the jump is recorded", isRecorded);
    const refused = await readAt(new Date(Date.now()).toISOString());
    expect([refused.status, await refused.text()]).toEqual([409, expect.stringContaining("revision 2")]);
    // Deadlines are checked once per second.
    await Bun.sleep(1_100);
  } finally {
    clock.mockRestore();
  }
  await until("the record is withdrawn", () => !isRecorded());
  await api.put({ a: "1", b: "1", c: "1" });
  const time = await momentBetween();
  await api.put({ later: "1" });
  expect(await (await readAt(time)).text()).toBe("1");
  expect(await preview(`time=${time}`)).toMatchObject({ holds: { keys: 4 } });
  expect(await api.ok("GET", "/moments")).toMatchObject({ moments: { length: 2 } });
});

test("a relative time counts back from the cluster's time, not from the system clock", async () => {
  expect(await preview("time=now")).toMatchObject({
    holds: { revision: String(store.server.member.state.revision) },
  });
  const now = Date.now;
  const clock = spyOn(Date, "now").mockImplementation(() => now() + 8 * dayMs);
  try {
    await expect(preview("time=1d")).rejects.toThrow("it is before the oldest backup");
  } finally {
    clock.mockRestore();
  }
});

test("the latest state has the newest write, however the destination is written", async () => {
  const link = join(scratchDir("rest-backups-link"), "link");
  symlinkSync(folder, link);
  const schedule = await api.ok<object>("GET", "/backups/schedule");
  await api.ok("PUT", "/backups/schedule", { ...schedule, logInterval: "1h" });
  try {
    for (const spelling of [`${folder}/`, link]) {
      await api.put({ spelling });
      const revision = String(store.server.member.state.revision);
      expect(await preview(`destination=${spelling}`)).toMatchObject({ holds: { revision } });
    }
  } finally {
    await api.ok("PUT", "/backups/schedule", schedule);
  }
});

test("while archiving fails, the latest state is refused through a link, but not from a copy", async () => {
  const [link, copy] = [join(scratchDir("rest-backups-link"), "link"), scratchDir("rest-backups-copy")];
  symlinkSync(folder, link);
  using _ = spyOn(Runner.prototype, "archive").mockImplementation(() => Promise.reject(new Error("full")));
  await api.put({ unarchived: "1" });
  await expect(preview(`destination=${link}`)).rejects.toThrow("could not be archived");
  cpSync(folder, copy, { recursive: true });
  await preview(`destination=${copy}`);
});

test("a restore and a verification do not wait for another destination", async () => {
  const schedule = await api.ok<object>("GET", "/backups/schedule");
  await api.ok("PUT", "/backups/schedule", { ...schedule, to: [folder, scratchDir("rest-backups-other")] });
  await untilBackedUp(store.url);
  using archive = spyOn(Runner.prototype, "archive");
  await preview(`destination=${folder}`);
  await api.run("/backups/verify");
  await api.ok("PUT", "/backups/schedule", schedule);
  expect(archive.mock.calls.filter(([isRequested]) => isRequested)).toHaveLength(2);
});

test("a verification compares the end of the log, and reports a damaged backup that a preview bypasses", async () => {
  await api.run("/backups");
  await api.put({ last: "1" });
  await untilArchived(store.url);
  const revision = String(store.server.member.state.revision);
  expect(await api.run("/backups/verify")).toMatchObject({
    sound: true,
    revision,
    comparedRevision: revision,
  });
  expect(readdirSync(join(store.directory, "previews")).filter((name) => name.endsWith(".verify"))).toEqual(
    [],
  );

  const { name } = (await backupStatus(store.url)).destinations[0]!.newest!;
  // Otherwise the leader could notice the damage, and replace the backup.
  await api.ok("DELETE", "/backups/schedule");
  writeFileSync(join(folder, `${name}.db`), "damaged");
  const [problem, destination] = [
    expect.stringContaining(`${name}.db is truncated`),
    `destination=${folder}`,
  ];
  expect(await api.run(`/backups/verify?${destination}`)).toMatchObject({ sound: false, revision, problem });
  expect(await preview(destination)).toMatchObject({ holds: { revision }, warnings: [problem] });
});
