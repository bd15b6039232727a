/** An operator chooses which member of a managed cluster leaves or joins, in the console and with commands. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { loadCommand } from "../../src/command/commands";
import { runCaptured } from "../../src/command/framework/test-support";
import type { ClusterMember } from "../tools/cluster";
import { type ManagedCluster, startManagedCluster, waitsWith } from "../tools/managed-cluster";
import { manualBlock } from "../tools/manual";
import { until } from "../tools/until";
import { Visitor } from "./visitor";

let cluster: ManagedCluster;
let first: ClusterMember;
let second: ClusterMember;
let third: ClusterMember;
let fourth: ClusterMember;
let ids: Record<string, string>;

beforeAll(async () => {
  cluster = await startManagedCluster({ size: 4 });
  [first, second, third, fourth] = cluster.members as [
    ClusterMember,
    ClusterMember,
    ClusterMember,
    ClusterMember,
  ];
  ids = await cluster.voters();
  await until("all features are on", async () => (await keelson("managed add x --dry-run")).code === 0);
});
afterAll(() => cluster.kill());

async function keelson(line: string, at = first) {
  const [name, ...words] = line.split(" ") as ["managed" | "scale" | "snapshot" | "status", ...string[]];
  return runCaptured(`keelson ${name}`, await loadCommand(name), [...words, "--endpoints", at.clientUrl]);
}

const pathOf = ({ name }: ClusterMember, verb: string) => `/ui/members/${ids[name]}/${verb}`;

test("the preview of scaling down names a member that is down, and that member can be removed instead", async () => {
  const visitor = new Visitor(first.clientUrl);
  await second.kill();
  const warning = `${second.name} is unreachable, but stays in the cluster.`;
  const preview = () => visitor.get("/ui/members/scale?size=3");
  await until("the preview names it", async () => (await preview()).text.includes(warning));
  expect((await preview()).html).toContain(`href="${pathOf(second, "remove")}"`);
  expect(await keelson("scale 3 --dry-run")).toMatchObject({
    out: `Would scale from 4 to 3 and remove ${fourth.name}.\n`,
    error: expect.stringContaining(`${warning} To remove ${second.name} instead of ${fourth.name}, use`),
  });
  const refused = await visitor.get(`${pathOf(third, "replace")}?name=${third.name}`);
  expect(refused.text).toContain(
    `would lose quorum without ${third.name}; start or remove ${second.name} first`,
  );

  const form = (await visitor.get(pathOf(second, "remove"))).form(pathOf(second, "remove"));
  expect((await visitor.submit(form, { confirm: third.name })).status).toBe(422);
  await visitor.submit(form, { confirm: second.name });
  await cluster.voters([first, third, fourth]);
  await cluster.launch(second);
  await waitsWith(second, "was removed by an operator");
});

test("the manual's commands add, replace and remove running members, also the one that answers them", async () => {
  const names = { "db-2": third.name, "db-3": fourth.name, "db-4": second.name, "db-5": third.name };
  const [add, remove, replace] = manualBlock("managed members")
    .replaceAll(/db-\d/g, (name) => names[name as keyof typeof names])
    .replaceAll(/^keelson | +#.*/gm, "")
    .split("\n");
  const succeeds = (text: string) => ({ code: 0, out: expect.stringContaining(text) });
  expect(await keelson(add!)).toMatchObject(succeeds(`${second.name} is a voting member.`));
  expect(await keelson(remove!, third)).toMatchObject(succeeds(`Removed and safe to stop: ${third.name}.`));
  await waitsWith(third, "was removed by an operator");
  expect(await keelson(replace!)).toMatchObject(succeeds(`Stop ${fourth.name} if it is still running.`));
  ids = await cluster.voters([first, second, third]);
});

test("every preview of a removal warns about the snapshots that are stored on the member", async () => {
  const visitor = new Visitor(first.clientUrl);
  const warning = `Removing ${third.name} drops the 1 snapshot stored on it.`;
  expect((await keelson("scale 1 --dry-run")).error).not.toContain("snapshot");
  expect(await keelson("snapshot take", third)).toMatchObject({ code: 0 });
  for (const line of ["scale 1", `managed remove ${third.name}`, `managed replace ${third.name} new`])
    expect((await keelson(`${line} --dry-run`)).error).toContain(warning);
  for (const path of [
    "/ui/members/scale?size=1",
    pathOf(third, "remove"),
    `${pathOf(third, "replace")}?name=new`,
  ])
    expect((await visitor.get(path)).text).toContain(warning);
  const byId = await fetch(`${first.clientUrl}/api/v1/members/${ids[third.name]}?dryRun=true`, {
    method: "DELETE",
  });
  expect(await byId.text()).toContain(warning);
  expect((await keelson(`managed remove ${second.name} --dry-run`)).error).not.toContain("snapshot");
});

test("a bad name changes nothing, and an addition can be canceled", async () => {
  const visitor = new Visitor(first.clientUrl);
  for (const name of ["", "a%20b", "db-4.example.com", first.name])
    expect((await visitor.get(`/ui/members/add?name=${name}`)).status).toBe(422);
  expect(await keelson("managed add typo --wait --timeout 3s")).toMatchObject({ code: 3 });
  expect((await visitor.get("/ui/members")).html).toContain('href="/ui/members/progress?add=typo"');
  expect((await keelson("status")).out).toMatch(/^Healthy: [^]*Waiting for typo to start/);
  const form = (await visitor.get("/ui/members/cancel?name=typo")).form("/ui/members/cancel");
  expect((await visitor.submit(form)).text).toContain("Intended size 3 voting members");
  expect((await visitor.get("/ui/members/progress?add=typo")).text).toContain("not in progress");
  expect((await visitor.submit(form, { name: second.name })).status).toBe(409);
});

test("the member that serves the page links to another one, and stays out after removing itself", async () => {
  const visitor = new Visitor(first.clientUrl);
  const preview = await visitor.get(pathOf(first, "remove"));
  expect(preview.text).toContain("To follow the change to the end, open this page on");
  await visitor.submit(preview.form(pathOf(first, "remove")), { confirm: first.name });
  await waitsWith(first, "was removed by an operator");
  await cluster.voters([second, third]);
  const progress = await new Visitor(second.clientUrl).get(`/ui/members/progress?remove=${first.name}`);
  expect(progress.text).toContain(`${first.name} was removed, and cannot rejoin`);
});
