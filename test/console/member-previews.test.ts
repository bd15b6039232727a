/** The member pages submit exactly the values that they show, and report the outcome of each change. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { type Cluster, type ClusterMember, listed, startCluster } from "../tools/cluster";
import { type ManagedCluster, startManagedCluster } from "../tools/managed-cluster";
import { until } from "../tools/until";
import {
  acceptable,
  addPath,
  fieldsOf,
  formsOf,
  methodsOf,
  pathOf,
  showing,
  startCommands,
} from "./member-pages";
import { steadyLeaderFlag } from "./steady-cluster";
import { Visitor } from "./visitor";

/** Previews `fields`, and returns to the form through the preview's link. */
async function expectEitherFormOrPreview(visitor: Visitor, path: string, fields: Record<string, string>) {
  const preview = await visitor.submit(formsOf(await visitor.get(path))[0]!, fields);
  expect(methodsOf(preview)).toEqual(["post"]);
  const facts = preview.text.split(" Change ")[0]!.toLowerCase();
  for (const value of Object.values(fields)) expect(facts).toContain(value);
  const form = await visitor.get(preview.links.find((link) => link.endsWith("&edit"))!);
  expect(methodsOf(form)).toEqual(["get"]);
  expect(Object.fromEntries(formsOf(form)[0]!.fields)).toEqual(fields);
}

describe("without managed mode", () => {
  let cluster: Cluster;
  let [first, second, third]: ClusterMember[] = [];
  let visitor: Visitor;

  beforeAll(async () => {
    cluster = await startCluster({ size: 2, kind: "keelson", flags: [steadyLeaderFlag] });
    [first, second, third] = [...cluster.members, await cluster.newMember()];
    visitor = new Visitor(first!.clientUrl);
  });
  afterAll(() => cluster.kill());

  test("a new member is shown either as a form or as its preview", () =>
    expectEitherFormOrPreview(visitor, "/ui/members/add", fieldsOf(third!, "learner")));

  test("a URL that is in use is refused at its field", async () => {
    for (const [field, url] of [
      ["url", first!.peerUrl],
      ["url", first!.clientUrl.replace("127.0.0.1", "localhost")],
      ["client", first!.clientUrl],
      ["client", third!.peerUrl],
    ] as const) {
      const page = await visitor.get(addPath({ ...fieldsOf(third!, "learner"), [field]: url }));
      expect([page.status, methodsOf(page)]).toEqual([422, ["get"]]);
      expect(page.html).toContain(`id="${field}-problem"`);
    }
  });

  test("the preview of a transfer is withdrawn when the member leads", async () => {
    const { name } = (await listed(first!)).find(({ leader }) => !leader)!;
    const path = `${await pathOf(first!, name)}/lead`;
    await visitor.submit((await visitor.get(path)).form(path));
    expect(methodsOf(await showing(visitor, path, `${name} is already the leader`))).toEqual([]);
  });

  test("removing the member that serves the console ends with the result and the other consoles", async () => {
    const own = new Visitor(second!.clientUrl);
    const path = `${await pathOf(first!, "m2")}/remove`;
    const last = await own.submit((await showing(own, path, acceptable)).form(path), { confirm: "m2" });
    expect(last.text).toMatch(/m2 was removed.*The cluster has 1 voting member;/);
    expect(last.links).toContain(`${first!.clientUrl}/ui/members`);
    await second!.server!.exit();
  });
});

describe("in managed mode", () => {
  let cluster: ManagedCluster;
  let [first, second]: ClusterMember[] = [];
  let visitor: Visitor;

  beforeAll(async () => {
    cluster = await startManagedCluster({ size: 2, flags: [steadyLeaderFlag] });
    [first, second] = cluster.members;
    visitor = new Visitor(first!.clientUrl);
    await showing(visitor, "/ui/members/add", "New machine");
  });
  afterAll(() => cluster.kill());

  test("Add, Replace and Scale show either their form or its preview", async () => {
    await expectEitherFormOrPreview(visitor, "/ui/members/add", { name: "db-7" });
    await expectEitherFormOrPreview(visitor, `${await pathOf(first!, "m2")}/replace`, { name: "db-7" });
    await expectEitherFormOrPreview(visitor, "/ui/members/scale", { size: "5" });
  });

  test("a confirmation is refused, with the new preview, if its effect has changed", async () => {
    const previews = [
      ["/ui/members/scale?size=1", { confirm: "1" }],
      ["/ui/members/add?name=db-7", {}],
      [`${await pathOf(first!, "m2")}/remove`, { confirm: "m2" }],
      [`${await pathOf(first!, "m2")}/replace?name=db-7`, { confirm: "m2" }],
      ["/ui/members/resume", {}],
    ] as const;
    const confirm = async (path: string) => visitor.submit(formsOf(await visitor.get(path)).at(-1)!);
    await confirm("/ui/members/pause");
    const pages = [];
    for (const [path] of previews) pages.push(await showing(visitor, path, "Cancel"));
    await confirm("/ui/members/scale?size=3");
    for (const [at, [path, typed]] of previews.entries()) {
      const refused = await visitor.submit(formsOf(pages[at]!).at(-1)!, typed);
      expect([path, refused.status, refused.title]).toEqual([path, 409, pages[at]!.title]);
      expect(refused.text).toContain("The cluster has changed since the preview");
    }
    expect((await confirm("/ui/members/scale?size=2")).text).toContain("Intended size set to 2");
    expect((await confirm("/ui/members/resume")).text).toContain("Managed mode resumed");
  });

  test("the commands for scaling skip a name that is barred", async () => {
    await visitor.submit(formsOf(await visitor.get("/ui/members/add?name=m4")).at(-1)!);
    const cancel = "/ui/members/cancel?name=m4";
    await visitor.submit((await visitor.get(cancel)).form("/ui/members/cancel"));
    const commands = startCommands(await visitor.get("/ui/members/scale?size=4"));
    expect(commands.map((command) => /--name (\w+)/.exec(command)![1])).toEqual(["m3", "m5"]);
    for (const path of [cancel, "/ui/members/scale?size=2", "/ui/members/resume"])
      expect(methodsOf(await visitor.get(path))).toEqual([]);
  });

  test("removing the member that serves the console ends with the result and the other consoles", async () => {
    const own = new Visitor(second!.clientUrl);
    const path = `${await pathOf(first!, "m2")}/remove`;
    const last = await own.submit((await showing(own, path, "Type m2")).form(path), { confirm: "m2" });
    expect(last.text).toMatch(/m2 was removed.*The intended size is 1.*Erase the data/);
    expect(last.links).toContain(`${first!.clientUrl}/ui/members`);
    await until("m2 has left", async () => (await listed(first!)).length === 1);
  });
});
