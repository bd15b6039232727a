/**
 * An operator's jobs in Chromium, on three members of the compiled executable with 100,000 keys.
 * Each begins at the Overview, and its clicks are counted; typing into a field is none.
 * "Why is it slow?" needs a load, and is with the tests of Activity.
 */
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "bun:test";
import { join } from "node:path";
import type { Locator, Page } from "playwright-core";
import { Permission_Type as Permission } from "../../src/proto/gen/etcd/auth_pb";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { programFolder } from "../terminal/programs";
import { type Cluster, type ClusterMember, listed, startCluster } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { keelsonCommand, scratchDir, Server } from "../tools/server";
import { untilAnswered } from "../tools/until";
import { enableUsers, passwordOf } from "../tools/users";
import { TestBrowser } from "./browser";
import { clickThrough, pressThrough, settled, visit } from "./navigation";
import { fillRegistry, pod } from "./registry";

const patienceMs = 120_000;
const ledger = "/registry/services/payments/Ledger-token";
const hot = "/registry/leases/kube-system/kube-scheduler";
let cluster: Cluster;
let here: ClusterMember;
let client: GrpcClient;
let browser: TestBrowser;
let page: Page;
let clicks = 0;

const job = (name: string, clicksWanted: number, run: () => Promise<void>): void =>
  test(`${name} (clicks: ${clicksWanted})`, async () => {
    await run();
    expect(clicks).toBe(clicksWanted);
  });

async function put(key: string, value: string | Uint8Array): Promise<bigint> {
  return (await client.call(KV.method.put, { key: Buffer.from(key), value: Buffer.from(value) })).header!
    .revision;
}
const get = async (key: string): Promise<string> =>
  (await fetch(`${here.clientUrl}/api/v1/kv/${key}`)).text();

/** Finds the link or button with this name, and counts a click on it. */
function counted(what: string | Locator): Locator {
  const named = (role: "link" | "button") => page.getByRole(role, { name: String(what), exact: true });
  clicks++;
  return (typeof what === "string" ? named("link").or(named("button")) : what).first();
}

const click = (what: string | Locator): Promise<void> => clickThrough(counted(what));

const sees = (text: string | RegExp): Promise<void> => page.locator("main").getByText(text).first().waitFor();

async function openByPalette(text: string, option: string): Promise<void> {
  await counted(page.locator("#open-palette")).click();
  await page.keyboard.type(text);
  await click(page.getByRole("option", { name: option }));
}

async function downloaded(button: string): Promise<Bun.BunFile> {
  const [download] = await Promise.all([page.waitForEvent("download"), counted(button).click()]);
  return Bun.file(await download.path());
}

/** Starts a member with the command that the page shows. */
async function startAsShown(member: ClusterMember): Promise<void> {
  const shown = (await page
    .locator("main pre code", { hasText: "--listen-peer-urls" })
    .last()
    .textContent())!;
  const folder = scratchDir("joiner");
  const command = `cd ${folder} && exec ${shown.replace(/^keelson/, keelsonCommand().join(" "))}`;
  member.server = new Server(
    "keelson",
    ["sh", "-c", command],
    member.clientPort,
    folder,
    join(folder, "log"),
    {},
  );
}

const voters = (count: number): Promise<void> =>
  untilAnswered(
    `${count} voters`,
    async () => (await listed(here)).filter(({ learner }) => !learner).length === count,
  );

beforeAll(async () => {
  cluster = await startCluster({
    size: 3,
    kind: "keelson",
    executable: join(programFolder(), "keelson"),
    flags: ["--bcrypt-cost=4", "--election-timeout=3000"],
  });
  const leader = await cluster.leader();
  here = cluster.members.find((member) => member !== leader)!;
  client = new GrpcClient(here.clientUrl);
  await fillRegistry(client, 100_000);
  for (let at = 0; at < 20; at++) await put(hot, String(at));
  await put(ledger, "right");
  browser = await TestBrowser.launch();
  page = await browser.page([here.clientUrl]);
  page.setDefaultTimeout(patienceMs);
});
beforeEach(async () => {
  clicks = 0;
  await page.setViewportSize({ width: 1_440, height: 900 });
  await visit(page, `${here.clientUrl}/ui/`);
});
afterEach(() => expect(browser.incidents.found).toEqual([]));
afterAll(async () => {
  client.close();
  await cluster.kill();
  await browser.close();
});

job("find a key by a part of its name", 2, async () => {
  await openByPalette("ledger-tok", ledger);
  await sees(/^right$/);
});

test.each([true, false])("a search of all values completes automatically (scripts %p)", async (scripts) => {
  const other = await browser.page([here.clientUrl], { scripts });
  await other.goto(`${here.clientUrl}/ui/keys?values&find=${scripts ? "right" : "RIGHT"}`, {
    waitUntil: "commit",
  });
  await other.getByText("1 match", { exact: true }).waitFor({ timeout: patienceMs });
  await settled(other);
  expect(await other.textContent("tbody th a")).toBe(ledger);
  await other.context().close();
});

