import { expect, test } from "bun:test";
import { type Condition, critical, failed, overdue } from "../../base/domain/condition";
import type { StallCause } from "../../member/stall-detector";
import { authDifferences } from "./conditions/measured";
import type { JudgedMember } from "./verdict-types";
import { judge } from "./verdict";

const member = (id: string, more: Partial<JudgedMember> = {}): JudgedMember => ({
  id,
  name: `n${id}`,
  learner: false,
  ageMs: 500,
  silentMs: undefined,
  leader: "1",
  ...more,
});
const three = [member("1"), member("2"), member("3")];
const gone: Partial<JudgedMember> = { ageMs: undefined, silentMs: 2_000, leader: undefined };
const of = (members: readonly JudgedMember[], alarms: { type: string; member: string }[] = []) => {
  const { kind, sentence } = judge({ self: "1", members, alarms });
  return `${kind}: ${sentence}`;
};

test("reports how many member failures can be tolerated", () => {
  expect(of(three)).toBe("healthy: Can lose 1 of 3 voting members.");
  expect(of([...three, member("4"), member("5")])).toBe("healthy: Can lose 2 of 5 voting members.");
  expect(of([...three, member("4", { learner: true })])).toBe("healthy: Can lose 1 of 3 voting members.");
  expect(of([member("1")])).toBe("at-risk: The cluster has a single voting member and no redundancy.");
  expect(of([member("1"), member("2")])).toBe(
    "at-risk: The cluster cannot tolerate a failure: both voting members are required for quorum.",
  );
});

/** `cuts` has pairs such as "23": member 2 has no connection to member 3. */
function linked(ids: string, cuts: string, more: Record<string, Partial<JudgedMember>> = {}) {
  return ids.split("").map((id) => {
    const reached = ids.split("").filter((to) => to !== id && !cuts.includes(id + to));
    const roundTripsMs = Object.fromEntries(reached.map((to) => [to, 1]));
    return member(id, { uptimeMs: 60_000, roundTripsMs, ...more[id] });
  });
}

test("the tolerance counts only failures after which the others can elect a leader", () => {
  expect(of(linked("123", ""))).toBe("healthy: Can lose 1 of 3 voting members.");
  for (const cuts of ["23", "32", "23 32"])
    expect(of(linked("123", cuts))).toBe(
      "at-risk: The connection between n2 and n3 is down, which can prevent an election.",
    );
  expect(of(linked("12345", "23"))).toBe("healthy: Can lose 2 of 5 voting members.");
  expect(of(linked("12345", "23 45"))).toBe("healthy: Can lose 1 of 5 voting members.");
  expect(of(linked("12345", "23 24 25 34 35 45"))).toStartWith("at-risk");
  expect(of(linked("12345", "23 24 34", { 5: gone }))).toEndWith("one more failure will stop writes.");
});

test("missing connections of a learner, or of a member that has just started, do not lower the tolerance", () => {
  expect(of(linked("123", "23 32", { 3: { uptimeMs: 2_000 } }))).toStartWith("healthy: Can lose 1");
  expect(of(linked("1234", "24 34", { 4: { learner: true } }))).toStartWith("healthy: Can lose 1");
});

test("a single local member is labelled neutrally, unless something else is wrong", () => {
  const alone = (more: Partial<JudgedMember>, cluster = {}) =>
    judge({ self: "1", members: [member("1", { isLocal: true, ...more })], alarms: [], ...cluster });
  expect(alone({})).toMatchObject({
    kind: "at-risk",
    word: "At risk",
    label: "Single member",
    singleMember: true,
  });
  const troubled = [
    alone({ isLocal: false }),
    alone({}, { conditions: [{ name: "scrub", state: "not-checked", overdue: true, text: "" }] }),
    alone(
      {},
      { conditions: [{ name: "backup", state: "failed", text: "The scheduled backup is overdue." }] },
    ),
    alone({}, { alarms: [{ type: "nospace", member: "1" }] }),
  ];
  expect(troubled.map(({ label }) => label)).toEqual(["At risk", "At risk", "At risk", "Read-only"]);
  expect(troubled.filter(({ singleMember }) => singleMember)).toEqual([]);
});

