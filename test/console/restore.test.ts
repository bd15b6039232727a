/** Restoring in a browser: the whole store, a prefix and a key. `backups.test.ts` begins with a schedule. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { shell } from "../terminal/programs";
import type { Cluster } from "../tools/cluster";
import { RestoreClient } from "../tools/restores";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { accessFindings, TestBrowser } from "./browser";
import { clickThrough, reloadUntil, visit } from "./navigation";
import { startSteadyCluster } from "./steady-cluster";
import { Visitor } from "./visitor";

const old = { "app/<b>a": "old", "app/b": "old", "app/db/url": "old" };
const [small, large] = ["small.db", "large.db"].map((name) => join(scratchDir("upload"), name)) as [
  string,
  string,
];
let cluster: Cluster;
let browser: TestBrowser;
let api: RestoreClient;

beforeAll(async () => {
  [cluster, browser] = await Promise.all([startSteadyCluster(), TestBrowser.launch()]);
  api = new RestoreClient(cluster.members[1]!.clientUrl);
  await api.put(old);
  await Bun.write(
    small,
    await api.send("GET", `/snapshots/${String((await api.run("/snapshots"))["name"])}/content`),
  );
  await Bun.write(large, Buffer.alloc(40_000_000, "text"));
});
afterAll(async () => {
  await browser.close();
  await cluster.kill();
});

async function newPage(scripts: boolean) {
  const page = await browser.page([api.url], { scripts });
  await visit(page, `${api.url}/ui/restore`);
  const click = (role: "link" | "button") => (name: string) =>
    clickThrough(page.locator("main").getByRole(role, { name, exact: true }).first());
  return { page, follow: click("link"), press: click("button") };
}

const stepOn = (page: Page) => page.locator("[aria-current=step]").textContent();
/** Each verb of a preview, followed by the keys that it lists. */
async function effectsOn(page: Page): Promise<string[][]> {
  const sections = await page.locator(".restore-effects section").all();
  return Promise.all(sections.map((section) => section.locator("h2, li").allTextContents()));
}

const problems = {
  point: "Keys were changed by mistake",
  snapshot: "A planned change failed, and I took a snapshot before it",
  file: "The data is lost, and I have a snapshot file",
};

test("an uploaded snapshot replaces the store on all members; the previous state is readable until it is discarded", async () => {
  await api.put({ "app/b": "new", "app/added": "new" });
  const { page, follow, press } = await newPage(true);
  await visit(page, `${api.url}/ui/snapshots`);
  await follow("Upload and restore a file");
  // Larger than a form may be.
  await page.getByLabel("Snapshot file").setInputFiles(large);
  await press("Continue");
  await page.getByText("large.db is not a Keelson or etcd snapshot").waitFor();
  await follow("Choose another restore point");
  await page.getByLabel("Snapshot file").setInputFiles(small);
  await press("Continue");
  await follow("Replace the whole store, including leases");
  await page.getByText("Keys created after the restore point will be deleted.").waitFor();
  expect(await effectsOn(page)).toEqual([
    ["Overwrite 1 key", "app/b"],
    ["Delete 1 key", "app/added"],
  ]);
  await page.getByText("Unchanged: 2 keys.").waitFor();
  expect(await accessFindings(page)).toEqual([]);

  await page.getByLabel("to confirm").fill("yes");
  await press("Replace the whole store");
  await page.getByText("Nothing was changed").waitFor();
  expect(await api.restores()).toEqual([]);
  await page.getByLabel("to confirm").fill("replace");
  await press("Replace the whole store");
  await page.getByText("The whole store was restored").waitFor();
  expect([await stepOn(page), await page.locator("main .notice").count()]).toEqual(["Result", 1]);
  expect(await accessFindings(page)).toEqual([]);
  for (const { clientUrl } of cluster.members)
    expect(await new RestoreClient(clientUrl).values("")).toEqual(old);

  await press("Preview undo");
  await follow("Restore only some keys instead");
  await follow("app/");
  await follow("app/added");
  await press("Restore this key");
  await page.getByText("1 key written").waitFor();
  expect(await api.values("")).toEqual({ ...old, "app/added": "new" });
  await clickThrough(page.locator("nav").getByRole("link", { name: "Restore", exact: true }));
  await follow("Discard the previous state");
  await press("Discard the previous state");
  await page.getByText("Discarded the previous state").waitFor();
  expect(await api.restores()).toMatchObject([{ confirmed: true, source: "small.db" }]);
  expect(browser.incidents.found).toEqual([]);
  await page.context().close();
});

