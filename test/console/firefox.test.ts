/**
 * Tests behavior that depends on how a browser restores a page, in Debian's Firefox. Uses Puppeteer, because
 * Playwright needs its own build of Firefox or WebDriver BiDi commands that Firefox ESR does not have.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { type Browser, launch } from "puppeteer-core";
import { firefoxTool } from "../tools/install";
import { type Server, startKeelson } from "../tools/server";
import { untilAnswered } from "../tools/until";

let server: Server;
let browser: Browser;
beforeAll(async () => {
  server = await startKeelson();
  browser = await launch({ browser: "firefox", executablePath: firefoxTool.ensure(), timeout: 90_000 });
});
afterAll(() => Promise.all([browser.close(), server.stop()]));

test.each([
  ["an existing key", "old"],
  ["a new key", undefined],
])("the edit of %s is a conflict after Back", async (_what, before) => {
  const key = `back/${before}`;
  const put = (body: string) => fetch(`${server.url}/api/v1/kv/${key}`, { method: "PUT", body });
  const page = await browser.newPage();
  const shows = (selector: string) =>
    untilAnswered(
      `the page has ${selector}`,
      async () =>
        (await page.evaluate(
          `document.readyState === "complete" && !!document.querySelector("${selector}")`,
        )) === true,
      60_000,
    );
  const review = async (typed: string) => {
    await shows("#value");
    await page.type("#value", typed);
    await page.click("form.editor button.primary");
    await shows("form.decide");
  };
  if (before !== undefined) await put(before);
  await page.goto(`${server.url}/ui/key/edit?k=${key}`);
  await review("mine");
  await put("theirs");
  await page.evaluate("history.back()");
  await review(", corrected");
  expect(await page.evaluate("document.querySelector('h1').textContent")).toBe("Edit conflict");
  expect(await (await fetch(`${server.url}/api/v1/kv/${key}`)).text()).toBe("theirs");
});