job("find who changed a key and when, and restore it", 5, async () => {
  await put(ledger, "wrong");
  await openByPalette("ledger-tok", ledger);
  await click("History");
  expect(await page.textContent(".history tbody tr")).toMatch(/\d\d:\d\d:\d\d UTC127\.0\.0\.1/);
  await click(page.locator(".history").getByRole("link", { name: "Restore" }));
  await click("Restore this value");
  expect(await get(ledger)).toBe("right");
});

job("export a prefix", 4, async () => {
  await openByPalette("/registry/serviceaccounts/", "Keys under");
  await click("Export");
  expect((await (await downloaded("Download JSON")).json()).keys).toHaveLength(5_000);
});

job("compare two revisions of a prefix", 4, async () => {
  const changed = await put("/registry/pods/team-0/web-7", pod("web", "web:1.9"));
  await openByPalette("/registry/pods/", "Keys under");
  await click("Compare");
  await page.getByLabel("From (UTC)").fill(String(changed - 1n));
  await click("Compare");
  await sees("spec.containers[0].image");
  expect(await page.locator("tbody th").allTextContents()).toEqual(["/registry/pods/team-0/web-7"]);
});

job("find the prefix that uses the most space", 1, async () => {
  await click("Space");
  expect(
    await page.getByRole("region", { name: "Space by prefix" }).locator("tbody tr").first().textContent(),
  ).toMatch(/pods\/.*30,000/);
});

job("find the most frequently written keys", 2, async () => {
  await openByPalette("most", "Most written keys");
  await page.locator("tbody tr:first-child", { hasText: hot }).waitFor();
});

job("edit with the keyboard only", 0, async () => {
  const press = (key: string) => pressThrough(page, key);
  await page.keyboard.press("Control+k");
  await page.keyboard.type("ledger");
  await page.getByRole("option", { name: ledger }).waitFor();
  await press("Enter");
  await press("e");
  await page.waitForSelector("#value:focus");
  await page.keyboard.type("all ");
  await press("Control+Enter");
  await press("Control+Enter");
  expect(await get(ledger)).toBe("all right");
});

job("preview a restore on a phone", 4, async () => {
  await page.setViewportSize({ width: 390, height: 844 });
  await put(ledger, "by phone");
  await openByPalette("ledger", ledger);
  await click("History");
  await click("Restore");
  await sees("Restore this value");
  expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(390);
});

job("add, promote and remove a member", 7, async () => {
  const added = await cluster.newMember();
  await click("Add member");
  await page.getByLabel("Peer URL").fill(added.peerUrl);
  await page.getByLabel("Name").fill(added.name);
  await page.getByLabel("Client URL").fill(added.clientUrl);
  await click("Preview");
  await click("Add learner");
  await startAsShown(added);
  await page.locator("#live-head", { hasText: "In sync" }).waitFor();
  await click("Promote m4");
  await click("Promote m4");
  await voters(4);
  await click("Remove m4");
  await page.getByLabel(/to confirm/).fill("m4");
  await click("Remove m4");
  await voters(3);
  await added.kill();
});

job("take, verify, download and restore a snapshot", 8, async () => {
  await put(ledger, "in the snapshot");
  await click("Snapshots");
  await click("Take a snapshot");
  await click(page.locator("#live-snapshots tbody th a"));
  await click("Verify");
  await sees("Valid");
  const digest = new Bun.CryptoHasher("sha256")
    .update(await (await downloaded("Download")).bytes())
    .digest("hex");
  expect(await page.content()).toContain(digest);
  await put(ledger, "later");
  const open = await browser.page([here.clientUrl]);
  await visit(open, `${here.clientUrl}/ui/key?k=${ledger}`);
  await click("Preview restore");
  await click("Replace the whole store, including leases");
  await page.fill("#confirmation", /"(.*)"/.exec((await page.textContent("[for=confirmation]"))!)![1]!);
  await click("Replace the whole store");
  await sees("The whole store was restored");
  await untilAnswered(
    "the old value is back",
    async () => (await get(ledger)) === "in the snapshot",
    patienceMs,
  );
  await open.getByText("in the snapshot").waitFor({ timeout: patienceMs });
  await open.context().close();
  const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), countOnly: true };
  expect((await client.call(KV.method.range, all)).count).toBe(100_002n);
});

job("replace a dead member", 2, async () => {
  const leader = await cluster.leader();
  const dead = cluster.running.find((member) => member !== leader && member !== here)!;
  await dead.kill();
  await click(`Replace ${dead.name}`);
  await page.getByLabel(/to confirm/).fill(dead.name);
  await click(`Remove ${dead.name} and continue`);
  await startAsShown(dead);
  await sees("has caught up and was promoted. 3 of 3 voting members are reachable.");
});

job("share a view with a read-only user", 1, async () => {
  await enableUsers(client, { colleague: [Permission.READ, "/registry/services/"] });
  await visit(page, `${here.clientUrl}/ui/keys?prefix=/registry/services/&find=ledger`);
  await page.fill("[name=user]", "colleague");
  await page.fill("[name=token]", passwordOf("colleague"));
  await click("Sign in");
  await sees(/^1 match$/);
  expect(await page.textContent("tbody th a")).toBe(ledger);
  expect(await page.textContent("main")).not.toMatch(/Delete|New key/);
});