test("members that differ in certificate authentication put the cluster at risk", () => {
  const members = [
    member("1", { acceptsCertificates: true }),
    member("2", { acceptsCertificates: false }),
    member("3"),
  ];
  expect(judge({ self: "1", members, alarms: [], conditions: [authDifferences(members)] })).toMatchObject({
    kind: "at-risk",
    sentence: expect.stringContaining("fails on n2: set --client-cert-auth"),
  });
  expect(of(members)).toStartWith("healthy");
});

test("a member that has not verified its database since startup is reported, and stays healthy", () => {
  const members = [
    member("1", { scrub: { verifiedAtMs: 5, progress: 0.5 } }),
    member("2", { scrub: { progress: 0.379 } }),
    member("3"),
  ];
  expect(judge({ self: "1", members, alarms: [] })).toMatchObject({
    kind: "healthy",
    reasons: ["n2 is still verifying its database after a restart (37 %)."],
  });
});

test("unreachable members reduce fault tolerance, then break the quorum", () => {
  expect(of([member("1"), member("2"), member("3", gone)])).toBe(
    "degraded: n3 is unreachable; one more failure will stop writes.",
  );
  expect(of([...three, member("4"), member("5", gone)])).toBe(
    "degraded: n5 is unreachable; the cluster can lose 1 more member.",
  );
  expect(of([...three, member("4", { ...gone, learner: true })])).toBe(
    "degraded: n4 is unreachable; the cluster can lose 1 more member.",
  );
  expect(of([...three, member("4", gone), member("5", gone)].slice(0, 5))).toBe(
    "degraded: n4 and n5 are unreachable; one more failure will stop writes.",
  );
  expect(of([member("1"), member("2", gone), member("3", gone)])).toBe(
    "no-quorum: Writes fail. Only 1 of 3 voting members can be reached; quorum is 2.",
  );
});

test("a learner that was added and never started does not reduce fault tolerance", () => {
  const awaited = member("4", { ...gone, learner: true, name: "" });
  expect(judge({ self: "1", members: [...three, awaited], alarms: [] })).toMatchObject({
    kind: "healthy",
    sentence: "Can lose 1 of 3 voting members.",
    reasons: ["A learner was added but has not started yet."],
  });
  expect(of([member("1"), member("2"), member("3", gone), awaited])).toBe(
    "degraded: n3 is unreachable; one more failure will stop writes.",
  );
  // A new voter counts at once, unlike a new learner.
  expect(of([...three, member("4", { ...gone, name: "" })])).toStartWith("degraded: 4 is unreachable");
});

test("reports older than three seconds are ignored", () => {
  const old: Partial<JudgedMember> = { ageMs: 3_001, silentMs: 1 };
  expect(of([member("1"), member("2", old), member("3", old)])).toStartWith("no-quorum");
  expect(of([member("1"), member("2", { ageMs: 3_000 }), member("3", old)])).toStartWith("degraded");
  expect(of([member("1", { ageMs: 3_001 }), member("2"), member("3")])).toStartWith("unknown");
});

test("members that were only just polled are not reported as unreachable", () => {
  const asked: Partial<JudgedMember> = { ageMs: 3_600_000 };
  expect(of([member("1"), member("2", asked), member("3", { ageMs: undefined })])).toBe(
    "unknown: Waiting for n2 and n3 to respond.",
  );
  expect(of([member("1"), member("2", asked), member("3")], [{ type: "corrupt", member: "1" }])).toStartWith(
    "corrupt",
  );
});

