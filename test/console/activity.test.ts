/** The jobs "why is it slow?" and "hottest keys", and the plots, in a browser: three members, 100,000 keys. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { hottestKey, listInALoop, workSteadily } from "../tools/busy-registry";
import type { Cluster } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { accessFindings, TestBrowser } from "./browser";
import { clickThrough, visit } from "./navigation";
import { fillRegistry } from "./registry";
import { startSteadyCluster } from "./steady-cluster";

const hostileKey = "<img src=x onerror=alert(1)>\u{202e}/";
let cluster: Cluster;
let browser: TestBrowser;
let page: Page;
let origin: string;
let stopWork: () => Promise<void>;

beforeAll(async () => {
  cluster = await startSteadyCluster(["--election-timeout=3000"]);
  origin = cluster.members[0]!.clientUrl;
  const client = new GrpcClient(origin);
  await client.call(KV.method.put, { key: Buffer.from(hostileKey) });
  await fetch(`${origin}/api/v1/snapshots`, { method: "POST" });
  await fillRegistry(client, 100_000);
  client.close();
  stopWork = workSteadily(cluster.members[2]!.clientUrl);
  browser = await TestBrowser.launch();
  page = await browser.page([origin]);
});

afterAll(async () => {
  await stopWork();
  await browser.close();
  await cluster.kill();
});

test("Overview names the client that slows down another member, and one click shows its requests", async () => {
  const stopListing = listInALoop(cluster.members[1]!.clientUrl);
  try {
    await visit(page, `${origin}/ui/`);
    const hasText =
      /^Slow\s*One client \(127\.0\.0\.1, pod-reporter\/0\.3\) lists 30,000 keys under \/registry\/pods\/ .* time on m2/;
    await page.locator(".hero-verdict", { hasText }).waitFor();
    const offer = page.getByRole("link", { name: 'Limit prefix "/registry/pods/"' });
    expect(await offer.getAttribute("href")).toBe("/ui/space/quota?prefix=/registry/pods/");
    await clickThrough(page.getByRole("link", { name: "Show this client's requests" }));
  } finally {
    await stopListing();
  }
  // A list under the pointer is not updated, and the first one may lack a member that was too busy to respond.
  await page.mouse.move(0, 0);
  const rowOf = (list: string) =>
    page.locator(`#${list} tbody tr`, { hasText: "pod-reporter/0.3" }).first().textContent();
  expect(await rowOf("load")).toMatch(/Range\/registry\/pods\/.*30,000/);
  expect(await accessFindings(page)).toEqual([]);
  await clickThrough(page.getByRole("navigation", { name: "Member" }).getByText("m2"));
  await page.mouse.move(0, 0);
  expect(await rowOf("slow")).toMatch(
    /\/registry\/pods\/.* on m2\s*127\.0\.0\.1:\d+.*30,000[\d.]+ MiB.*execute [\d.]+ m?s/,
  );
});

test("the hottest keys are one click away, also without scripts", async () => {
  const plain = await browser.page([origin], { scripts: false });
  await visit(plain, `${origin}/ui/`);
  await clickThrough(plain.locator("#rail").getByRole("link", { name: "Activity" }));
  const first = plain.locator("#keys tbody a").first();
  expect([await first.textContent(), await first.getAttribute("href")]).toEqual([
    hottestKey,
    `/ui/key?k=${hottestKey}`,
  ]);

  await clickThrough(plain.getByRole("link", { name: "By prefix" }));
  for (let clicks = 0; clicks < 2; clicks++) await clickThrough(plain.getByRole("link", { name: "Total" }));
  expect(await plain.locator("main tbody th").first().textContent()).toBe(
    "<img src=x onerror=alert(1)>U+202E/…",
  );
  await visit(plain, `${origin}/ui/activity?range=week`);
  await plain.getByText("The range must be one of").waitFor();
  await plain.context().close();
});

test("plots have ranges, marks and a readout, and zoom by dragging", async () => {
  await visit(page, `${origin}/ui/metrics?range=24h`);
  await clickThrough(page.getByRole("link", { name: "5 min", exact: true }));
  const plot = page.locator("[data-plot=requestsPerSecond]");
  await plot.locator("[data-mark=snapshot]").first().waitFor({ state: "attached" });
  const { x, y, width } = (await plot.locator(".canvas").boundingBox())!;
  await page.mouse.move(x + 0.8 * width, y + 40);
  await page.mouse.down();
  await page.mouse.move(x + 0.985 * width, y + 40);
  await page
    .locator("[data-plot=memoryBytes] .readout", { hasText: /^[\d:]{8} UTC · m1: [\d.]+ MiB · m2/ })
    .waitFor();
  await page.mouse.up();
  await page.waitForURL(/from=\d+&to=\d+/);
  expect(Number(await plot.getAttribute("data-last"))).toBeWithin(10, 18);
  expect(await accessFindings(page)).toEqual([]);
  await clickThrough(page.getByRole("link", { name: "Zoom out" }));
  await page.waitForURL(/range=5m/);
  expect(browser.incidents.found).toEqual([]);
});
