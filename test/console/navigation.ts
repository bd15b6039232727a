/**
 * Moves from page to page without races. Playwright's click returns when the next document begins, before it is
 * parsed or has its scripts, and some pages then go on to another by themselves. These functions wait for both.
 */
import type { Locator, Page, Response } from "playwright-core";
import { until, untilAnswered } from "../tools/until";

const patienceMs = 120_000;

/** Waits until the page is loaded, and is neither a scan that goes on nor a finished job that leads on. */
export async function settled(page: Page): Promise<void> {
  const isAtRest = `document.readyState === "complete" && !document.querySelector("[data-continue], .has-script [data-go-on] a")`;
  // An evaluation fails if the document is replaced meanwhile.
  await untilAnswered(`${page.url()} comes to rest`, () => page.evaluate<boolean>(isAtRest), patienceMs);
  await page.waitForLoadState();
}

export async function visit(page: Page, url: string): Promise<Response> {
  const answer = await page.goto(url);
  await settled(page);
  return answer!;
}

async function navigate(page: Page, action: () => Promise<void>): Promise<void> {
  await settled(page);
  await Promise.all([page.waitForEvent("load"), action()]);
  await settled(page);
}

/** Clicks something that loads a page. */
export function clickThrough(target: Locator): Promise<void> {
  return navigate(target.page(), () => target.click());
}

/** Presses a key that loads a page. */
export function pressThrough(page: Page, key: string): Promise<void> {
  return navigate(page, () => page.keyboard.press(key));
}

/** Loads the page's address again. Chromium refuses `page.reload()` for a moment after a navigation. */
export async function reload(page: Page): Promise<void> {
  await settled(page);
  await visit(page, page.url().split("#")[0]!);
}

/** Reloads the page until it shows this. */
export function reloadUntil(shown: Locator): Promise<void> {
  const isShown = () => reload(shown.page()).then(() => shown.first().isVisible());
  return until(`${String(shown)} is shown`, isShown, patienceMs);
}
