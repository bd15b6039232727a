/** The console of a real cluster of three in a real browser: what it says, what it does, and whether that is true. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { Cluster, type ClusterMember, listed, startCluster } from "../tools/cluster";
import { accessFindings, TestBrowser } from "./browser";
import { clickThrough, reloadUntil, visit } from "./navigation";
import { untilAnswered } from "../tools/until";

let cluster: Cluster;
let browser: TestBrowser;

beforeAll(async () => {
  [cluster, browser] = await Promise.all([startCluster({ size: 3, kind: "keelson" }), TestBrowser.launch()]);
});

afterAll(async () => {
  await browser.close();
  await cluster.kill();
});

const origins = (): string[] => cluster.members.map(({ clientUrl }) => clientUrl);

/** What a page could have changed by being looked at. */
async function written(asked: ClusterMember): Promise<unknown> {
  const ask = async (path: string): Promise<unknown> =>
    (await fetch(`${asked.clientUrl}/api/v1${path}`)).json();
  const { revision } = (await ask("/status")) as { readonly revision: string };
  return {
    revision,
    members: await ask("/members"),
    snapshots: await ask("/snapshots"),
    jobs: await ask("/jobs"),
  };
}

/** Waits until a part of the page says this. */
function says(page: Page, selector: string, text: string | RegExp): Promise<void> {
  return page.locator(selector).filter({ hasText: text }).first().waitFor();
}

test("every page can be read by everybody, in both themes, wide and narrow, and leads only to pages that exist", async () => {
  const [first] = cluster.members;
  const queue = ["/ui/", "/ui/kit", "/docs"];
  const seen = new Set(queue);
  const findings: string[] = [];
  const broken: string[] = [];
  const before = await written(first!);
  const pages = await Promise.all(
    (["light", "dark"] as const).flatMap((theme) =>
      [1_440, 390].map((width) => browser.page(origins(), { theme, width })),
    ),
  );
  for (const path of queue) {
    await Promise.all(
      pages.map(async (page) => {
        const answer = await visit(page, first!.clientUrl + path);
        if (answer.status() !== 200) broken.push(`${path}: ${answer.status()}`);
        const sideways = await page.evaluate("document.documentElement.scrollWidth - innerWidth");
        if ((sideways as number) > 0) broken.push(`${path} scrolls sideways by ${String(sideways)}`);
        findings.push(...(await accessFindings(page)));
      }),
    );
    const links = (await pages[0]!.evaluate(
      "[...document.querySelectorAll('a[href^=\"/ui\"]')].map((a) => a.getAttribute('href').split('#')[0])",
    )) as string[];
    for (const link of links) {
      // Of pages that differ by their parameters alone, one of each kind is enough.
      const kind = link.replace(/=[^&]*/g, "=").replace(/[0-9a-f]{16}/g, "ID");
      if (seen.has(kind) || link === "") continue;
      seen.add(kind);
      const linked = await fetch(first!.clientUrl + link);
      await linked.body?.cancel();
      if (linked.headers.get("content-disposition") === null) queue.push(link);
      else if (!linked.ok) broken.push(`${link}: ${linked.status}`);
    }
  }
  await Promise.all(pages.map((page) => page.context().close()));
  expect(queue.length).toBeGreaterThan(6);
  expect(await written(first!)).toEqual(before);
  expect(findings).toEqual([]);
  expect(broken).toEqual([]);
});

test("what happens elsewhere is seen without loading anew, and a server that comes back is found again", async () => {
  const [first, second, third] = cluster.members;
  const page = await browser.page(origins());
  await visit(page, `${first!.clientUrl}/ui/`);
  await says(page, "#connection-text", "Live");
  await says(page, ".verdict", "Healthy");
  await says(page, ".verdict-sentence", "Can lose 1 of 3.");
  await third!.kill();
  await says(page, ".verdict", "Degraded");
  await says(page, ".verdict-sentence", `${third!.name} does not answer; the next failure stops writes.`);
  await second!.kill();
  await says(page, ".verdict", /No quorum|Isolated/);
  await first!.kill();
  await says(page, "#stale", "Stale since");
  expect(await page.locator("html").getAttribute("class")).toContain("is-stale");
  await Promise.all([first!.start({ begin: [] }), second!.start({ begin: [] }), third!.start({ begin: [] })]);
  await says(page, "#connection-text", "Live");
  await says(page, ".verdict", "Healthy");
  await page.locator("#stale").waitFor({ state: "hidden" });
  await page.context().close();
});