test.each(["kept", "uploaded"])(
  "without scripts, a prefix is compared with a snapshot that is %s, and copied back",
  async (source) => {
    await api.put({ "app/<b>a": "new", "app/added": "new", other: "new" });
    await api.ok("DELETE", "/kv/app/db/url");
    const { page, follow, press } = await newPage(false);
    const jobEnds = () => reloadUntil(page.locator('.job:not([data-state="running"])'));
    await visit(page, `${api.url}/ui/restore?prefix=app/`);
    await follow(source === "kept" ? problems.snapshot : problems.file);
    if (source === "uploaded") await page.getByLabel("Snapshot file").setInputFiles(small);
    await press("Continue");
    await jobEnds();
    await follow("Continue");
    await follow("Restore app/, and keep newer keys");
    await page.getByText("Keys created after the restore point will be kept.").waitFor();
    expect((await effectsOn(page)).at(-1)).toEqual(["Keep 1 key", "app/added"]);
    await follow("Delete the 1 newer key instead");
    await page.getByText("Keys created after the restore point will be deleted.").waitFor();
    expect(await effectsOn(page)).toEqual([
      ["Recreate 1 key", "app/db/url"],
      ["Overwrite 1 key", "app/<b>a"],
      ["Delete 1 key", "app/added"],
    ]);
    await press("Restore, and delete 1 key");
    await jobEnds();
    await page.getByText("2 keys written, 1 key deleted").waitFor();
    expect(await api.values("")).toEqual({ ...old, other: "new" });
    await page.context().close();
  },
);

test("the commands shown for copying back a key or a prefix work", async () => {
  await api.put({ "app/<b>a": "new", "app/b": "new", "app/added": "new", other: "new" });
  const { page, follow, press } = await newPage(true);
  await follow(problems.snapshot);
  await press("Continue");
  await follow("app/");
  const level = page.url();
  for (const [link, left] of [
    ["app/<b>a", { "app/b": "new", "app/added": "new" }],
    ["Restore app/, and delete newer keys", {}],
  ] as const) {
    await visit(page, level);
    await follow(link);
    const command = await page.locator(".command code", { hasText: "keelson restore" }).last().textContent();
    expect((await shell(command!)).code).toBe(0);
    await until(`${link} is done`, async () =>
      Bun.deepEquals(await api.values(""), { ...old, other: "new", ...left }),
    );
  }
  await page.context().close();
});

test("a prefix is restored to a revision without a backup, and an invalid point is rejected", async () => {
  await api.put({ "past/a": "old" });
  const { revision } = await api.ok<{ revision: string }>("GET", "/revision?at=now");
  await api.put({ "past/a": "new", "past/added": "new", other: "later" });
  const { page, follow, press } = await newPage(true);
  expect(await stepOn(page)).toBe("Problem");
  expect(await page.locator("main :is(input, select, table):visible").count()).toBe(0);
  await follow(problems.point);
  expect(await stepOn(page)).toBe("Restore point");
  expect(await page.locator("main :is(input, select, table):visible").count()).toBe(1);
  await page.getByLabel("Restore to").fill("1 d ago");
  await page.getByText("More options").click();
  await page.getByLabel("Prefix").fill("past/");
  await press("Continue");
  expect(await page.locator("#point-problem").innerText()).toContain("No backups are scheduled");
  await page.getByLabel("Restore to").fill(revision);
  await press("Continue");
  await page.getByText("This compares retained history").waitFor();
  expect(await stepOn(page)).toBe("Keys");
  expect(await page.getByRole("link", { name: "Replace the whole store, including leases" }).count()).toBe(0);
  await follow("Restore past/, and delete newer keys");
  expect(await stepOn(page)).toBe("Preview");
  await press("Restore, and delete 1 key");
  await page.getByText("1 key written, 1 key deleted").waitFor();
  expect({ ...(await api.values("past/")), ...(await api.values("other")) }).toEqual({
    "past/a": "old",
    other: "later",
  });
  await page.context().close();
});