test("the last of three members reports no quorum and what to do; a removed member is isolated", () => {
  const alone = [member("1", { leader: undefined }), member("2", gone), member("3", gone)];
  const { kind, word, sentence, reasons } = judge({ self: "1", members: alone, alarms: [] });
  expect([kind, word, sentence]).toEqual([
    "no-quorum",
    "No quorum",
    "Writes fail. Only 1 of 3 voting members can be reached; quorum is 2.",
  ]);
  expect(reasons.join(" ")).toMatch(/Start n2 and n3.*permanently lost.*--force-new-cluster.*stale/);
  expect(of([member("2"), member("3")])).toStartWith(
    "isolated: This member is not in the cluster's member list",
  );
});

test("reachable members without a leader are reported as electing", () => {
  expect(of(three.map((one) => ({ ...one, leader: undefined })))).toBe(
    "no-quorum: There is no leader; an election is in progress.",
  );
  expect(of([member("1", { leader: undefined }), member("2"), member("3")])).toBe(
    "at-risk: This member cannot reach a leader.",
  );
});

test("the next step for a learner replaces the advice to add members", () => {
  const reasons = (name: string) =>
    judge({
      self: "1",
      members: [member("1"), member("2", { learner: true, name, expectedName: "n2" })],
      alarms: [],
    }).reasons;
  expect(reasons("n2")).toEqual(["Promote the learner n2 when it is in sync."]);
  expect(reasons("")[0]).toBe("Start the learner n2.");
});

test("CORRUPT and NOSPACE alarms determine the verdict of a reachable cluster", () => {
  expect(of(three, [{ type: "corrupt", member: "3" }])).toStartWith("corrupt: The data on n3 differs");
  expect(of(three, [{ type: "nospace", member: "2" }])).toStartWith("read-only: The database is full");
});

test("imminent failures are reported in advance", () => {
  expect(of([member("1"), member("2", { lagMs: 5_000 }), member("3")])).toBe(
    "degraded: n2 is lagging by 5 s.",
  );
});

test("NOSPACE is blamed on the quota, the disk or the alarm itself", () => {
  const causeWith = (more: Partial<JudgedMember>, alarmed = "1") =>
    judge({
      self: "1",
      members: [member("1", { isDiskFull: false, databaseBytes: 1, quotaBytes: 100, ...more })],
      alarms: [{ type: "nospace", member: alarmed }],
    }).cause;
  expect(causeWith({ databaseBytes: 100 })).toBe("quota");
  expect(causeWith({ isDiskFull: true })).toBe("disk-full");
  expect(causeWith({})).toBe("alarm");
  expect(causeWith({ databaseBytes: 100 }, "9")).toBe("alarm");
});

test("a CORRUPT alarm of a removed member does not suggest replacing a member", () => {
  expect(of(three, [{ type: "corrupt", member: "9" }])).toContain("not in the cluster");
  expect(of(three, [{ type: "corrupt", member: "0" }])).toStartWith(
    "corrupt: The data on one member differs",
  );
});

test("a stalled member degrades the cluster; writes stop if all are stalled or nothing commits", () => {
  const stalled = (id: string, cause: StallCause) => member(id, { stall: { cause, seconds: 6 } });
  expect(of([member("1"), stalled("2", "disk-full"), member("3")])).toBe(
    "degraded: n2 has been waiting for disk space for 6 s.",
  );
  expect(of([stalled("1", "apply")])).toBe("read-only: n1 has not applied any committed entries for 6 s.");
  expect(of([stalled("1", "commit"), member("2"), member("3")])).toStartWith(
    "read-only: n1 is the leader but",
  );
  expect(of([stalled("1", "commit"), stalled("2", "log-sync"), member("3", gone)])).toStartWith(
    "read-only: n2 has been waiting for an fsync",
  );
  const members = three.map(({ id }) => stalled(id, "restore"));
  expect(judge({ self: "1", members, alarms: [] })).toMatchObject({
    kind: "read-only",
    word: "Restore in progress",
  });
});

