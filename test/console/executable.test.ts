/** The console of the compiled executable in Chromium, on a member with more than a million keys. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { assetPaths } from "../../src/console/assets";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { programFolder } from "../terminal/programs";
import { GrpcClient } from "../tools/grpc-client";
import { type Server, startKeelson } from "../tools/server";
import { TestBrowser } from "./browser";
import { clickThrough, pressThrough, settled, visit } from "./navigation";
import { follow } from "./signing-in";

const patienceMs = 240_000;
const batchKeys = 2_000;
let server: Server;
let browser: TestBrowser;

const namesFrom = (first: number, length: number): string[] =>
  Array.from({ length }, (_, at) => String(first + at).padStart(6, "0"));

beforeAll(async () => {
  server = await startKeelson({
    executable: join(programFolder(), "keelson"),
    flags: [`--max-txn-ops=${batchKeys}`],
  });
  const client = new GrpcClient(server.url);
  let filled = 0;
  const fill = async (): Promise<void> => {
    while (filled < 1_000_000) {
      const success = namesFrom(filled, batchKeys).map((name) => ({
        request: { case: "requestPut" as const, value: { key: Buffer.from(`many/${name}`) } },
      }));
      filled += batchKeys;
      await client.call(KV.method.txn, { success }, { timeoutMs: patienceMs });
    }
  };
  await Promise.all([fill(), fill()]);
  await client.call(KV.method.put, { key: Buffer.from("other/last"), value: Buffer.from("behind them all") });
  client.close();
  browser = await TestBrowser.launch();
});
afterEach(() => expect(browser.incidents.found).toEqual([]));
afterAll(() => Promise.all([browser.close(), server.kill()]));

test("styles, fonts, scripts, the manual and the API explorer are inside the executable", async () => {
  const page = await browser.page([server.url]);
  const failed: string[] = [];
  page.on("response", (answer) => answer.status() >= 400 && failed.push(answer.url()));
  await visit(page, server.url);
  await page.locator("#connection-text", { hasText: "Live" }).waitFor();
  expect(
    await page.evaluate<string[]>("document.fonts.ready.then((all) => [...all].map((font) => font.status))"),
  ).toContain("loaded");
  for (const path of Object.values(assetPaths)) expect((await fetch(server.url + path)).status).toBe(200);
  await visit(page, `${server.url}/ui/help/console`);
  expect(
    await page.evaluate<number[]>(
      "Promise.all([...document.images].map((one) => one.decode().then(() => one.naturalWidth)))",
    ),
  ).toContain(1_200);
  await visit(page, `${server.url}/ui/help/limits`);
  expect(await page.innerText("main")).toContain("--max-txn-ops");
  await visit(page, `${server.url}/docs#listKeys`);
  const card = page.locator("#listKeys");
  await card.getByLabel("prefix", { exact: true }).fill("other/");
  await card.getByRole("button", { name: "Send GET" }).click();
  await card.locator(".answer", { hasText: "behind them all" }).waitFor();
  expect(failed).toEqual([]);
  await page.context().close();
});

test.each([true, false])("a million keys are counted, paged and searched (scripts %p)", async (scripts) => {
  const page = await browser.page([server.url], { scripts });
  const shown = () => page.locator("tbody th a").allTextContents();
  await visit(page, `${server.url}/ui/keys`);
  expect(await page.innerText("tbody")).toMatch(/many\/\s+1,000,000\s[^]*other\//);
  await clickThrough(page.getByLabel("Expand other/"));
  expect(await shown()).toContain("last");
  await follow(page, "many/");
  expect(await shown()).toEqual(namesFrom(0, 100));
  await follow(page, "Next page");
  expect(await shown()).toEqual(namesFrom(100, 100));
  // The member remembers a search, so each run looks for another key.
  const late = scripts ? "999999" : "999998";
  await page.fill("main [name=find]", late);
  await pressThrough(page, "Enter");
  expect(await shown()).toEqual([`many/${late}`]);
  await page.context().close();
});

test("a scan continues after a failed request without a reload, and selected keys stay selected", async () => {
  const page = await browser.page([server.url]);
  const ticked = Promise.withResolvers<void>();
  let requests = 0;
  await page.route(/scan=/, async (route) => {
    await ticked.promise;
    await (requests++ === 0 ? route.abort() : route.continue());
  });
  // The first hit is the first key, and the last one is near the end.
  await page.goto(`${server.url}/ui/keys?find=00000`);
  const first = page.getByLabel("Select many/000000");
  await first.check();
  await page.evaluate("window.isSameDocument = true");
  ticked.resolve();
  await settled(page);
  expect(await page.locator("tbody th a").last().textContent()).toBe("many/900000");
  expect(await page.locator("tbody :checked").count()).toBe(1);
  expect(await page.evaluate<string>("document.activeElement.ariaLabel")).toBe("Select many/000000");
  expect([await first.isChecked(), await page.evaluate("window.isSameDocument")]).toEqual([true, true]);
  await page.context().close();
});

test("a scan that finishes on another page opens that page", async () => {
  const page = await browser.page([server.url]);
  const seen = Promise.withResolvers<void>();
  await page.route(/scan=/, (route) => seen.promise.then(() => route.continue()));
  await page.goto(`${server.url}/ui/keys/delete?find=999997`);
  // On any machine, the first request scans only a small part of a million keys.
  expect(await page.innerText("#scan-placeholder")).toMatch(/^1?\d % of keys scanned/m);
  seen.resolve();
  await page.getByRole("button", { name: "Delete 1 key" }).waitFor();
  expect(page.url()).toContain("scan=");
  await page.context().close();
});
