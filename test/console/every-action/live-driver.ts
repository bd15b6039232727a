/** Applies each disturbance (such as an outage) to each live page. */
import { expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { clickThrough, says } from "../navigation";
import { deadEnd, goBack } from "./forms";
import type { View, Views } from "./live-views";
import { type Scene, withScene } from "./row";
import { asksToSignIn, type World } from "./world";

/** Longer than the polling interval of every idle page, except the watch page. */
const quietMs = 2_500;

/** Checks that the browser is still at the view's path and query. The page may have added query parameters. */
async function expectSamePage(page: Page, { at }: View): Promise<void> {
  const [wanted, now] = [new URL(`/ui${at}`, page.url()), new URL(page.url())];
  expect(now.pathname).toBe(wanted.pathname);
  expect([...now.searchParams]).toEqual(expect.arrayContaining([...wanted.searchParams]));
  expect(await deadEnd(page)).toBeUndefined();
}

async function untilConnected(page: Page): Promise<void> {
  await page.locator("html:not(.is-stale) #connection[data-state=live]").waitFor({ state: "attached" });
}

/** Checks that the page shows a change without a manual reload. */
async function expectCurrent({ page, name }: Scene, view: View): Promise<void> {
  await untilConnected(page);
  if (view.change === undefined) return;
  const before = await page.textContent("main");
  const changed = await view.change();
  const shows = view.shows ?? (typeof changed === "string" ? changed : name);
  expect(before).not.toMatch(shows);
  await says(page, "main", shows);
}

async function outage(scene: Scene, view: View): Promise<void> {
  const { world, page } = scene;
  await world.member.stop();
  await says(page, "main [role=alert]:visible", "not responding");
  // The new process may have another version, so the page reloads.
  await Promise.all([page.waitForEvent("load", { timeout: 40_000 }), world.startMembers()]);
  await expectSamePage(page, view);
  if (view.isInMemory === undefined) await expectCurrent(scene, view);
}

async function endedSession(scene: Scene, view: View): Promise<void> {
  const { world, page } = scene;
  await world.endSession(page);
  await says(page, "main [role=alert]:visible", "Your session has ended");
  const since = new Date().toISOString();
  const requests: string[] = [];
  page.on("request", (request) => requests.push(request.url()));
  await Bun.sleep(quietMs);
  expect(
    requests.filter((url) => !url.includes("/ui/assets/")),
    "requests after the end",
  ).toEqual([]);
  expect(await world.audit(`kind=refusal&since=${since}`)).toEqual([]);
  expect(await page.innerText("body")).not.toContain("not responding");
  await clickThrough(page.locator("main [role=alert] a:visible"));
  expect(asksToSignIn(page)).toBe(true);
  await world.signIn(page);
  await expectSamePage(page, view);
  await expectCurrent(scene, view);
}

async function back(scene: Scene, view: View): Promise<void> {
  const { page } = scene;
  const url = page.url();
  await clickThrough(page.locator('#rail a[href="/ui/help"]').first());
  await goBack(page);
  expect(page.url()).toBe(url);
  await expectSamePage(page, view);
  await expectCurrent(scene, view);
}

const disturbances = { "an outage": outage, "an ended session": endedSession, Back: back };

/** Declares a test for each page and disturbance, named like "/locks: an outage". */
export function testViews(world: World, views: Views): void {
  for (const [path, viewOf] of Object.entries(views)) {
    for (const [name, apply] of Object.entries(disturbances)) {
      test(`${path}: ${name}`, () =>
        withScene(world, true, async (scene) => {
          const view = await viewOf(scene);
          await world.open(scene.page, view.at);
          expect(await scene.page.locator("#problem").allInnerTexts()).toEqual([]);
          await untilConnected(scene.page);
          await apply(scene, view);
        }));
    }
  }
}
