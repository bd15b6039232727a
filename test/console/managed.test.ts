/** What an operator sees and does on a managed cluster of real processes: commands, console, audit log and metrics. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { loadCommand } from "../../src/command/commands";
import { runCaptured } from "../../src/command/framework/test-support";
import type { ManagedJson } from "../../src/rest/operations/managed";
import type { AuditEntry } from "../../src/service/audit/entry";
import { type ClusterMember, listed } from "../tools/cluster";
import { type ManagedCluster, startManagedCluster, waitsWith } from "../tools/managed-cluster";
import { until } from "../tools/until";
import { steadyLeaderFlag } from "./steady-cluster";
import { Visitor } from "./visitor";

let cluster: ManagedCluster;
let first: ClusterMember;
let second: ClusterMember;
let third: ClusterMember;

beforeAll(async () => {
  cluster = await startManagedCluster({ size: 3, flags: [steadyLeaderFlag] });
  [first, second, third] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
});
afterAll(() => cluster.kill());

async function keelson(name: "scale" | "managed" | "status" | "doctor", words: string, at = first) {
  const all = [...words.split(" ").filter(Boolean), "--endpoints", at.clientUrl];
  return runCaptured(`keelson ${name}`, await loadCommand(name), all);
}

const metrics = async (at = first): Promise<string> => (await fetch(`${at.clientUrl}/metrics`)).text();

function audited(): string[] {
  return cluster.members
    .map(({ dataDir }) => join(dataDir, "audit/audit.log"))
    .flatMap((path) => (existsSync(path) ? readFileSync(path, "utf8").split("\n").slice(0, -1) : []))
    .map((line) => JSON.parse(line) as AuditEntry)
    .map(({ as, action, detail }) => `${as} ${action} ${detail}`);
}

test("scaling down returns once committed, even if it removes the leader that handles the request", async () => {
  const ids = await cluster.voters();
  const headers = { "content-type": "application/json" };
  await until("the last member leads", async () => {
    const url = `${first.clientUrl}/api/v1/members/${ids[third.name]}/lead`;
    return (await fetch(url, { method: "POST", headers })).ok;
  });
  const scaled = await keelson("scale", "1", third);
  expect(scaled).toMatchObject({
    code: 0,
    out: `The cluster has 1 voting member. Removed and safe to stop: ${second.name}, ${third.name}.\n`,
    error: expect.stringContaining("warning: With fewer than 3 members"),
  });
  expect((await listed(first)).map(({ name }) => name)).toEqual([first.name]);
  const again = await keelson("scale", "1 -w json");
  expect([again.code, JSON.parse(again.out)]).toMatchObject([0, { size: 1, removes: [], reached: true }]);
  await waitsWith(third, "removed");
});

test("scaling reports a pause immediately, and status, doctor, metrics and console show why members wait", async () => {
  const visitor = new Visitor(first.clientUrl);
  const paused = await visitor.submit((await visitor.get("/ui/members/pause")).form("/ui/members/pause"));
  expect(paused.text).toContain("Repair and scaling Paused");
  expect(await keelson("scale", "3 --wait")).toMatchObject({
    code: 3,
    out: expect.stringMatching(
      /\nThe intended size is 3, and the cluster has 1 voting member. Start 2 more members. Managed mode is paused.\n$/,
    ),
    error: expect.stringContaining("keelson managed resume"),
  });
  const waits = `${third.name} is waiting: automatic repair and scaling are paused`;
  await until("the leader reports the wait", async () =>
    (await keelson("managed", "status")).out.includes(waits),
  );
  expect(await keelson("status", "")).toMatchObject({
    code: 1,
    out: expect.stringMatching(
      /^Degraded: The cluster has 1 of 3 intended voting members\.\n.*paused[^]*Managed intended size 3, paused\n/,
    ),
  });
  expect((await keelson("doctor", "")).out).toContain("Run keelson managed resume.");
  expect((await visitor.get("/ui/members")).text).toContain(waits);
  expect((await metrics()).split("\n")).toEqual(
    expect.arrayContaining([
      "keelson_managed_intended_size 3",
      "keelson_managed_paused 1",
      'keelson_managed_waiting{reason="paused"} 1',
      'keelson_managed_waiting{reason="back-off"} 0',
    ]),
  );
});

test("after resuming the cluster grows, and each step is listed, audited once and counted", async () => {
  expect(await keelson("managed", "resume")).toMatchObject({
    code: 0,
    out: "Managed mode has resumed.\n",
  });
  expect(await keelson("scale", "3 --wait")).toMatchObject({
    code: 0,
    out: expect.stringMatching(/^The cluster has 3 voting members.\n$/m),
  });
  await cluster.voters();
  const promotions = 'keelson_managed_steps_total{step="promoted"} 2';
  await until("the promotions are counted", async () => (await metrics()).includes(promotions));
  const { steps } = JSON.parse((await keelson("managed", "status -w json", second)).out) as ManagedJson;
  const moved = `Leadership transferred to ${first.name}: scaling to 1 removes ${third.name}`;
  expect(steps.map(({ summary, reason }) => `${summary}: ${reason}`)).toContain(moved);
  const audit = (kind: string) => audited().filter((line) => line.startsWith(`member Managed/${kind} `));
  for (const kind of [
    "formed",
    "size-changed",
    "leader-moved",
    "member-removed",
    "paused",
    "resumed",
    "promoted",
  ]) {
    const count = steps.filter((step) => step.kind === kind).length;
    await until(`${kind} is audited`, () => audit(kind).length >= Math.max(1, count));
    expect([kind, audit(kind).length]).toEqual([kind, count]);
  }
  expect(audit("promoted")[0]).toMatch(/name="\w+" ID=\w+ reason="it has caught up"$/);
  expect(audited()).toContainEqual(expect.stringContaining('PUT /api/v1/managed/size {"size":1}'));
  const visitor = new Visitor(second.clientUrl);
  expect((await visitor.get("/ui/members")).text).toContain(
    `${third.name} promoted to voting member it has caught up`,
  );
  expect((await visitor.get("/ui/")).text).toContain(
    `${third.name} promoted to voting member: it has caught up`,
  );
});

test("the console scales after a preview and a confirmation, and its member pages use managed mode", async () => {
  const visitor = new Visitor(first.clientUrl);
  const id = (await cluster.voters())[third.name]!;
  expect((await visitor.get("/ui/members")).text).not.toContain("--join");
  expect((await visitor.get("/ui/members/add")).text).toContain("New machine");
  expect((await visitor.get(`/ui/members/${id}/remove`)).text).toContain("the intended size becomes 2");
  expect((await visitor.get(`/ui/members/${id}/replace?name=new`)).text).toContain(
    `${third.name} keeps its vote until new is promoted`,
  );
  expect((await visitor.get("/ui/members/scale?size=16")).status).toBe(422);
  const preview = await visitor.get("/ui/members/scale?size=2");
  expect(preview.text).toContain(`Removes ${third.name}.`);
  expect(preview.text).toContain("A cluster of 2 members tolerates no more failures");
  expect(preview.commands).toContain(`keelson scale 2 --endpoints ${first.clientUrl}`);
  const form = preview.forms.find(
    ({ action, method }) => action === "/ui/members/scale" && method === "post",
  )!;
  expect((await visitor.submit(form, { confirm: "3" })).status).toBe(422);
  expect(await metrics()).toContain("keelson_managed_intended_size 3");
  expect((await visitor.submit(form, { confirm: "2" })).html).toContain("Intended size set to 2");
  await waitsWith(third, "removed");
});

test("without a quorum, the status says how to recover, and only an upgrade that needs no scaling passes", async () => {
  await second.kill();
  await until("the status has the advice", async () => {
    const { code, out } = await keelson("status", "");
    return code === 2 && out.includes(`Start ${second.name}`);
  });
  const { out } = await keelson("status", "");
  expect(out).toContain("--force-new-cluster-on=NAME");
  expect(out).not.toMatch(/replica|Helm/);
  await until("the role of the stopped member is unknown", async () =>
    new RegExp(`^${second.name} .*Unknown`, "m").test((await keelson("status", "")).out),
  );
  expect((await new Visitor(first.clientUrl).get("/ui/members")).text).toContain("Unreachable for at least");
  await until("doctor gives that advice once", async () => {
    const { out: findings } = await keelson("doctor", "");
    return findings.includes("See the quorum check.") && findings.split("force-new-cluster-on").length === 2;
  });
  expect(await keelson("scale", "1 --current-replicas 2 --timeout 2s")).toMatchObject({ code: 1, out: "" });
  expect(await keelson("scale", "2 --current-replicas 1 --timeout 2s")).toMatchObject({
    code: 0,
    error: expect.stringContaining("no scaling is needed"),
  });
});
