import { expect, test } from "bun:test";
import { outdatedQuorum } from "../../member/managed/lost-quorum";
import type { ManagedState } from "../managed/state";
import type { Deployment } from "../deployment/advice";
import { judge } from "./verdict";
import type { JudgedMember } from "./verdict-types";

type Report = Partial<JudgedMember>;
const down: Report = { ageMs: undefined, silentMs: 2_000 };
const knows = (...outdated: string[]): Report => ({ outdated });

/** The verdict of m2 on the members m1, m2, …, as one text. */
function verdictOn(
  reports: Report[],
  deployment: Deployment = "static",
  waiting: ManagedState["waiting"] = [],
) {
  const members = reports.map((report, at): JudgedMember => {
    const id = `m${at + 1}`;
    return { id, name: id, learner: false, ageMs: 0, silentMs: undefined, ...report };
  });
  const managed = deployment === "static" ? undefined : ({ waiting } as ManagedState);
  const { sentence, reasons } = judge({ self: "m2", members, alarms: [], deployment, managed });
  return [sentence, ...reasons].join("\n");
}

test("an outdated member is named, and the missing one is to be started before another is forced", () => {
  expect(
    verdictOn([down, {}, knows("m2")])
      .split("\n")
      .slice(0, 4),
  ).toEqual([
    "Writes fail. m2 is outdated: its data is an old copy, so its vote does not count. That leaves 1 of 3 voting members; quorum is 2.",
    "Start m1, or fix the network; writes then resume.",
    "If the current data of m2 still exists, for example on another machine, stop it first, and start it with that data.",
    "If the current data of m1 and m2 is permanently lost, restart m3 with --force-new-cluster. Writes that m3 has not received are lost. Do not force a recovery on m2.",
  ]);
});

test.each([
  ["managed", "restart all members with --force-new-cluster-on=m3."],
  ["systemd", "restart all members with KEELSON_FORCE_NEW_CLUSTER_ON=m3."],
  ["helm", "--force-new-cluster-on=m3 in the Helm value extraArgs."],
] as const)("the forced recovery is named in the terms of the deployment: %s", (deployment, advice) => {
  expect(verdictOn([down, knows("m2"), {}], deployment)).toContain(advice);
});

test("the member to force has the newest log, which need not be the longest", () => {
  const log = (lastTerm: number, lastIndex: number): Report => ({ lastTerm, lastIndex, ...knows("m2") });
  expect(verdictOn([down, log(2, 99), log(2, 50), log(3, 40), down])).toContain("restart m4 with");
});

test("an outdated member that is alone does not offer itself", () => {
  expect(verdictOn([down, knows("m2"), down], "managed")).toMatch(
    /Start m1 and m3,[^]*force a recovery on a member that is not outdated.*Do not force a recovery on m2/,
  );
});

test("a stopped outdated member is to be started only if all voters are needed", () => {
  expect(verdictOn([down, knows("m3"), down])).toContain("Start m1, or");
  expect(verdictOn([down, knows("m1", "m3"), down])).toContain("Start m1 and m3, or");
});

test("beside an empty member, only a forced recovery is left", () => {
  const electorate = { voters: ["m1", "m2", "m3"], outdated: ["m2"], unreachable: ["m1"], idle: ["m1"] };
  const wait = outdatedQuorum(electorate, [{ name: "m1", isEmpty: true }], "m2");
  expect(wait.message).not.toMatch(/Start m1|force another recovery/);
  const text = verdictOn([down, knows("m2"), {}], "managed", [wait]);
  expect(text).toMatch(/m1 is running without data[^]*--force-new-cluster-on=m3/);
  expect(text).not.toContain("Start m1");
});

test("a flag that has already taken effect is mentioned only for the member to force", () => {
  const spent = { ...knows("m2"), isForceSpent: true };
  expect(verdictOn([down, {}, spent])).toContain("has already taken effect on m3");
  expect(verdictOn([down, spent, {}])).not.toContain("has already taken effect");
});

test("no recovery is advised while the other members are a quorum", () => {
  expect(verdictOn([{}, knows("m2"), {}])).toBe(
    "There is no leader; an election is in progress.\nm2 is outdated: its data is an old copy, so its vote does not count.",
  );
});
