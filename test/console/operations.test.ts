/** The backup schedule, snapshots, compaction, Activity and Metrics, on a cluster that loses a member. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { hex16 } from "../../src/base/ids";
import { RestHarness } from "../rest/harness";
import { backupStatus, put, setSchedule } from "../tools/backups";
import { RestoreClient } from "../tools/restores";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { TestBrowser } from "./browser";
import { visit } from "./navigation";
import { Visitor } from "./visitor";

const identity = generateIdentity();
const mistyped = `${identity.recipient.slice(0, -6)}qqqqqq`;
const to = scratchDir("backups");
let members: RestHarness[];
let url: string;
let visitor: Visitor;

beforeAll(async () => {
  members = await RestHarness.startCluster(3);
  ({ url } = members[0]!);
  visitor = new Visitor(url);
});
afterAll(() => Promise.all(members.map((member) => member.stop())));

async function saveSchedule(changes: Readonly<Record<string, string>>) {
  return visitor.submit((await visitor.get("/ui/backups/schedule")).form("/ui/backups/schedule"), changes);
}

test.each([
  ["recipients", { recipients: mistyped }],
  ["when", { timing: "", when: "sometimes" }],
  ["keep-daily", { "keep-daily": "5000" }],
  ["keep-last", { "keep-last": "0", "keep-hourly": "0", "keep-daily": "0", "keep-weekly": "" }],
])("a refused schedule keeps its input, and has the reason at the field %s", async (name, changes) => {
  const page = await saveSchedule({ to, ...changes });
  expect(page.html.match(/(?<=<p class="problem" id=")[^"]*/g)).toEqual([`${name}-problem`]);
  expect(Object.fromEntries(page.form("/ui/backups/schedule").fields)).toMatchObject({ to, ...changes });
});

test("a private key that is entered as a recipient is not sent back", async () => {
  const secret = identity.text.split("\n")[2]!;
  const { html } = await saveSchedule({ to, recipients: `${identity.recipient}\n${secret}` });
  expect(html).toContain("is a private key");
  expect(html).toContain(identity.recipient);
  expect(html).not.toContain(secret);
});

test("the schedule is set by choices and counts, and keeps values that are not among the choices", async () => {
  await saveSchedule({ to, timing: "6h", "keep-hourly": "0", "keep-monthly": "12" });
  const keep = "last=3,daily=7,weekly=4,monthly=12";
  expect((await backupStatus(url)).schedule).toMatchObject({ when: "6h", keep });
  const unusual = { when: "30 2 * * *", to: [to], keep: "last=5", logInterval: "7s", maxAge: "50h" };
  await setSchedule(url, unusual);
  expect((await saveSchedule({})).text).toContain("Backups scheduled");
  expect((await backupStatus(url)).schedule).toMatchObject(unusual);
});

test("a bad recipient of a download is shown at its field", async () => {
  const { name } = await new RestoreClient(url).run("/snapshots");
  const path = `/ui/snapshots/${String(name)}`;
  const page = await visitor.submit((await visitor.get(path)).form(`${path}/content`), {
    recipient: mistyped,
  });
  expect(page.html).toContain('id="recipient-problem"');
  expect(page.form(`${path}/content`).fields).toEqual([["recipient", mistyped]]);
});

test("a compaction whose field was edited after the preview is previewed again", async () => {
  for (const value of ["1", "2", "3"]) await put(url, "a", value);
  const form = (await visitor.get("/ui/space/compact?to=4")).form("/ui/space/compact");
  expect((await visitor.submit(form, { to: "3", revision: "4" })).text).toContain("Compact at revision 3");
  expect(members[0]!.server.member.state.compactedRevision).toBeLessThan(1);
});

test("Activity leads with its figures", async () => {
  expect((await visitor.get("/ui/activity")).html).toMatch(
    /<dt>Requests<.*<dt>Traffic<.*<dt>Errors<.*<dt>Slow requests<.*Heaviest load/s,
  );
});

test("plots use their width, methods have colors of their own, and long words in errors wrap", async () => {
  const browser = await TestBrowser.launch();
  try {
    const page = await browser.page([url], { width: 1280 });
    await visit(page, `${url}/ui/metrics`);
    const widthOf = async (part: string) => (await page.locator(part).first().boundingBox())!.width;
    expect((await widthOf(".plot .canvas")) / (await widthOf(".plot"))).toBeGreaterThan(0.8);
    const colorsOf = (plot: string) =>
      page.evaluate<string[]>(
        `[...document.querySelectorAll("[data-plot=${plot}] .line")].map((line) => getComputedStyle(line).stroke)`,
      );
    const colors = [...(await colorsOf("methods")), ...(await colorsOf("cpuPercent"))];
    expect(new Set(colors).size).toBe(colors.length);

    await page.setViewportSize({ width: 390, height: 900 });
    for (const path of [`backups/list?from=${mistyped}`, `restore?from=/${mistyped}`, `jobs/${mistyped}`]) {
      await page.goto(`${url}/ui/${path}`);
      expect(await page.evaluate<number>("document.documentElement.scrollWidth - innerWidth"), path).toBe(0);
    }
  } finally {
    await browser.close();
  }
});

test("Snapshots does not offer an unreachable member, and refuses one that was offered before", async () => {
  const form = (await visitor.get("/ui/snapshots")).form("/ui/snapshots/take");
  const lost = members.pop()!;
  const member = hex16(lost.server.member.id);
  await lost.stop();
  await until("the member is refused", async () =>
    (await visitor.submit(form, { member, "form-id": undefined })).text.includes("Choose another member"),
  );
  const { html } = await visitor.get("/ui/snapshots");
  expect(html.match(/(?<=<option value=")[\da-f]{16}/g)).toHaveLength(2);
  expect(html).not.toContain(`<option value="${member}"`);
});