test("a learner reports that it does not serve writes", () => {
  const members = [...three, member("4", { learner: true })];
  expect(judge({ self: "4", members, alarms: [] }).reasons).toEqual([
    "n4 is a learner and serves only serializable reads.",
  ]);
});

test("a fenced member does not count toward the quorum, and nobody is told to start it", () => {
  const fenced = { isFenced: true, leader: undefined };
  expect(
    judge({ self: "1", members: [member("1", fenced), member("2"), member("3")], alarms: [] }),
  ).toMatchObject({
    kind: "degraded",
    sentence: "n1 is fenced because its data differs; one more failure will stop writes.",
    reasons: [],
  });
  const { kind, reasons } = judge({
    self: "1",
    members: [member("1"), member("2", fenced), member("3", gone)],
    alarms: [],
  });
  expect([kind, reasons.join(" ")]).toEqual(["no-quorum", expect.stringMatching(/n2 is fenced.* Start n3,/)]);
});

test("if the peers run in another cluster, the verdict says so instead of advising to start members", () => {
  const conditions = [
    { name: "peers", member: "1", memberName: "n1", state: "failed", text: "Foreign.", remedy: "Choose." },
  ] as const;
  for (const members of [[member("1")], [member("1"), member("2", gone), member("3", gone)]]) {
    const { sentence, reasons } = judge({ self: "1", members, alarms: [], conditions });
    expect([sentence, ...reasons].join(" ")).toContain("n1: Foreign. Choose.");
    expect(reasons.join(" ")).not.toMatch(/Start|Add two|force-new/);
  }
});

test("deleted files are named instead of the stall that they cause", () => {
  const members = [
    member("1"),
    member("2", { hasLostData: true, stall: { cause: "log-sync", seconds: 6 } }),
    member("3"),
  ];
  const conditions = [
    { name: "restart-files", member: "2", memberName: "n2", state: "failed", text: "Deleted." },
  ] as const;
  expect(judge({ self: "1", members, alarms: [], conditions })).toMatchObject({
    kind: "degraded",
    sentence: "n2: Deleted.",
    reasons: [],
  });
  members[1] = { ...members[1]!, hasLostData: false };
  expect(judge({ self: "1", members, alarms: [], conditions }).sentence).toContain("fsync");
});

test("without a quorum, an overdue comparison is not a reason, but other overdue checks are", () => {
  const conditions = ["history", "restart-files"].map(
    (name) =>
      ({ name, member: "1", memberName: "n1", state: "not-checked", overdue: true, text: name }) as const,
  );
  const reasonsWith = (other: Partial<JudgedMember>) =>
    judge({
      self: "1",
      members: [member("1"), member("2", other), member("3", gone)],
      alarms: [],
      conditions,
    }).reasons.filter((reason) => reason.startsWith("n1: "));
  expect(reasonsWith(gone)).toEqual(["n1: restart-files"]);
  expect(reasonsWith({})).toEqual(["n1: history", "n1: restart-files"]);
});

test("a member that still has --force-new-cluster is not told to restart with it", () => {
  const members = [member("1", { leader: undefined, isForceSpent: true }), member("2", gone)];
  const text = judge({ self: "1", members, alarms: [] }).reasons.join(" ");
  expect(text).toContain("start n1 once without the flag");
  expect(text).not.toContain("permanently lost");
});

test("the headline is a critical failure, and otherwise a cause rather than the backups that it delays", () => {
  const late = failed("backup", "The scheduled backup is overdue.");
  const headlineOf = (...conditions: Condition[]) =>
    judge({ self: "1", members: three, alarms: [], conditions }).sentence;
  expect(headlineOf(late, failed("space", "Nearly full."), critical("standby", "Stopped."))).toBe("Stopped.");
  expect(headlineOf(late, failed("standby", "Behind."))).toBe("Behind.");
  expect(headlineOf(late, failed("encryption", "No KMS."))).toBe("No KMS.");
  expect(headlineOf(overdue("standby", "Not compared."), late)).toBe(late.text);
});
