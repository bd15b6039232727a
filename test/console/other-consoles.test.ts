/** Chromium follows the links to the consoles of other members, in a cluster with TLS and sign-in. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import type { ClusterMember } from "../tools/cluster";
import { ask, newSecureCluster, type SecureCluster, urlOf } from "../tools/secure-cluster";
import { scratchDir } from "../tools/server";
import { untilAnswered } from "../tools/until";
import { homeTrusting, TestBrowser } from "./browser";
import { clickThrough, reloadUntil, says, visit } from "./navigation";
import { follow, send, signIn } from "./signing-in";
import { steadyLeaderFlag } from "./steady-cluster";

let cluster: SecureCluster;
let browser: TestBrowser;
let ids: Record<string, string>;
let password: string;

beforeAll(async () => {
  cluster = await newSecureCluster({ size: 4, flags: [steadyLeaderFlag, "--bcrypt-cost=4"] });
  await Promise.all(cluster.members.map((member) => cluster.launch(member)));
  const isReady = async () => (await ask(cluster.members[0]!, "/readyz")).ok;
  await untilAnswered("the cluster has formed", isReady, 120_000);
  ids = await cluster.voters();
  const folder = scratchDir("credentials");
  await cluster.succeeds("credentials --client root", `--dir=${folder}`);
  password = readFileSync(join(folder, "root.password"), "utf8").trim();
  browser = await TestBrowser.launch(homeTrusting(join(folder, "ca.crt")));
});

afterAll(async () => {
  await cluster.kill();
  await browser.close();
});

/** Opens the page on localhost instead of 127.0.0.1, so that the browser treats the links to members as cross-site. */
async function openOn(member: ClusterMember, path: string): Promise<Page> {
  const origin = urlOf(member).replace("127.0.0.1", "localhost");
  const page = await browser.page([origin, ...cluster.members.map(urlOf)]);
  await signIn(page, origin, "root", password);
  await visit(page, origin + path);
  return page;
}

async function signsInAt(page: Page, member: ClusterMember, path: string): Promise<void> {
  await send(page, "Sign in", { User: "root", Password: password });
  expect(page.url()).toBe(urlOf(member) + path);
  await says(page, ".strip-member", member.name);
  expect(browser.incidents.found).toEqual([]);
}

test("the preview of a member's own removal opens on another member", async () => {
  const [first, , , fourth] = cluster.members;
  const path = `/ui/members/${ids["m4"]}/remove`;
  const page = await openOn(fourth!, path);
  await reloadUntil(page.getByText("To follow the change to the end"));
  await follow(page, "m1");
  await signsInAt(page, first!, path);
  await says(page, "h1", "Remove m4");
});

test("the result of that removal leads to a remaining member", async () => {
  const [, second, , fourth] = cluster.members;
  const page = await openOn(fourth!, `/ui/members/${ids["m4"]}/remove`);
  expect(await send(page, "Remove m4", { "Type m4 to confirm": "m4" })).toContain("m4 was removed");
  await follow(page, "m2");
  await signsInAt(page, second!, "/ui/members");
  await says(page, "#live-quorum", "3 voting members");
});

test("the page of a member that has stopped opens on another one", async () => {
  const [first, second] = cluster.members;
  const page = await openOn(second!, "/ui/leases");
  await second!.stop();
  await clickThrough(page.locator("#stale").getByRole("link", { name: "m1" }));
  await cluster.launch(second!);
  await cluster.voters(cluster.members.slice(0, 3));
  await signsInAt(page, first!, "/ui/leases");
});

test("scaling down ends with links to the members that stay", async () => {
  const [first, second] = cluster.members;
  const page = await openOn(second!, "/ui/members/scale?size=1");
  expect(await send(page, "Scale to 1", { "Type 1 to confirm": "1" })).toMatch(
    /m2 was removed[^]*Continue on m1\./,
  );
  await follow(page, "m1");
  await signsInAt(page, first!, "/ui/members");
});
