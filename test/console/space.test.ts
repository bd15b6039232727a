/** Space, moments, protected prefixes and automatic rollbacks in Chromium, with and without scripts. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { at, RestHarness } from "../rest/harness";
import { until } from "../tools/until";
import { accessFindings, TestBrowser } from "./browser";
import { clickRefused, clickThrough, reloadUntil, visit } from "./navigation";

let browser: TestBrowser;
beforeAll(async () => {
  browser = await TestBrowser.launch();
});
afterAll(() => browser.close());

describe.each([true, false])("with scripts: %p", (scripts) => {
  let store: RestHarness;
  let page: Page;
  const hostile = "%3Cimg%20src=x%3E%FF%00/";
  const put = (key: string, body: string) => store.ask("PUT", `/kv/${key}`, { body });
  const main = () => page.locator("main");
  const click = (role: "link" | "button", name: string | RegExp) =>
    clickThrough(main().getByRole(role, { name, exact: true }).first());
  const sees = (text: string | RegExp) => page.getByText(text).first().waitFor();
  /**
   * Waits for a result that the member calculates in the background. A page waits only briefly, and may show an older
   * result.
   */
  const comesToSee = async (text: string | RegExp): Promise<void> => {
    const shown = page.getByText(text).first();
    if (scripts) await shown.waitFor();
    else if (!(await shown.isVisible())) await reloadUntil(shown);
  };
  const open = (path: string) => visit(page, `${store.url}/ui${path}`);
  const accessible = async () => expect(scripts ? await accessFindings(page) : []).toEqual([]);

  beforeAll(async () => {
    store = await RestHarness.start();
    page = await browser.page([store.url], { scripts });
    for (let n = 0; n < 60; n++) await put(`registry/pods/ns${n % 2}/web-${n}`, "p".repeat(2_000 + n));
    for (let n = 0; n < 40; n++) await put("registry/leases/node", `beat ${n}`);
    await put(`${hostile}key`, "<script>alert(1)</script>");
  });
  afterAll(async () => {
    await page.context().close();
    await store.stop();
    expect(browser.incidents.found).toEqual([]);
  });

  test("Space shows the largest prefix, the largest key and the most changed one", async () => {
    await open("/space");
    await comesToSee("registry/pods/ns1/web-59");
    await accessible();
    expect(await page.locator("#most-changed tbody tr").allInnerTexts()).toEqual([
      expect.stringMatching(/registry\/leases\/node\s+40\s+40/),
    ]);
    expect(await page.locator("#largest tbody th").first().innerText()).toBe("registry/pods/ns1/web-59");
    await click("link", /^<img src=x>/);
    await comesToSee("Keys at this level");
    await click("link", "Space");
    await click("link", "registry/");
    await sees("Space usage of registry/");
    await comesToSee("registry/pods/");
    expect(await main().locator("tbody tr").first().innerText()).toMatch(/^registry\/pods\/\s+99 %\s+60\s/);
    await main().getByRole("link", { name: "registry/pods/", exact: true }).focus();
    await put("registry/new/key", "v");
    await comesToSee("registry/new/");
    expect(await main().locator("a:focus").allInnerTexts()).toEqual(scripts ? ["registry/pods/"] : []);
  });

  test("a moment is created, survives a previewed compaction, and is deleted", async () => {
    await open("/moments");
    await page.fill("#name", "before <b>deploy</b> 42");
    await page.fill("#until", "soon");
    await (scripts ? clickRefused : clickThrough)(main().getByRole("button", { name: "Create moment" }));
    await sees("Enter a duration such as 7d");
    await page.fill("#until", "2099-01-02");
    await click("button", "Create moment");
    await sees("“before <b>deploy</b> 42” created at revision");
    await accessible();
    await put("registry/leases/node", "after");

    await open("/space");
    await click("link", "Compact");
    // The member keeps this estimate for the previews below, which answer a POST and cannot be reloaded.
    await comesToSee("in 40 versions");
    await page.fill("#to", "yesterdy");
    await click("button", /^Compact at revision/);
    await sees(`Moment "yesterdy" not found`);
    expect((await store.ask("GET", "/keys?revision=2")).status).toBe(200);
    await page.fill("#to", "now");
    await click("button", "Preview");
    await sees("in 40 versions");
    await sees("1 moment is older");
    await accessible();
    await click("button", /^Compact at revision/);
    await sees("Compacted at revision");
    await until(
      "the history is gone",
      async () => at((await store.ask("GET", "/space")).json, "total", "historyBytes") === "0",
    );
    await click("link", "Defragment");
    await click("button", "Defragment");
    await comesToSee(/Defragment(ed|ing): /);

    await open("/moments");
    await click("link", "Compare with current");
    await sees("leases/node");
    await open("/moments");
    await click("link", "before <b>deploy</b> 42");
    await click("link", "registry/leases/node");
    await sees("beat 39");
    await click("link", /before <b>deploy/);
    await click("link", "Next page");
    await sees("registry/pods/ns1/web-9");
    await page.getByText("Change expiry").click();
    await page.fill("#until", "2098-03-04");
    await click("button", "Save");
    await sees("now expires at 2098-03-04 00:00:00 UTC");
    await accessible();
    await click("link", "Delete");
    await sees("will no longer be readable");
    await click("button", "Delete moment");
    await sees("No moments");
  });

  test("a prefix is protected and unprotected", async () => {
    const deletion = async () => (await store.ask("DELETE", "/keys?prefix=registry/new/")).status;
    await open("/protected");
    await page.fill("#prefix", "registry/");
    await click("button", "Protect prefix");
    await sees("keelson-confirm: registry/");
    await accessible();
    expect(await deletion()).toBe(409);
    await click("button", "Remove protection");
    await sees("No protected prefixes");
    expect(await deletion()).toBe(200);
  });

  test("a value that was saved with an automatic rollback is kept, or rolled back", async () => {
    await put("route", "first");
    for (const [value, button, notice] of [
      ["second", "Keep change", "Change to route kept"],
      ["third", "Roll back now", "rolled back at revision"],
    ] as const) {
      await open("/key/edit?k=route");
      await main().locator("textarea").fill(value);
      await click("button", "Review change");
      await page.getByLabel("Automatic rollback").check();
      await click("button", "Save change");
      await sees("This change will be rolled back");
      await open("/rollbacks");
      await click("link", "route");
      await click("button", button);
      await sees(notice);
      expect([
        (await store.ask("GET", "/kv/route")).text,
        (await store.ask("GET", "/rollbacks")).json,
      ]).toEqual(["second", { rollbacks: [] }]);
    }
    expect(await main().innerText()).toContain("127.0.0.1");
  });
});
