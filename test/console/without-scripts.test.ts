/** What the console shows and does in Chromium with scripts off, where no test of a longer task covers it. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { gzipSync } from "node:zlib";
import type { Page } from "playwright-core";
import {
  AlarmRequest_AlarmAction as AlarmAction,
  AlarmType,
  KV,
  Maintenance,
  Watch,
} from "../../src/proto/gen/etcd/rpc_pb";
import { Network } from "../faults/network";
import { backupStatus, untilBackedUp } from "../tools/backups";
import { Cluster, listed } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { TestBrowser } from "./browser";
import { clickThrough, reloadUntil, visit } from "./navigation";
import { pod } from "./registry";
import { follow, send } from "./signing-in";

const patienceMs = 120_000;
const network = new Network();
let cluster: Cluster;
let origin: string;
let client: GrpcClient;
let browser: TestBrowser;
let page: Page;

beforeAll(async () => {
  const ports = await Promise.all(
    [0, 1, 2].map((at) => {
      network.addMember(`m${at + 1}`, () => cluster.members[at]!.server?.pid);
      return network.forward(`m${at + 1}`, () => cluster.members[at]!.peerPort);
    }),
  );
  cluster = new Cluster({
    size: 3,
    kind: "keelson",
    flags: ["--election-timeout=3000"],
    advertisePeerUrl: (at) => `http://127.0.0.1:${ports[at]}`,
  });
  for (let at = 0; at < 3; at++) await cluster.newMember();
  cluster.founders = [...cluster.members];
  await Promise.all(cluster.members.map((member) => member.start({}, patienceMs)));
  origin = (await cluster.leader()).clientUrl;
  client = new GrpcClient(origin);
  browser = await TestBrowser.launch();
  page = await browser.page(
    cluster.members.map(({ clientUrl }) => clientUrl),
    { scripts: false },
  );
});
afterEach(() => expect(browser.incidents.found).toEqual([]));
afterAll(async () => {
  client.close();
  await cluster.kill();
  network.close();
  await browser.close();
});

const open = (path: string) => visit(page, `${origin}/ui${path}`);
const get = async (key: string): Promise<string> => (await fetch(`${origin}/api/v1/kv/${key}`)).text();
const put = async (key: string, value: string | Uint8Array): Promise<bigint> =>
  (await client.call(KV.method.put, { key: Buffer.from(key), value: Buffer.from(value) })).header!.revision;

/** Reloads the page until a part of it has this text. */
const comesToSay = (selector: string, hasText: string | RegExp): Promise<void> =>
  reloadUntil(page.locator(selector, { hasText }));

test("a prefix is exported, imported over a change, and copied", async () => {
  await put("shop/tea", "4");
  await open("/keys?prefix=shop/");
  await follow(page, "Export");
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("link", { name: "Download JSON", exact: true }).click(),
  ]);
  await put("shop/tea", "5");
  await open("/keys/import");
  await page.setInputFiles("#file", await download.path());
  await page.check("[name=overwrite]");
  await send(page, "Preview import");
  expect(await get("shop/tea")).toBe("5");
  await send(page, "Import 1 key");
  await until("it is imported", async () => (await get("shop/tea")) === "4");

  await open("/keys/copy?prefix=shop/");
  await page.fill("#to", "outlet/");
  await send(page, "Preview changes");
  await send(page, "Copy 1 key");
  await until("it is copied", async () => (await get("outlet/tea")) === "4");
  expect(await get("shop/tea")).toBe("4");
});

test("a long level is read page by page", async () => {
  const names = Array.from({ length: 250 }, (_, at) => String(1_000 + at));
  await Promise.all(names.map((name) => put(`long/${name}`, "")));
  await open("/keys?prefix=long/");
  const shown = () => page.locator("tbody th a").allTextContents();
  const first = await shown();
  await follow(page, "Next page");
  const both = [...first, ...(await shown())];
  expect(both.length).toBeGreaterThan(first.length);
  expect(both).toEqual(names.slice(0, both.length));
});

test.each([
  ["JSON", '{"a":1}', '"a": 1'],
  ["YAML", "log:\n  level: info\n", "level: info"],
  ["Hex", "tea", "74 65 61"],
  ["Base64", btoa("a text that was encoded"), "a text that was encoded"],
  ["Gzip", gzipSync("unpacked"), "unpacked"],
  ["Kubernetes", pod("web-0", "web:1.8"), "nodeName: node-7"],
])("a value is shown as %s", async (view, value, shown) => {
  await put("coded", value);
  await open("/key?k=coded");
  await follow(page, view);
  expect(await page.getByLabel(`Value as ${view}`).textContent()).toContain(shown);
});

