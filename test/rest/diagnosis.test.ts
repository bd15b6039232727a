/** Doctor, member details and metric history, in REST, in the console and on the command line. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { conditionTable, entryOf } from "../../src/base/domain/condition-table";
import { hex16 } from "../../src/base/ids";
import { plainScreen } from "../../src/command/framework/screen";
import { memberLines } from "../../src/command/inspect/member-details";
import { statusLines } from "../../src/command/inspect/status";
import { summaryLines } from "../../src/command/inspect/top/panel";
import { Permission_Type } from "../../src/proto/gen/etcd/auth_pb";
import type { ActivityJson } from "../../src/rest/operations/activity";
import type { MemberDetailsJson } from "../../src/rest/operations/member";
import type { OverviewJson } from "../../src/rest/operations/overview";
import type { SeriesJson } from "../../src/rest/operations/series";
import type { Finding } from "../../src/service/status/doctor";
import { freshMs } from "../../src/service/status/member-state";
import { Visitor } from "../console/visitor";
import { GrpcClient } from "../tools/grpc-client";
import { keelsonCommand } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, passwordOf } from "../tools/users";
import { at, RestHarness } from "./harness";

async function get<Body>(member: RestHarness, path: string, user?: string): Promise<Body> {
  const headers = user === undefined ? {} : { authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}` };
  const response = await fetch(`${member.url}/api/v1${path}`, { headers });
  expect([path, response.status]).toEqual([path, 200]);
  return (await response.json()) as Body;
}

const findingsOf = async (member: RestHarness, user?: string): Promise<Finding[]> =>
  (await get<{ findings: Finding[] }>(member, "/doctor", user)).findings;

async function keelson(member: RestHarness, ...words: string[]) {
  const child = Bun.spawn([...keelsonCommand(), ...words, "--endpoints", member.url], { stderr: "pipe" });
  const [out, code] = await Promise.all([child.stdout.text(), child.exited]);
  return { out, code };
}

describe("a single local member", () => {
  let member: RestHarness;
  beforeAll(async () => void (member = await RestHarness.start(["--bcrypt-cost=4"])));
  afterAll(() => member.stop());

  test("is labelled neutrally everywhere, but keeps its JSON values and its exit code", async () => {
    const overview = await get<OverviewJson>(member, "/overview");
    expect(overview.verdict).toMatchObject({ kind: "at-risk", word: "At risk", label: "Single member" });
    expect(await keelson(member, "status", "--events")).toEqual({
      code: 1,
      out: expect.stringMatching(
        /^Single member: [^]*Leader +In sync[^]*keelson demo[^]* UTC +default started/,
      ),
    });
    const { html, text, commands } = await new Visitor(member.url).get("/ui/");
    expect(html).toMatch(/strip-verdict[^]*?state muted[^]*?Single member/);
    expect(text).not.toMatch(/At risk|cannot join/);
    expect(commands).toContain("keelson demo");
    expect((await findingsOf(member))[0]).toMatchObject({
      check: "quorum",
      state: "warn",
      informational: true,
    });
  });

  test("has the same findings in REST, in the console and on the command line", async () => {
    const findings = await findingsOf(member);
    const { out, code } = await keelson(member, "doctor");
    const page = await new Visitor(member.url).get("/ui/doctor");
    expect(code).toBe(2);
    // The worst come first, and the passes share one line.
    expect(out.match(/^\S+/gm)!.join(" ")).toMatch(/^(?:fail )+(?:warn )+info (?:\? )+ok \d+$/);
    expect(out).toMatch(/^info +quorum[^]*^ok +\d\d checks passed/m);
    // The console gives a check the same severity as Overview does, even where doctor's exit code is stricter.
    for (const { text } of [page, await new Visitor(member.url).get("/ui/")])
      expect(text).toContain("Disk Warning");
    expect(page.html).toMatch(/Warning[^]*<details[^>]*>[^]*?\d\d checks passed/);
    expect(page.html.split("checks passed")[0]).not.toContain("Verified");
    // Warnings about latency come and go with the load of the machine.
    const lasting = findings.filter(
      ({ check, text }) => check !== "speed" && !text.includes("fsync latency"),
    );
    for (const { check, text, fix } of lasting.filter(({ state }) => state !== "ok")) {
      for (const shown of [out, page.text])
        expect(shown).toContain(check === "space" ? "The database" : text);
      if (fix !== undefined) expect(page.links).toContain(entryOf(check)!.page[1]);
    }
    for (const href of new Set(Object.values(conditionTable).map(({ page: [, target] }) => target)))
      expect([href, (await new Visitor(member.url).get(href)).status]).toEqual([href, 200]);
  });

  test("reports exhausted quotas, settings and log lines only to root", async () => {
    await member.ask("PUT", "/kv/secret/a", { body: "1" });
    expect((await member.ask("PUT", "/quotas?prefix=secret/", { body: { keys: 1 } })).status).toBeLessThan(
      300,
    );
    const client = new GrpcClient(member.url);
    await enableUsers(client, { ann: [Permission_Type.READ, "ann/"] }).finally(() => client.close());
    const quota = 'Quota on prefix "secret/" is exhausted';
    await until("doctor reports the quota", async () =>
      (await findingsOf(member, "root")).some(({ state, text }) => state === "warn" && text.includes(quota)),
    );
    const overview = await get<OverviewJson>(member, "/overview", "root");
    const activity = await get<ActivityJson>(member, "/activity", "root");
    expect(summaryLines({ overview, activity }, plainScreen).join()).toContain(quota);
    for (const path of ["/doctor", "/overview", "/members/default"])
      expect(JSON.stringify(await get(member, path, "ann"))).not.toMatch(/secret\/|"log"|"settings":/);
    const details = await get<MemberDetailsJson>(member, "/members/default", "root");
    expect(memberLines(details, plainScreen).join("\n")).toMatch(
      /^bcrypt-cost +4 [^]*warn +quota exceeded quota=/m,
    );
  });
});

describe("three members", () => {
  let members: RestHarness[];
  let first: RestHarness;
  const idOf = (index: number): string => hex16(members[index]!.server.member.id);
  beforeAll(async () => {
    members = await RestHarness.startCluster(3);
    first = members[0]!;
    await until("all are in sync", async () =>
      (await get<OverviewJson>(first, "/overview")).members.every(
        ({ name, state }) => name !== "" && state === "in-sync",
      ),
    );
  });
  afterAll(() => Promise.all(members.map((member) => member.stop())));

  test("can be addressed by name", async () => {
    expect(at((await first.ask("POST", "/members/m1/lead")).json, "leader")).toBe(idOf(1));
    const removal = await first.ask("DELETE", "/members/m2?dryRun=true");
    expect(JSON.parse(at(removal.json, "after", "voters")).sort()).toEqual([idOf(0), idOf(1)].sort());
    for (const path of ["/activity?member=m2", "/series?member=m2"])
      expect(await get(first, path)).toMatchObject({ members: [{ id: idOf(2) }] });
    for (const [method, path] of [
      ["DELETE", "/members/m9"],
      ["GET", "/members/abc"],
      ["GET", "/series?member=abc"],
      ["DELETE", "/alarms/nospace?member=m9"],
    ] as const)
      expect(at((await first.ask(method, path)).json, "type")).toEndWith("member-not-found");
    const { commands } = await new Visitor(first.url).get("/ui/members/m2/remove");
    expect(commands[0]).toBe(`keelson ctl --endpoints ${first.url} member remove m2`);
  });

  test("show the name of their cluster in status and top", async () => {
    await first.ask("PUT", "/label", { body: { name: "staging" } });
    const activity = await get<ActivityJson>(first, "/activity");
    await until("the name is shown", async () => {
      const overview = await get<OverviewJson>(first, "/overview");
      return [statusLines(overview, plainScreen), summaryLines({ overview, activity }, plainScreen)].every(
        (lines) => lines.join().includes(`staging (${overview.clusterId})`),
      );
    });
  });

  test("have a history of their metrics", async () => {
    const { stepSeconds, members: all } = await get<SeriesJson>(first, "/series?window=24h");
    expect([stepSeconds, all.length, all[1]!.series[0]!.values.length]).toEqual([480, 3, 180]);
    await until("a value is recorded", async () =>
      /^memoryBytes +m1 +\d/m.test((await keelson(first, "top", "--metrics", "--member", "m1")).out),
    );
    expect((await first.ask("GET", "/series?window=2d")).status).toBe(400);
  });

  test("show a stopped member as unreachable, and name it in the log", async () => {
    await members[2]!.stop();
    const overview = await get<OverviewJson>(first, "/overview");
    expect(statusLines(overview, plainScreen).join("\n")).toMatch(/^m2 +Follower +Unreachable/m);
    expect(await get(first, "/members/m2")).toMatchObject({
      member: { state: "unreachable" },
      details: null,
    });
    await until("the log has the member", async () =>
      /unreachable[^=]* member=[0-9a-f]+ \(m2\)/.test(
        (await new Visitor(first.url).get("/ui/members/m0")).text,
      ),
    );
  });

  test("are polled before an error page or a live update shows the status bar, also one that was down", async () => {
    const { id, state } = first.server.member;
    const { ID, peerURLs } = state.cluster.members().find(({ name }) => name === "m2")!;
    const flags = [
      "--name=m2",
      `--listen-peer-urls=${peerURLs[0]}`,
      `--initial-advertise-peer-urls=${peerURLs[0]}`,
    ];
    members[2] = await RestHarness.start(flags, members[2]!.directory);
    await until("m2 is connected", () =>
      members.every(({ server }) => [id, ID].every((one) => server.member.newestLevelOf(one) !== undefined)),
    );
    await Bun.sleep(freshMs + 100);
    for (const url of [`${first.url}/ui/no-such-page`, `${members[1]!.url}/ui/live?once&page=/ui/members`]) {
      const text = await (await fetch(url)).text();
      expect(/strip-verdict[^]*?<\/svg>([^<]*)/.exec(text)?.[1]).toMatch(/^(?:Healthy|At risk|Slow)$/);
    }
  });
});