test("a restored prefix keeps later writes elsewhere, and its changes can be undone", async () => {
  const settings = Object.fromEntries([1, 2, 3, 4, 5, 6].map((at) => [`config/shop/setting-${at}`, "set"]));
  await api.put({ ...settings, "orders/1": "open", "orders/2": "open" });
  const { revision } = await api.ok<{ revision: string }>("GET", "/revision?at=now");
  await api.ok("DELETE", "/keys?prefix=config/shop/");
  await api.put({ "orders/1": "paid" });
  await api.ok("DELETE", "/kv/orders/2");
  const { page, follow, press } = await newPage(true);
  await visit(page, `${api.url}/ui/restore?at=${revision}&prefix=config/shop/`);
  await press("Continue");
  await follow("Restore config/shop/");
  await press("Restore keys");
  await page.getByText("6 keys written").waitFor();
  expect(await api.values("config/")).toEqual(settings);
  expect(await api.values("orders/")).toEqual({ "orders/1": "paid" });
  const result = page.url();

  await api.put({ "config/shop/later": "kept" });
  await visit(page, result);
  await press("Review or undo the changes");
  await page.getByText("Only the restore's own writes are reverted").waitFor();
  await press("Restore, and delete 6 keys");
  await page.getByText("0 keys written, 6 keys deleted").waitFor();
  expect(await api.values("config/")).toEqual({ "config/shop/later": "kept" });
  await page.context().close();
});

test.each([
  ["", "What happened?"],
  ["?prefix=app/", "What happened?"],
  ["?at=5", "When were the keys last correct?"],
  ["?from=backups", "When were the keys last correct?"],
  ["?source=deletion", "What was deleted?"],
  ["?source=backup", "Which backup?"],
])("the link /ui/restore%s opens its step", async (query, title) => {
  expect((await new Visitor(api.url).get(`/ui/restore${query}`)).title).toBe(title);
});

test("a preview that a protected prefix blocks leads to one that keeps the newer keys", async () => {
  await api.put({ "guarded/a": "old" });
  const { revision } = await api.ok<{ revision: string }>("GET", "/revision?at=now");
  await api.put({ "guarded/a": "new", "guarded/added": "new" });
  const visitor = new Visitor(api.url);
  await visitor.submit((await visitor.get("/ui/protected")).form("/ui/protected/add"), {
    prefix: "guarded/",
  });
  const copy = `${(await api.open({ at: revision })).replace("/previews", "/ui/restore")}/copy`;
  const blocked = await visitor.get(`${copy}?prefix=guarded/&newer=delete`);
  expect(blocked.text).toContain("A protected prefix blocks this restore");
  expect(blocked.html).toMatch(/ disabled[^>]*>Restore, and delete 1 key/);
  const keeping = await visitor.get(blocked.links.find((link) => link.includes("newer=keep"))!);
  expect(keeping.text).toContain("Keys created after the restore point will be kept.");
  await visitor.ended(await visitor.submit(keeping.form(copy)));
  expect(await api.values("guarded/")).toEqual({ "guarded/a": "old", "guarded/added": "new" });
});

test("a preview counts a key whose lease has expired only as skipped, and lists every verb of a long list", async () => {
  const many = Object.fromEntries(Array.from({ length: 25 }, (_, at) => [`verbs/a${10 + at}`, "new"]));
  const { id } = await api.ok<{ id: string }>("POST", "/leases", { ttl: 600 });
  await api.ok("PUT", `/kv/verbs/leased?lease=${id}`, "old");
  await api.put({ "verbs/plain": "old" });
  const { revision } = await api.ok<{ revision: string }>("GET", "/revision?at=now");
  await api.ok("DELETE", "/kv/verbs/plain");
  await api.send("DELETE", `/leases/${id}`);
  await api.put(many);
  const { page, press } = await newPage(true);
  const preview = (await api.open({ at: revision })).replace("/previews", "/ui/restore");
  // Without a choice in the URL, newer keys are kept, as they are for a snapshot.
  await visit(page, `${api.url}${preview}/copy?prefix=verbs/`);
  expect(await effectsOn(page)).toEqual([
    ["Recreate 1 key", "verbs/plain"],
    ["Keep 25 keys", ...Object.keys(many).slice(0, 10), "and 15 more"],
    ["Skip 1 key", "verbs/leased"],
  ]);
  expect(await accessFindings(page)).toEqual([]);
  await press("Restore keys");
  await page.getByText("1 key written").waitFor();
  expect(await api.values("verbs/")).toEqual({ ...many, "verbs/plain": "old" });
  await page.context().close();
});

