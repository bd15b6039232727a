/** The layout of Overview and of the pages about members, in Chromium. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import type { Cluster } from "../tools/cluster";
import { TestBrowser } from "./browser";
import { reloadUntil, visit } from "./navigation";
import { startSteadyCluster } from "./steady-cluster";

let cluster: Cluster;
let browser: TestBrowser;

beforeAll(async () => {
  [cluster, browser] = await Promise.all([startSteadyCluster(), TestBrowser.launch()]);
});

afterAll(async () => {
  await browser.close();
  await cluster.kill();
});

async function open(path: string, width: number): Promise<Page> {
  const page = await browser.page([], { width, scripts: false });
  await visit(page, `${cluster.members[0]!.clientUrl}/ui${path}`);
  return page;
}

async function boxesOf(page: Page, selector: string) {
  await reloadUntil(page.locator(selector));
  return Promise.all((await page.locator(selector).all()).map(async (one) => (await one.boundingBox())!));
}

/** Returns the vertical distance between the first elements that match `upper` and `lower`. */
async function gap(page: Page, upper: string, lower: string): Promise<number> {
  const [below] = await boxesOf(page, lower);
  const [above] = await boxesOf(page, upper);
  return below!.y - above!.y - above!.height;
}

test("a member's URLs are not broken, and its plots have a legend", async () => {
  const page = await open("/members/m1", 1_280);
  for (const { height } of await boxesOf(page, "#live-addresses code")) expect(height).toBeLessThan(24);
  expect(await page.innerText(".plot-legend")).toContain("election");
});

test("no fact is alone in its row", async () => {
  await fetch(`${cluster.members[0]!.clientUrl}/api/v1/kv/a`, { method: "PUT", body: "1" });
  for (const width of [1_000, 1_280]) {
    const page = await open("/key?k=a", width);
    await page.evaluate(`{
      const list = document.querySelector(".facts");
      list.replaceChildren(...Array.from({ length: 6 }, () => list.firstElementChild.cloneNode(true)));
    }`);
    const tops = await page
      .locator(".facts > div")
      .evaluateAll((all) => all.map((one) => one.getBoundingClientRect().top));
    expect(tops[5]).toBe(tops[4]!);
  }
});

test("Overview cuts no event, and sets its warnings apart", async () => {
  const page = await open("/", 390);
  expect(await gap(page, ".facts.data", "#live-warnings-data:not(:empty)")).toBeGreaterThanOrEqual(16);
  const isCut = await page
    .locator(".events")
    .first()
    .evaluate((list) => list.scrollHeight > list.clientHeight);
  expect(isCut).toBe(false);
});

test("on a phone, the buttons of a member have a line of their own", async () => {
  const page = await open("/members", 390);
  expect(await gap(page, ".members .tag", ".members .row-actions")).toBeGreaterThanOrEqual(8);
});
