/** Live updates, themes and shortcuts of the console, on a cluster of three in Chromium. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { type Cluster, listed } from "../tools/cluster";
import { until, untilAnswered } from "../tools/until";
import { TestBrowser } from "./browser";
import { clickThrough, says, visit } from "./navigation";
import { startSteadyCluster } from "./steady-cluster";

let cluster: Cluster;
let browser: TestBrowser;

beforeAll(async () => {
  [cluster, browser] = await Promise.all([startSteadyCluster(), TestBrowser.launch()]);
});

afterEach(() => expect(browser.incidents.found).toEqual([]));

afterAll(async () => {
  await browser.close();
  await cluster.kill();
});

const origins = (): string[] => cluster.members.map(({ clientUrl }) => clientUrl);

test("remote changes appear without a reload, and the page reconnects to a restarted server", async () => {
  const [first, second, third] = cluster.members;
  const page = await browser.page(origins());
  await visit(page, `${first!.clientUrl}/ui/`);
  await says(page, "#connection-text", "Live");
  await says(page, ".verdict", "Healthy");
  await says(page, ".verdict-sentence", "Can lose 1 of 3 voting members.");
  await third!.kill();
  await says(page, ".verdict", "Degraded");
  await says(page, ".verdict-sentence", `${third!.name} is unreachable; one more failure will stop writes.`);
  await second!.kill();
  await says(page, ".verdict", /No quorum|Isolated/);
  await says(page, ".next-step", `Start ${second!.name} and ${third!.name}`);
  await says(page, "#live-verdict", "This member cannot reach a leader");
  await says(page, "#connection-text", "Connected");
  const colorOf = (selector: string) =>
    page.evaluate(`getComputedStyle(document.querySelector("${selector}")).color`);
  expect(await colorOf("#connection .icon")).toBe(await colorOf(".muted"));
  expect(await page.innerText("main")).not.toContain("--force-new-cluster");
  expect(await page.content()).not.toMatch(/(?:has|there is) no leader/i);
  await says(page, "tbody .tag", "Unknown");
  for (const row of await page.locator("#live-members tr", { hasText: "Unreachable" }).allInnerTexts())
    expect(row).toMatch(/Unknown[\s–]+$/);
  await page.click(".last-resort summary");
  // A poll sends every cell again, as does a return from another tab.
  await page.evaluate(`new Promise((resolve) => {
    document.querySelector("#updates-poll").addEventListener("htmx:finally:request", () => resolve());
    htmx.trigger("#updates-poll", "now");
  })`);
  await says(page, ".last-resort li", "--force-new-cluster");
  await first!.kill();
  await says(page, "#stale", "Stale since");
  expect(await page.locator("html").getAttribute("class")).toContain("is-stale");
  await Promise.all([first!.start({ begin: [] }), second!.start({ begin: [] }), third!.start({ begin: [] })]);
  await says(page, "#connection-text", "Live");
  await says(page, ".verdict", "Healthy");
  await page.locator("#stale").waitFor({ state: "hidden" });
  await page.context().close();
});

test("the page of each member has its role, and follows its term and applied index", async () => {
  const { clientUrl } = await cluster.leader();
  const page = await browser.page(origins());
  for (const { id, leader } of await listed(await cluster.leader())) {
    await visit(page, `${clientUrl}/ui/members/${id}`);
    await says(page, "#live-head", leader ? "Leader" : "Follower");
    await fetch(`${clientUrl}/api/v1/kv/applied`, { method: "PUT", body: id });
    await untilAnswered("the page has the leader's figures", async () => {
      const status = (await (await fetch(`${clientUrl}/api/v1/status`)).json()) as Record<string, string>;
      const shown = await page.locator("#live-term, #live-applied").allTextContents();
      return shown.join() === `${status["term"]},${status["raftIndex"]}`;
    });
  }
  await page.getByRole("link", { name: "Check whether it is safe to stop" }).click();
  await says(page, "#stop-check", "voting members would remain healthy");
  await page.context().close();
});

test("a member is not shown as replicating while it is down, and is once it returns", async () => {
  const leader = await cluster.leader();
  const dead = cluster.members.slice(1).find((member) => member !== leader)!;
  const { id } = (await listed(leader)).find(({ name }) => name === dead.name)!;
  const page = await browser.page(origins());
  await visit(page, `${leader.clientUrl}/ui/members`);
  await says(page, `#live-m-${id}-feed`, "replicating");
  await dead.kill();
  await says(page, `#live-m-${id}-feed`, "no response");
  await visit(page, `${leader.clientUrl}/ui/members/${id}`);
  await says(page, "#live-feed", "no response");
  // The page shows the member's figures until its last status report expires, which takes up to 3 s.
  await says(page, "#live-head", "Unreachable");
  expect(await page.innerText("#live-figures")).not.toMatch(/Applied index|Uptime|Memory|Clock/);
  await dead.start({ begin: [] });
  await says(page, "#live-feed", "replicating");
  await page.context().close();
});

test("ten open pages work: four stream, the others poll", async () => {
  const [first] = cluster.members;
  const context = await browser.context();
  const pages: Page[] = [];
  for (let count = 0; count < 10; count++) {
    const page = await context.newPage();
    browser.incidents.watch(page, new Set(origins()));
    await visit(page, `${first!.clientUrl}/ui/`);
    pages.push(page);
  }
  const states = () => Promise.all(pages.map((page) => page.textContent("#connection-text")));
  const untilFourStream = () =>
    until("four pages stream and the others poll", async () =>
      Bun.deepEquals((await states()).toSorted(), [
        ...Array<string>(pages.length - 4).fill("Every 2 s"),
        ...Array<string>(4).fill("Live"),
      ]),
    );
  await untilFourStream();
  await fetch(`${first!.clientUrl}/api/v1/kv/ten`, { method: "PUT", body: "1" });
  const answer = await fetch(`${first!.clientUrl}/api/v1/status`);
  const { revision } = (await answer.json()) as { readonly revision: string };
  for (const page of pages) await says(page, "#live-strip-revision", revision);
  // The first page was the first to stream. A polling page takes over its slot.
  await pages.shift()!.close();
  await untilFourStream();
  await context.close();
});

test("the chosen theme persists, also without scripts", async () => {
  const [first] = cluster.members;
  for (const scripts of [true, false]) {
    const page = await browser.page(origins(), { scripts });
    await visit(page, `${first!.clientUrl}/ui/members`);
    await clickThrough(page.getByRole("button", { name: "Dark" }));
    await page.waitForURL("**/ui/members");
    expect(await page.locator("html").getAttribute("data-theme")).toBe("dark");
    await visit(page, `${first!.clientUrl}/ui/`);
    expect(await page.locator("html").getAttribute("data-theme")).toBe("dark");
    await page.context().close();
  }
});

