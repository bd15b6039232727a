/** The Overview page shows a warning without a click, beside the figure that caused it. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { slowSyncs } from "../faults/disks";
import { RestoreClient } from "../tools/restores";
import { scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { accessFindings, TestBrowser } from "./browser";
import { says, visit } from "./navigation";

let browser: TestBrowser;

beforeAll(async () => {
  browser = await TestBrowser.launch();
});
afterAll(() => browser.close());

test("a slow fsync is marked in the table of members, and explained below it", async () => {
  const server = await startKeelson({ wrapper: slowSyncs(25, join(scratchDir("strace"), "output")) });
  try {
    const page = await browser.page([server.url]);
    await visit(page, `${server.url}/ui/`);
    const figure = page.locator("#live-members [id$=-fsync] .state.warn");
    await until("the figure is marked", async () => {
      await new RestoreClient(server.url).put({ key: "value" });
      return figure.isVisible();
    });
    // `innerText` leaves out what is folded away.
    expect(await page.innerText("#live-members + .warnings")).toMatch(
      /Disk: The fsync latency on \S+ is [\d.]+\sms .* Use a dedicated local SSD/,
    );
    expect(await page.innerText("#live-verdict")).toMatch(/\d warnings?:[^]*Disk/);
    expect(await accessFindings(page)).toEqual([]);
    await page.context().close();
  } finally {
    await server.kill();
  }
});

test("the request latency is marked while the verdict is Slow", async () => {
  const server = await startKeelson({ wrapper: slowSyncs(150, join(scratchDir("strace"), "output")) });
  try {
    const page = await browser.page([server.url]);
    await visit(page, `${server.url}/ui/`);
    const latency = page.locator("#live-vitals a", { hasText: "Latency" }).locator(".state.warn");
    const isMarked = async () => {
      await new RestoreClient(server.url).put({ key: "value" });
      return latency.isVisible();
    };
    await until("the latency is marked", isMarked, 60_000);
    await says(page, "#live-verdict", "Slow");
    await page.context().close();
  } finally {
    await server.kill();
  }
});

test("a missing backup is explained below Last backup, which links only to a page that lists the copy", async () => {
  const server = await startKeelson();
  try {
    const api = new RestoreClient(server.url);
    const page = await browser.page([server.url]);
    await visit(page, `${server.url}/ui/`);
    await says(page, "#live-snapshot .state.warn", "none found");
    expect(await page.innerText(".facts.data + .warnings")).toContain("Backups: ");

    await api.run("/snapshots");
    await says(page, "#live-snapshot a[href='/ui/snapshots']", "revision");

    await (await api.send("GET", "/snapshot")).bytes();
    await says(page, "#live-snapshot", "downloaded from");
    expect(await page.locator("#live-snapshot :is(a, .warn)").count()).toBe(0);
    expect(await page.innerText(".facts.data + .warnings")).not.toContain("Backups: ");
    await page.context().close();
  } finally {
    await server.kill();
  }
});
