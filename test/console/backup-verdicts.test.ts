/** The backup pages must not hide a corrupt backup, or a concurrent change by another user. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { backupStatus, setSchedule, untilBackedUp } from "../tools/backups";
import { keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";
import { Visitor } from "./visitor";

const folder = scratchDir("backups");
const schedule = { when: "@yearly", to: [folder], logInterval: "7s" };
let server: Server;
let visitor: Visitor;

beforeAll(async () => {
  server = await startKeelson();
  visitor = new Visitor(server.url);
  await setSchedule(server.url, schedule);
  await untilBackedUp(server.url);
});
afterAll(() => server.kill());

test("a backup that fails its test is not restorable, until there is a new one", async () => {
  const run = async (action: string) =>
    visitor.ended(await visitor.submit((await visitor.get("/ui/backups")).form(action)));
  // Run the leader's check now, so that the next one is not due during the test. A listing does not detect corruption.
  await fetch(`${server.url}/api/v1/backups/status?check=true`);
  for (const file of readdirSync(folder).filter((name) => name.includes(".db")))
    writeFileSync(join(folder, file), readFileSync(join(folder, file)).fill(7, 100, 200));
  await run("/ui/backups/verify");
  const { text } = await visitor.get("/ui/backups");
  expect(text).toContain("Not restorable");
  expect(text).not.toMatch(/Data at risk|Last successful backup/);
  expect((await visitor.get("/ui/")).text).toContain("Last backup not restorable");
  const status = Bun.spawn([...keelsonCommand(), "status", `--endpoints=${server.url}`]);
  expect(await status.stdout.text()).toMatch(/Backup +not restorable/);
  expect((await run("/ui/backups/now")).text).toContain("Data at risk");
});

test("an outdated schedule form keeps its input, and shows the schedule that it would replace", async () => {
  const path = "/ui/backups/schedule";
  // A validation error must not hide the concurrent change.
  for (const typed of [{ when: "nonsense" }, {}]) {
    await setSchedule(server.url, schedule);
    const form = (await visitor.get(path)).form(path);
    await setSchedule(server.url, { ...schedule, logInterval: "20s" });
    const refused = await visitor.submit(form, typed);
    expect(refused.form(path).fields).toContainEqual(["logInterval", "7s"]);
    expect(refused.text).toMatch(/changed after this form was opened.*Log archive Every 20 s/);
    expect((await backupStatus(server.url)).schedule?.logInterval).toBe("20s");
    await visitor.submit(refused.form(path), { when: "@yearly" });
    expect((await backupStatus(server.url)).schedule?.logInterval).toBe("7s");
  }
});
