/** Changes of membership through the console, on a cluster of three in Chromium. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { type Cluster, listed } from "../tools/cluster";
import { untilAnswered } from "../tools/until";
import { TestBrowser } from "./browser";
import { clickThrough, reloadUntil, says, visit } from "./navigation";
import { startSteadyCluster } from "./steady-cluster";

let cluster: Cluster;
let browser: TestBrowser;

beforeAll(async () => {
  [cluster, browser] = await Promise.all([startSteadyCluster(), TestBrowser.launch()]);
});

afterEach(() => expect(browser.incidents.found).toEqual([]));

afterAll(async () => {
  await browser.close();
  await cluster.kill();
});

const origins = (): string[] => cluster.members.map(({ clientUrl }) => clientUrl);

for (const scripts of [true, false]) {
  test(`a member joins, votes, leads and leaves from the browser ${scripts ? "with" : "without"} scripts`, async () => {
    const [first] = cluster.members;
    const page = await browser.page(origins(), { scripts });
    const added = await cluster.newMember();
    await visit(page, `${first!.clientUrl}/ui/members`);
    await clickThrough(page.getByRole("link", { name: "Add member" }));
    await page.getByLabel("Peer URL").fill("nonsense");
    await clickThrough(page.getByRole("button", { name: "Preview" }));
    await says(page, ".problem", "Invalid URL “nonsense”");
    await page.getByLabel("Peer URL").fill(added.peerUrl);
    await page.getByLabel("Name").fill("n4");
    await clickThrough(page.getByRole("button", { name: "Preview" }));
    // Members that have just restarted must be connected for five seconds first.
    await reloadUntil(page.locator(".quorum", { hasText: "1 of 3", hasNotText: "would reject" }));
    expect(await listed(first!)).toHaveLength(3);
    await clickThrough(page.getByRole("button", { name: "Add learner" }));
    await says(page, ".notice", /Learner \w+ was added/);
    const id = /members\/([0-9a-f]{16})/.exec(page.url())![1]!;
    expect(await listed(first!)).toContainEqual(expect.objectContaining({ id, learner: true }));
    // The member list has no name for it yet, but the console of every member shows the one in its start command.
    await says(page, "h1", "n4");
    await visit(page, `${cluster.running[1]!.clientUrl}/ui/members`);
    await reloadUntil(page.locator("#live-members a", { hasText: /^n4$/ }));

    const known = cluster.members.filter((member) => member !== added && member.running);
    await added.start({ begin: added.clusterFlags("existing", [...known, added]) }, 30_000);
    await untilAnswered("the learner has published its name", async () =>
      (await listed(first!)).some(({ name }) => name === added.name),
    );
    await visit(page, `${first!.clientUrl}/ui/members/${id}/promote`);
    await reloadUntil(page.locator(".quorum", { hasText: "1 of 4" }));
    await untilAnswered("the learner is in sync", async () => {
      await visit(page, `${first!.clientUrl}/ui/members/${id}/promote`);
      await clickThrough(page.getByRole("button", { name: `Promote ${added.name}` }));
      return (
        (await page.locator(".notice").first().textContent())?.includes(
          "was promoted. The cluster has 4 voting",
        ) === true
      );
    });
    expect(await listed(first!)).toContainEqual(expect.objectContaining({ id, learner: false }));

    await visit(page, `${first!.clientUrl}/ui/members/${id}/lead`);
    await clickThrough(page.getByRole("button", { name: `Make ${added.name} leader` }));
    await says(page, ".notice", `${added.name} is now the leader`);
    await untilAnswered("it leads", async () =>
      (await listed(first!)).some((one) => one.id === id && one.leader),
    );

    await visit(page, `${first!.clientUrl}/ui/members/${id}/remove`);
    await says(page, "main", `${added.name} is the leader, so leadership is transferred`);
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
        (await page.locator(".notice").first().textContent())?.includes(
          "was removed. The cluster has 3 voting",
        ) === true
      );
    });
    expect((await listed(first!)).map((one) => one.id)).not.toContain(id);
    await added.kill();
    await page.context().close();
  });
}