test("a snapshot is shown by its time and member, and an undo leaves one notice", async () => {
  const before = await api.values("");
  const { page, follow, press } = await newPage(true);
  const origin = new RegExp(
    `snapshot taken at [\\d-]{10} [\\d:]{8} UTC on member ${cluster.members[1]!.name}`,
  );
  const expectOrigin = async () => {
    const text = await page.locator("main").innerText();
    expect(text).toMatch(origin);
    expect(text).not.toMatch(/\d{8}T\d{6}Z/);
  };
  await follow(problems.snapshot);
  await press("Continue");
  await follow("Replace the whole store, including leases");
  await expectOrigin();
  await page.getByText("pending rollbacks are permanently deleted").waitFor();
  await page.getByLabel("Also restore users").check();
  await page.locator("#replace-command", { hasText: "--with-users" }).waitFor();
  await page.getByLabel("to confirm").fill("replace");
  await press("Replace the whole store");
  await page.getByText("The whole store was restored").waitFor();
  await expectOrigin();
  await press("Preview undo");
  expect(await page.getByLabel("Also restore users").isChecked()).toBe(true);
  await page.getByLabel("to confirm").fill("replace");
  await press("Undo the restore");
  await page.getByText("The restore was undone").waitFor();
  expect(await page.locator("main .notice").count()).toBe(1);
  expect(await api.values("")).toEqual(before);
  await clickThrough(page.locator("nav").getByRole("link", { name: "Restore", exact: true }));
  expect(await page.locator("main .notice").count()).toBe(1);
  await page.getByText("1 earlier restore").click();
  await expectOrigin();
  expect(await page.getByRole("link", { name: "Discard the previous state" }).count()).toBe(2);
  await page.context().close();
});

test("the whole store is not replaced if access has changed, or another restore has run, since the preview", async () => {
  await api.ok("POST", "/users", { name: "bob", password: "secret" });
  await api.run("/snapshots");
  const preview = await api.open();
  const path = `${preview.replace("/previews", "/ui/restore")}/replace`;
  const visitor = new Visitor(api.url);
  const formNow = async () => (await visitor.get(path)).form(path);
  const expectRejected = async (form: Awaited<ReturnType<typeof formNow>>, fingerprint: unknown) => {
    const before = await api.restores();
    const page = await visitor.submit(form, { confirmation: "replace", "with-users": "on" });
    expect(page.text).toContain("after the preview");
    const answer = await api.send("POST", `${preview}/restore`, { withUsers: true, fingerprint });
    expect([answer.status, await answer.text()]).toEqual([409, expect.stringContaining("after the preview")]);
    expect(await api.restores()).toEqual(before);
  };

  const [first, { fingerprint: withBob }] = [await formNow(), await api.ok("GET", preview)];
  await api.send("DELETE", "/users/bob");
  await expectRejected(first, withBob);

  const [second, { fingerprint }] = [await formNow(), await api.ok("GET", preview)];
  await api.run(`${preview}/restore`, { withUsers: false, fingerprint });
  await expectRejected(second, fingerprint);
});

test("a streamed upload needs the form token of its session", async () => {
  const headers = { "keelson-form": "form-token=guess", origin: api.url };
  const answer = await fetch(`${api.url}/ui/restore/upload`, { method: "POST", headers, body: "x" });
  expect([answer.status, await answer.text()]).toEqual([
    403,
    expect.stringContaining("does not belong to the current session"),
  ]);
});