test("links keep the past revision, and the history restores a version unless the key has changed", async () => {
  const before = await put("past/motd", "sunday");
  await put("past/motd", "monday");
  await put("past/later", "");
  await open("/keys?prefix=past/");
  await page.click(".key-search summary");
  await page.fill("#at", String(before));
  await send(page, "Search");
  expect(await page.locator("tbody th a").allTextContents()).toEqual(["motd"]);
  await follow(page, "motd");
  expect(await page.getByLabel("Value as").textContent()).toContain("sunday");

  await open("/key/history?k=past/motd");
  await clickThrough(page.locator(".history").getByRole("link", { name: "Restore" }));
  expect(await page.innerText("main")).toMatch(/monday[^]*sunday/);
  await put("past/motd", "tuesday");
  expect(await send(page, "Restore this value")).toContain("Edit conflict");
  expect(await get("past/motd")).toBe("tuesday");
  await open(`/key/restore?k=past/motd&rev=${before}`);
  await send(page, "Restore this value");
  expect(await get("past/motd")).toBe("sunday");
});

test("a moment hides a Kubernetes secret until it is requested", async () => {
  await put("/registry/secrets/shop/tls", "not for the room");
  await open("/moments");
  await send(page, "Create moment", { Name: "release" });
  await open("/moment/key?name=release&k=/registry/secrets/shop/tls");
  expect(await page.content()).not.toContain("not for the room");
  await follow(page, "Show Secret");
  expect(await page.content()).toContain("not for the room");
});

test("a lease is granted, holds a lock, and is revoked", async () => {
  await open("/leases/new");
  await page.fill("[name=ttl]", "600");
  await send(page, "Grant lease");
  const lease = BigInt(`0x${/leases\/(\w{16})/.exec(page.url())![1]}`);
  const key = Buffer.from(`deploy/${lease.toString(16)}`);
  await client.call(KV.method.put, { key, lease });
  await open("/locks");
  await clickThrough(page.locator("tr:has-text('Holder') >> text=Revoke").first());
  await send(page, "Revoke lease");
  expect((await client.call(KV.method.range, { key })).count).toBe(0n);
});

test("backups are scheduled with a retention, one replaces the store, and they are stopped", async () => {
  await put("saved", "backed up");
  await open("/backups/schedule");
  await page.getByLabel("Destinations").fill(scratchDir("backups"));
  const fields = { Schedule: "Custom", "Custom schedule": "@yearly", Latest: "2" };
  expect(await send(page, "Test and save", fields)).toContain("last 2");
  await untilBackedUp(origin);
  await put("saved", "mistake");
  await open("/backups/list");
  await clickThrough(page.locator("tbody button"));
  await comesToSay("main a", "Continue");
  await follow(page, "Continue");
  await follow(page, "Replace the whole store, including leases");
  await page.fill("#confirmation", "replace");
  await send(page, "Replace the whole store");
  await comesToSay("main a", "Discard the previous state");
  expect(await get("saved")).toBe("backed up");
  await open("/backups/stop");
  await send(page, "Stop backups");
  expect((await backupStatus(origin)).destinations).toEqual([]);
});

test("an alarm names its member and the fix", async () => {
  const { id, name } = (await listed(cluster.members[0]!)).find(({ leader }) => !leader)!;
  const alarm = { memberID: BigInt(`0x${id}`), alarm: AlarmType.CORRUPT };
  await client.call(Maintenance.method.alarm, { ...alarm, action: AlarmAction.ACTIVATE });
  try {
    await open("/");
    await comesToSay("#live-alarms", `CORRUPT alarm: the data on ${name} differs`);
    expect(await page.textContent("#live-alarms")).toContain(`member remove ${name}`);
  } finally {
    await client.call(Maintenance.method.alarm, { ...alarm, action: AlarmAction.DEACTIVATE });
  }
});

test("a watcher that does not read is listed, and so is its connection", async () => {
  const stuck = new GrpcClient(origin);
  try {
    const watch = stuck.stream(Watch.method.watch);
    watch.send({ requestUnion: { case: "createRequest", value: { key: Buffer.from("unread") } } });
    await watch.next();
    watch.http2Stream.pause();
    for (let count = 0; count < 12; count++) await put("unread", Buffer.alloc(1_000_000));
    await open("/activity");
    await comesToSay("#watchers tbody tr", /unread.*Client not reading/);
    await follow(page, "Connections");
    await comesToSay("main tbody tr", /127\.0\.0\.1.*[KM]iB/);
  } finally {
    stuck.close();
  }
});

test("Members has all six round trips, and the lag of a member that the leader cannot reach", async () => {
  const leader = await cluster.leader();
  const [witness, cutOff] = cluster.members.filter((member) => member !== leader);
  const { id } = (await listed(leader)).find(({ name }) => name === cutOff!.name)!;
  await visit(page, `${witness!.clientUrl}/ui/members`);
  await comesToSay(".trips tbody", /(\d\s*[mµ]?s.*?){6}/);
  network.part([leader.name], [cutOff!.name]);
  await fetch(`${leader.clientUrl}/api/v1/kv/missed`, { method: "PUT", body: "1" });
  await comesToSay(`[id*=lag][id*="${id}"]`, /^[1-9]\d* entr(?:y|ies), [\d.]+\ss$/);
  await comesToSay(`#live-m-${id}-feed`, "no response");
});
