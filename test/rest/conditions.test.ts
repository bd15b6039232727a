/** Status, doctor, the console and the metric of the alerts show one list of conditions. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import {
  type Condition,
  failed,
  notChecked,
  overdue,
  verified,
  warning,
} from "../../src/base/domain/condition";
import { type ConditionName, conditionTable } from "../../src/base/domain/condition-table";
import { plainScreen } from "../../src/command/framework/screen";
import { statusLines } from "../../src/command/inspect/status";
import { Permission_Type } from "../../src/proto/gen/etcd/auth_pb";
import type { OverviewJson } from "../../src/rest/operations/overview";
import { outcomeLabels, worstOutcomes } from "../../src/service/status/conditions/list";
import { examineCluster } from "../../src/service/status/doctor";
import { Visitor } from "../console/visitor";
import { GrpcClient } from "../tools/grpc-client";
import { until } from "../tools/until";
import { enableUsers, passwordOf } from "../tools/users";
import { at, RestHarness } from "./harness";

/** A name that this release does not know, as a newer member may report it. */
const newer = "planted" as ConditionName;
let members: RestHarness[];
/** What m1 reports. */
let planted: Condition | undefined;
let recheck = async (): Promise<void> => {};

const headersOf = (user?: string) =>
  user === undefined ? {} : { authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}` };
async function get(member: number, path: string, user?: string): Promise<string> {
  const response = await fetch(members[member]!.url + path, { headers: headersOf(user) });
  const text = await response.text();
  if (response.status === 500) throw new Error(`${path}: ${text} ${JSON.stringify(members[member]!.log)}`);
  return text;
}
const overviewOf = async (query = "", user?: string) =>
  JSON.parse(await get(0, `/api/v1/overview${query}`, user)) as OverviewJson;
const stopAnswer = async (name: string) =>
  at((await members[0]!.ask("GET", `/members/${name}/safe-to-stop`)).json, "message");

beforeAll(async () => {
  members = await RestHarness.startCluster(3);
  members[1]!.server.member.conditions.add(
    () => planted,
    () => recheck(),
  );
  // On a busy machine, the first requests can be refused.
  await until("the cluster is healthy", async () => (await overviewOf()).verdict?.kind === "healthy", 60_000);
});
afterAll(() => Promise.all(members.map((member) => member.stop())));

test.each([
  ["verified", verified(newer, "Result."), "healthy", "ok"],
  ["not-checked", notChecked(newer, "Result."), "healthy", "unknown"],
  ["warning", warning(newer, "Result.", "Remedy."), "healthy", "warn"],
  ["overdue", overdue(newer, "Result.", undefined, "Remedy."), "at-risk", "warn"],
  ["failed", failed(newer, "Result.", "Remedy."), "at-risk", "warn"],
] as const)(
  "all interfaces agree on a condition in the state %s",
  async (outcome, condition, kind, state) => {
    planted = condition;
    let overview!: OverviewJson;
    // A busy machine can make the verdict "slow" at any time.
    await until(
      "the verdict follows",
      async () => (overview = await overviewOf()).verdict.kind === kind,
      60_000,
    );
    expect(/m1: Result\.\s+Remedy\./.test(statusLines(overview, plainScreen).join("\n"))).toBe(
      state === "warn",
    );
    expect(examineCluster({ overview }).filter(({ check }) => check === "planted")).toMatchObject([
      { state, text: "m1: Result." },
    ]);
    const { text } = await new Visitor(members[0]!.url).get("/ui/");
    expect(text).toMatch(new RegExp(`planted ${outcomeLabels[outcome]} (?:just now )?m1: Result`));
    expect((await get(1, "/metrics")).match(/(?<=name="planted",state=")[\w-]+(?="\} 1)/g)).toEqual([
      outcome,
    ]);
    for (const probe of ["/livez", "/readyz"]) expect(await get(1, probe)).toBe("ok\n");
  },
);

test("the built-in conditions are documented, and the same in the status, doctor and the metrics", async () => {
  planted = undefined;
  await until("no condition changes between the requests", async () => {
    const listed = worstOutcomes((await overviewOf()).conditions);
    expect(listed.filter(({ name }) => !(name in conditionTable))).toEqual([]);
    const findings = examineCluster({ overview: await overviewOf("?machines=true") });
    const metrics = (await Promise.all(members.map((_, member) => get(member, "/metrics")))).join();
    return listed.every(
      ({ name, outcome }) =>
        metrics.includes(`keelson_condition{name="${name}",state="${outcome}"} 1`) &&
        (findings.find(({ check }) => check === name)!.state === "ok") === (outcome === "verified"),
    );
  });
});

test("the conditions of availability have their own metric, and are not in the overview", async () => {
  const verifiedQuorum = 'keelson_availability_condition{name="quorum",state="verified"} 1';
  await until("the quorum is verified", async () => (await get(0, "/metrics")).includes(verifiedQuorum));
  expect(await get(0, "/metrics")).not.toContain('keelson_condition{name="quorum"');
  expect((await overviewOf()).conditions.map(({ name }) => name)).not.toContain("quorum");
});

test("safe-to-stop has the members check again whether they could restart", async () => {
  await until("m0 can be stopped", async () => (await stopAnswer("m0")).startsWith("Safe"));
  recheck = async () => void (planted = failed("restart-files", "A file is missing.", "Restore it."));
  for (const name of ["m0", "m1"]) {
    planted = undefined;
    expect(await stopAnswer(name)).toStartWith(
      `Not safe to stop ${name}: m1 could not restart (A file is missing)`,
    );
  }
  planted = undefined;
  recheck = () => new Promise(() => {});
  await until("the answer is unknown", async () =>
    (await stopAnswer("m0")).startsWith(
      "Cannot determine whether it is safe to stop m0: m1 has not confirmed",
    ),
  );
  recheck = async () => {};
});

test("only root sees the details of a condition", async () => {
  planted = { ...failed(newer, "Result.", "Remedy."), forRoot: { text: "User carol." } };
  const client = new GrpcClient(members[0]!.url);
  await enableUsers(client, { ann: [Permission_Type.READ, "ann/"] }).finally(() => client.close());
  for (const path of ["/api/v1/overview", "/api/v1/doctor"]) {
    expect(await get(0, path, "root")).toContain("m1: User carol.");
    expect(await get(0, path, "ann")).toContain("m1: Result.");
  }
  for (const path of ["/api/v1/overview", "/api/v1/doctor", "/api/v1/members/m1", "/ui/login", "/metrics"])
    expect(await get(0, path, "ann")).not.toContain("carol");
});

test("a fenced member is not in sync, and does not count as a spare", async () => {
  members[2]!.server.member.fence.raise("its history differs");
  const sentence = "m2 is fenced because its data differs; one more failure will stop writes.";
  let overview!: OverviewJson;
  await until("the verdict names it", async () => {
    overview = await overviewOf("", "root");
    return overview.verdict?.sentence === sentence;
  });
  expect(overview.members[2]).toMatchObject({ state: "corrupt", fenced: true });
  expect(examineCluster({ overview })[0]).toMatchObject({
    state: "warn",
    text: expect.stringContaining("leaving 2 of 3"),
  });
  const removal = await fetch(`${members[0]!.url}/api/v1/members/m1?dryRun=true`, {
    method: "DELETE",
    headers: headersOf("root"),
  });
  expect(await removal.json()).toMatchObject({ before: { spare: 0 }, after: { spare: -1 } });
  await until("m0 must keep running", async () =>
    (await get(0, "/api/v1/members/m0/safe-to-stop", "root")).includes("Not safe to stop m0: m2 is fenced"),
  );
});