test("the page of each member has its role, and follows its term and applied index", async () => {
  const { clientUrl } = await cluster.leader();
  const page = await browser.page(origins());
  for (const { id, leader } of await listed(await cluster.leader())) {
    await visit(page, `${clientUrl}/ui/members/${id}`);
    await says(page, "#live-head", leader ? "leader" : "voter");
    await fetch(`${clientUrl}/api/v1/kv/applied`, { method: "PUT", body: id });
    await untilAnswered("the page has the leader's figures", async () => {
      const status = (await (await fetch(`${clientUrl}/api/v1/status`)).json()) as Record<string, string>;
      const shown = await page.locator("#live-term, #live-applied").allTextContents();
      return shown.join() === `${status["term"]},${status["raftIndex"]}`;
    });
  }
  await page.context().close();
});

test("a dead member is not said to be replicating, and is again when it is back", async () => {
  const leader = await cluster.leader();
  const dead = cluster.members.slice(1).find((member) => member !== leader)!;
  const { id } = (await listed(leader)).find(({ name }) => name === dead.name)!;
  const page = await browser.page(origins());
  await visit(page, `${leader.clientUrl}/ui/members`);
  await says(page, `#live-m-${id}-feed`, "replicating");
  await dead.kill();
  await says(page, `#live-m-${id}-feed`, "no answer");
  await visit(page, `${leader.clientUrl}/ui/members/${id}`);
  await says(page, "#live-feed", "no answer");
  await dead.start({ begin: [] });
  await says(page, "#live-feed", "replicating");
  await page.context().close();
});

test("ten open pages work: four stream, the others ask", async () => {
  const [first] = cluster.members;
  const context = await browser.context();
  const pages: Page[] = [];
  for (let count = 0; count < 10; count++) {
    const page = await context.newPage();
    browser.incidents.watch(page, new Set(origins()));
    await visit(page, `${first!.clientUrl}/ui/`);
    pages.push(page);
  }
  for (const page of pages) await says(page, "#connection-text", /Live|Every 2 s/);
  await fetch(`${first!.clientUrl}/api/v1/kv/ten`, { method: "PUT", body: "1" });
  const answer = await fetch(`${first!.clientUrl}/api/v1/status`);
  const { revision } = (await answer.json()) as { readonly revision: string };
  for (const page of pages) await says(page, "#live-revision", revision);
  await context.close();
});

