/** When a cluster grows, loses a member or loses quorum, the console suggests a single next step. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { type Cluster, type ClusterMember, startCluster } from "../tools/cluster";
import { startManagedCluster } from "../tools/managed-cluster";
import { acceptable, addPath, fieldsOf, methodsOf, pathOf, showing, startCommands } from "./member-pages";
import { Shell } from "./shell";
import { steadyLeaderFlag } from "./steady-cluster";
import { Visitor } from "./visitor";

describe("without managed mode", () => {
  const shell = new Shell();
  let cluster: Cluster;
  let [first, second, third]: ClusterMember[] = [];
  let visitor: Visitor;

  beforeAll(async () => {
    cluster = await startCluster({ size: 1, kind: "keelson", flags: [steadyLeaderFlag] });
    [first, second, third] = [cluster.members[0]!, await cluster.newMember(), await cluster.newMember()];
    visitor = new Visitor(first.clientUrl);
  });
  afterAll(() => cluster.kill());

  test("a learner is first to be started, with the typed URLs, and then to be promoted", async () => {
    const preview = addPath(fieldsOf(second!, "learner"));
    const added = await visitor.submit((await visitor.get(preview)).form("/ui/members/add"));
    const path = added.url.split("?")[0]!;
    expect((await visitor.get(preview)).text).toContain("m2 has already been added");
    for (const page of ["/ui/", "/ui/members", path])
      expect((await visitor.get(page)).text).not.toMatch(/Promote|Add two members/);
    expect((await visitor.get("/ui/")).text).toContain("Start m2");
    second!.server = shell.start(startCommands(await visitor.get(path))[0]!);
    expect(second!.server.port).toBe(second!.clientPort);
    const overview = await showing(visitor, "/ui/", /Promote m2.*Promote the learner m2/);
    expect(overview.text).not.toMatch(/two (more )?members/);
    await visitor.submit((await showing(visitor, `${path}/promote`, acceptable)).form(`${path}/promote`));
    const again = await visitor.get(`${path}/promote`);
    expect([again.text, methodsOf(again)]).toEqual([expect.stringContaining("already a voting member"), []]);
  });

  test("an automatic join shows its progress", async () => {
    const path = addPath(fieldsOf(third!, "join"));
    third!.server = shell.start(startCommands(await visitor.get(path))[0]!);
    await showing(visitor, path, "m3 has caught up and was promoted. 3 of 3");
    expect((await visitor.get(`/ui/live?once&page=${encodeURIComponent(path)}`)).html).toContain(
      "was promoted",
    );
  });

  test("without a quorum, no change is offered, and the recovery names the survivor and is an event", async () => {
    const path = await pathOf(first!, "m2");
    const form = (await visitor.get(`${path}/replace`)).form(`${path}/replace`);
    await Promise.all([second!.kill(), third!.kill()]);
    await showing(visitor, "/ui/", /Choose m1, the only voting member that responds.*Add the others again/);
    for (const page of [
      "/ui/members/add",
      ...["replace", "remove", "lead"].map((verb) => `${path}/${verb}`),
    ]) {
      const shown = await visitor.get(page);
      expect([shown.text, methodsOf(shown)]).toEqual([expect.stringContaining("Restart only m1"), []]);
    }
    const refused = await visitor.submit(form, { confirm: "m2" });
    expect(refused.text).toContain("Restart only m1");
    expect(refused.text).not.toMatch(/(was|been) applied/);
    await first!.kill();
    await first!.start({ flags: ["--force-new-cluster"] });
    await showing(visitor, "/ui/", "Forced recovery: a new cluster started");
  });
});

test("in managed mode, Overview offers to replace a dead member, and rates it as Doctor does", async () => {
  const managed = await startManagedCluster({ size: 3, flags: [steadyLeaderFlag] });
  await using _stop = { [Symbol.asyncDispose]: () => managed.kill() };
  const [first, second] = managed.members;
  const visitor = new Visitor(first!.clientUrl);
  const headers = { "content-type": "application/json" };
  await fetch(`${first!.clientUrl}/api/v1/members/m1/lead`, { method: "POST", headers });
  await second!.kill();
  const overview = await showing(visitor, "/ui/", /Replace m2.*1 failed \(quorum\)/);
  expect(overview.links).toContain(`${await pathOf(first!, "m2")}/replace`);
  await showing(visitor, "/ui/doctor", /1 failed \(quorum\).*Quorum Failed/);
});
