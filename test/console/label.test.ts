/** The cluster's label in the console, REST and the command line, and the switch for the time zone. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { loadCommand } from "../../src/command/commands";
import { splitLine } from "../../src/command/completion/shell-words";
import { runCaptured } from "../../src/command/framework/test-support";
import { places } from "../../src/console/search/places";
import { at, RestHarness } from "../rest/harness";
import { GrpcClient } from "../tools/grpc-client";
import { until } from "../tools/until";
import { enableUsers, passwordOf } from "../tools/users";
import { findingsInEveryLook, TestBrowser } from "./browser";
import { clickThrough, says, visit } from "./navigation";
import { signedIn } from "./signing-in";
import { Visitor } from "./visitor";

let store: RestHarness;
let visitor: Visitor;
beforeAll(async () => {
  store = await RestHarness.start(["--bcrypt-cost=4"]);
  visitor = new Visitor(store.url);
});
afterAll(() => store.stop());

async function keelson(name: "label" | "job", ...words: string[]) {
  return runCaptured(`keelson ${name}`, await loadCommand(name), ["--endpoints", store.url, ...words]);
}
const save = async (fields: Record<string, string>) =>
  visitor.submit((await visitor.get("/ui/label")).form("/ui/label"), fields);
const overviewLabel = async () => at((await store.ask("GET", "/overview")).json, "label");

test("a label from the form appears in the header, the tab title, confirmations and REST", async () => {
  expect([(await store.ask("GET", "/label")).status, await overviewLabel()]).toEqual([404, "undefined"]);
  const saved = await save({ name: " <prod> ", color: "purple" });
  expect(saved.html).toContain("<title>&lt;prod&gt; · Cluster name and color");
  expect(saved.html).toMatch(/id="live-strip-cluster".*?data-color="purple"[^>]*>&lt;prod&gt;</);
  expect(await overviewLabel()).toBe('{"name":"<prod>","color":"purple"}');
  await store.ask("PUT", "/kv/a", { body: "1" });
  expect((await visitor.get("/ui/key/delete?k=a")).text).toMatch(/Cluster: +<prod>/);
  expect((await visitor.get("/ui/key?k=a")).text).not.toContain("<prod>");
  await visitor.submit(saved.form("/ui/label/remove"));
  expect((await keelson("label", "show")).out).toBe("No label is set.\n");
  const [, , ...shown] = splitLine(saved.commands[0]!).words;
  const replayed = await runCaptured("keelson label", await loadCommand("label"), shown);
  expect(replayed).toEqual({ code: 0, out: "Label set to <prod> (purple).\n", error: "" });
});

test.each([" ", "x".repeat(33), "a\u001b[31m", "a\u202eb"])(
  "the name %j is rejected everywhere",
  async (name) => {
    const before = await overviewLabel();
    expect((await save({ name })).html).toContain('id="name-problem">The name must');
    const response = await store.ask("PUT", "/label", { body: { name } });
    expect([response.status, at(response.json, "detail")]).toEqual([
      400,
      expect.stringContaining('"name" must'),
    ]);
    expect(await keelson("label", "set", name)).toMatchObject({ code: 2, out: "" });
    expect(await overviewLabel()).toBe(before);
  },
);

test("colors that indicate health are rejected", async () => {
  expect((await save({ name: "a", color: "red" })).status).toBe(400);
  expect((await store.ask("PUT", "/label", { body: { name: "a", color: "green" } })).status).toBe(400);
  expect((await keelson("label", "set", "a", "--color=red")).code).toBe(2);
});

test("keelson job lists the jobs of a member, and does not claim to cancel a finished one", async () => {
  const id = at((await store.ask("POST", "/snapshots", { body: {} })).json, "id");
  await until("the job is done", async () => /snapshot +done/.test((await keelson("job", "list")).out));
  expect(at(JSON.parse((await keelson("job", "list", "-w", "json")).out), "jobs", 0, "id")).toBe(id);
  expect((await keelson("job", "cancel", id)).out).toBe("The job is not running (done).\n");
  expect(await keelson("job", "cancel", "x")).toMatchObject({
    code: 1,
    error: expect.stringContaining("not found"),
  });
});

test("the time zone applies to pages, plots, live updates and entered times", async () => {
  const local = new Visitor(store.url);
  const form = (await local.get("/ui/metrics")).form("/ui/zone");
  expect((await local.submit(form, { zone: "Mars/Olympus" })).status).toBe(400);
  const { text, html } = await local.submit(form, { zone: "Asia/Kolkata" });
  expect(html).toContain('data-zone="Asia/Kolkata"');
  expect(text).toContain("UTC+5:30");
  expect(text).not.toMatch(/\d UTC(?!\+)/);
  expect((await local.get("/ui/live?once&page=/ui/metrics")).html).toContain(">UTC+5:30</time>");
  // An hour ago in Kolkata, the store did not exist. Read as UTC, the same text is in the future.
  const keysThen = `/ui/keys?rev=${new Date(Date.now() + 4.5 * 3_600_000).toISOString().slice(0, 16)}`;
  expect((await local.get(keysThen)).links).not.toContain("/ui/key?k=a&rev=2");
  expect((await local.get(keysThen)).text).toContain("is older than the retained history");
  expect((await visitor.get(keysThen)).text).toContain("is in the future");
  expect((await local.submit(form, { zone: "UTC" })).text).not.toContain("UTC+");
});

test("no page shows a UTC time to a viewer in another zone", async () => {
  const local = new Visitor(store.url);
  await local.submit((await local.get("/ui/")).form("/ui/zone"), { zone: "Asia/Kolkata" });
  const hrefs = places.filter(({ applies }) => applies === undefined).map(({ href }) => href);
  const found: string[] = [];
  for (const href of new Set([...hrefs, "/ui/key?k=a", "/ui/key/history?k=a", "/ui/keys?rev=2"])) {
    const { text } = await local.get(href);
    for (const [time] of text.matchAll(/\d:\d\d +UTC(?!\+)|\(UTC\)/g)) found.push(`${href}: ${time}`);
  }
  expect(found).toEqual([]);
});

test("in a browser, Local selects its zone, a new label appears without a reload, and all colors are legible", async () => {
  const browser = await TestBrowser.launch();
  try {
    const page = await (await browser.browser.newContext({ timezoneId: "Asia/Kolkata" })).newPage();
    browser.incidents.watch(page, new Set([store.url]));
    await visit(page, `${store.url}/ui/metrics`);
    await clickThrough(page.getByRole("button", { name: "Local" }));
    await keelson("label", "set", "a-name-of-thirty-two-characters!");
    await says(page, ".strip-cluster", "thirty-two");
    expect(await page.locator(".line-names > time").first().innerText()).toBe("UTC+5:30");
    await page.locator(".canvas").first().hover();
    await says(page, ".readout", /^\d\d:\d\d:\d\d UTC\+5:30 /);
    await visit(page, `${store.url}/ui/label`);
    expect([...(await findingsInEveryLook(page)), ...browser.incidents.found]).toEqual([]);
  } finally {
    await browser.close();
  }
});

test("with authentication, every user sees the label, and only root can change it", async () => {
  await keelson("label", "set", "staging");
  const client = new GrpcClient(store.url);
  await enableUsers(client, { guest: undefined });
  client.close();
  expect((await new Visitor(store.url).get("/ui/")).text).toMatch(/Cluster +staging/);
  const guest = await signedIn(store.url, "guest");
  const { html, links } = await guest.get("/ui/");
  expect([html.includes("<title>staging"), links.includes("/ui/label")]).toEqual([true, false]);
  const user = `--user=guest:${passwordOf("guest")}`;
  expect((await keelson("label", "show", user)).out).toBe("staging (purple)\n");
  expect((await keelson("label", "set", "x", user)).code).toBe(1);
  expect((await keelson("label", "remove", user)).code).toBe(1);
});