for (const scripts of [true, false]) {
  test(`a member joins, votes, leads and leaves from the browser ${scripts ? "with" : "without"} scripts`, async () => {
    const [first] = cluster.members;
    const page = await browser.page(origins(), { scripts });
    const added = await cluster.newMember();
    await visit(page, `${first!.clientUrl}/ui/members`);
    await clickThrough(page.getByRole("link", { name: "Add member" }));
    await page.getByLabel("Peer URL").fill("nonsense");
    await clickThrough(page.getByRole("button", { name: "Show effect" }));
    await says(page, ".problem", "nonsense is not of the form");
    await page.getByLabel("Peer URL").fill(added.peerUrl);
    await clickThrough(page.getByRole("button", { name: "Show effect" }));
    // Members that have just restarted must be connected for five seconds first.
    await reloadUntil(page.locator(".quorum", { hasText: "1 of 3", hasNotText: "would refuse" }));
    expect(await listed(first!)).toHaveLength(3);
    await clickThrough(page.getByRole("button", { name: "Add learner" }));
    await says(page, ".notice", "A learner was added");
    const id = /members\/([0-9a-f]{16})/.exec(page.url())![1]!;
    expect(await listed(first!)).toContainEqual(expect.objectContaining({ id, learner: true }));

    const known = cluster.members.filter((member) => member !== added && member.running);
    await added.start({ begin: added.clusterFlags("existing", [...known, added]) }, 30_000);
    await visit(page, `${first!.clientUrl}/ui/members/${id}/promote`);
    await reloadUntil(page.locator(".quorum", { hasText: "1 of 4" }));
    await untilAnswered("the learner is in step", async () => {
      await visit(page, `${first!.clientUrl}/ui/members/${id}/promote`);
      await clickThrough(page.getByRole("button", { name: `Promote ${added.name}` }));
      return (await page.locator(".notice").first().textContent())?.includes("votes now. 4 voters") === true;
    });
    expect(await listed(first!)).toContainEqual(expect.objectContaining({ id, learner: false }));

    await visit(page, `${first!.clientUrl}/ui/members/${id}/lead`);
    await clickThrough(page.getByRole("button", { name: `Make ${added.name} leader` }));
    await says(page, ".notice", `${added.name} leads`);
    await untilAnswered("it leads", async () =>
      (await listed(first!)).some((one) => one.id === id && one.leader),
    );

    await visit(page, `${first!.clientUrl}/ui/members/${id}/remove`);
    await says(page, "main", `${added.name} leads: it hands over first`);
    await page.getByLabel(/to confirm/).fill("something else");
    await clickThrough(page.getByRole("button", { name: `Remove ${added.name}` }));
    await says(page, ".problem", "Nothing was removed");
    expect(await listed(first!)).toHaveLength(4);
    // Members have to have been connected for five seconds before one may be removed.
    await untilAnswered("it can be removed", async () => {
      await visit(page, `${first!.clientUrl}/ui/members/${id}/remove`);
      await page.getByLabel(/to confirm/).fill(added.name);
      await clickThrough(page.getByRole("button", { name: `Remove ${added.name}` }));
      return (
        (await page.locator(".notice").first().textContent())?.includes("was removed. 3 voters") === true
      );
    });
    expect((await listed(first!)).map((one) => one.id)).not.toContain(id);
    await added.kill();
    await page.context().close();
  });
}

test("the theme is a choice that is kept, without scripts too", async () => {
  const [first] = cluster.members;
  for (const scripts of [true, false]) {
    const page = await browser.page(origins(), { scripts });
    await visit(page, `${first!.clientUrl}/ui/members`);
    await clickThrough(page.getByRole("button", { name: "Dark" }));
    await page.waitForURL("**/ui/members");
    expect(await page.locator("html").getAttribute("data-theme")).toBe("dark");
    await visit(page, `${first!.clientUrl}/ui/`);
    expect(await page.locator("html").getAttribute("data-theme")).toBe("dark");
    await page.context().close();
  }
});

test("keys lead everywhere, and do nothing while somebody types", async () => {
  const [first] = cluster.members;
  const page = await browser.page(origins());
  await visit(page, `${first!.clientUrl}/ui/`);
  await page.keyboard.press("g");
  await page.keyboard.press("m");
  await page.waitForURL("**/ui/members");
  await page.keyboard.press("j");
  await page.keyboard.press("j");
  expect(await page.locator("tr.chosen").count()).toBe(1);
  await page.keyboard.press("Enter");
  await page.waitForURL(/\/ui\/members\/[0-9a-f]{16}$/);
  await page.keyboard.press("Control+k");
  await page.locator("#palette").waitFor();
  await page.keyboard.type("metr");
  await page.keyboard.press("Enter");
  await page.waitForURL("**/ui/metrics");
  await page.keyboard.press("Tab");
  expect(await page.evaluate("document.activeElement.className")).toBe("skip");
  await visit(page, `${first!.clientUrl}/ui/members/add`);
  await page.getByLabel("Peer URL").pressSequentially("gm?j");
  expect(page.url()).toEndWith("/ui/members/add");
  await page.context().close();
});

test("no page asked elsewhere, met the policy, or had a script fail", () => {
  expect(browser.incidents.found).toEqual([]);
});
