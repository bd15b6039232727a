/** The page of a job that ends while the page is open. */
import { expect, spyOn, test } from "bun:test";
import { Jobs } from "../../src/service/jobs";
import { at, RestHarness } from "../rest/harness";
import { TestBrowser } from "./browser";
import { visit } from "./navigation";

test("the button and the command that cancel a job disappear when it ends", async () => {
  const [member, browser] = await Promise.all([RestHarness.start(), TestBrowser.launch()]);
  const gate = Promise.withResolvers<void>();
  const { start } = Jobs.prototype;
  using _start = spyOn(Jobs.prototype, "start").mockImplementation(function (this: Jobs, kind, call, work) {
    return start.bind(this)(kind, call, (context) => gate.promise.then(() => work(context)));
  });
  try {
    const job = await (await fetch(`${member.url}/api/v1/snapshots`, { method: "POST" })).json();
    const page = await browser.page([member.url]);
    await visit(page, `${member.url}/ui/jobs/${at(job, "id")}`);
    await page.locator("summary", { hasText: "CLI equivalent" }).click();
    const shown = async () =>
      (await page.locator("main").innerText()).match(/Cancel job|job cancel|job wait/g);
    expect(await shown()).toEqual(["Cancel job", "job wait", "job cancel"]);
    gate.resolve();
    await page.locator("#live-job", { hasText: "Done" }).waitFor();
    expect(await shown()).toEqual(["job wait"]);
  } finally {
    gate.resolve();
    await browser.close();
    await member.stop();
  }
});