test("keyboard shortcuts navigate, and are disabled while typing", async () => {
  const [first] = cluster.members;
  const page = await browser.page(origins());
  await visit(page, `${first!.clientUrl}/ui/`);
  // The second key must follow within a second, so both are sent at once.
  await Promise.all([page.keyboard.press("g"), page.keyboard.press("m")]);
  await page.waitForURL("**/ui/members");
  await page.keyboard.press("j");
  await page.keyboard.press("j");
  expect(await page.locator("tr.chosen").count()).toBe(1);
  await page.keyboard.press("Enter");
  await page.waitForURL(/\/ui\/members\/[0-9a-f]{16}$/);
  await page.keyboard.press("Control+k");
  await page.locator("#palette").waitFor();
  await page.keyboard.type("metr");
  await page.keyboard.press("Enter");
  await page.waitForURL("**/ui/metrics");
  await page.keyboard.press("Tab");
  expect(await page.evaluate("document.activeElement.className")).toBe("skip");
  await visit(page, `${first!.clientUrl}/ui/members/add`);
  await page.getByLabel("Peer URL").pressSequentially("gm?j");
  expect(await page.getByLabel("Peer URL").inputValue()).toBe("gm?j");
  expect(page.url()).toEndWith("/ui/members/add");
  await page.context().close();
});

test("on a phone, the keys follow a few controls, and CLI equivalents start collapsed", async () => {
  const { clientUrl } = await cluster.leader();
  await fetch(`${clientUrl}/api/v1/kv/first`, { method: "PUT", body: "1" });
  const page = await browser.page(origins(), { width: 390 });
  for (const path of ["snapshots", "locks", "users", "keys"]) {
    await visit(page, `${clientUrl}/ui/${path}`);
    expect([path, await page.locator(".command:visible").count()]).toEqual([path, 0]);
    await says(page, "summary", "CLI equivalent");
  }
  expect((await page.locator("#list-rows tbody").boundingBox())!.y).toBeLessThan(350);
  const controls = ":is(.page-head, .key-search, .list-head) :is(a, button, input, select, summary):visible";
  expect(await page.locator(controls).count()).toBeLessThanOrEqual(9);
  await page.click("#list-actions summary");
  await says(page, ".dropdown a", "Import");
  await page.keyboard.press("Escape");
  expect(await page.locator(".dropdown a:visible").count()).toBe(0);
  await page.context().close();
});
