import { expect, test } from "bun:test";
import { lostQuorum } from "../../member/managed/lost-quorum";
import { type ManagedState, managedSummaryOf } from "../managed/state";
import type { Deployment } from "../deployment/advice";
import { judge } from "./verdict";
import type { JudgedMember } from "./verdict-types";

const names = ["m-0", "m-1", "m-2"];
const places = (...states: ManagedState["members"][number]["state"][]) =>
  states.map((state, at) => ({ name: names[at]!, state, clientUrls: [] }));

/** The verdict on the first `voters` members, as one text. */
function verdictOf(
  change: Partial<ManagedState>,
  down: readonly string[] = [],
  more: Partial<JudgedMember> = {},
  deployment: Deployment = "managed",
) {
  const managed: ManagedState = {
    size: 3,
    voters: 3,
    isPaused: false,
    isShrinking: false,
    members: places("voter", "voter", "voter"),
    waiting: [],
    steps: [],
    expected: [],
    excluded: [],
    ...change,
  };
  const members = names.slice(0, managed.voters).map((name): JudgedMember => {
    const answer = down.includes(name)
      ? { ageMs: undefined, silentMs: 9_000 }
      : { ageMs: 0, silentMs: undefined };
    return { id: name, name, learner: false, leader: "m-0", ...answer, ...(name === "m-2" && more) };
  });
  const { kind, sentence, reasons } = judge({ self: "m-0", members, alarms: [], managed, deployment });
  return [`${kind}: ${sentence}`, ...reasons].join("\n");
}

test("a cluster at its intended size is healthy, also while a removed member waits", () => {
  expect(verdictOf({})).toBe("healthy: Can lose 1 of 3 voting members.");
  const waiting = [{ reason: "removed", member: "m-3", message: "scaling to 3 removes m-3" }];
  expect(verdictOf({ waiting })).toBe("healthy: Can lose 1 of 3 voting members.\nScaling to 3 removes m-3.");
});

test("fewer voters than intended degrade a cluster that could still lose one", () => {
  const waiting = [{ reason: "missing-members", message: "start the missing members" }];
  expect(verdictOf({ size: 5, waiting })).toBe(
    "degraded: The cluster has 3 of 5 intended voting members.\nStart the missing members.\nCan lose 1 of 3 voting members.",
  );
  const repairing = verdictOf({ voters: 2, members: places("voter", "voter", "repairing") });
  expect(repairing).toStartWith(
    "degraded: The cluster has 2 of 3 intended voting members; m-2 is being repaired.",
  );
  expect(repairing).not.toContain("third member");
});

test("an addition or replacement by name does not degrade the cluster, but another missing member does", () => {
  const waiting = [{ reason: "missing-members", message: "waiting for m-3 to start" }];
  const joining = [
    ...places("voter", "voter", "voter"),
    { name: "m-3", state: "joining", clientUrls: [] } as const,
  ];
  for (const expected of [[{ name: "m-3" }], [{ name: "m-3", replaces: "m-1" }]]) {
    expect(verdictOf({ size: 4, expected, waiting })).toBe(
      "healthy: Can lose 1 of 3 voting members.\nWaiting for m-3 to start.",
    );
    expect(verdictOf({ size: 4, expected, members: joining })).toStartWith("healthy");
    expect(verdictOf({ size: 5, expected })).toStartWith("degraded");
    const members = places("voter", "voter", "repairing");
    expect(verdictOf({ size: 4, voters: 2, expected, members })).toStartWith("degraded");
  }
  expect(verdictOf({ size: 4, expected: [{ name: "m-2" }] })).toStartWith("degraded");
});

test("a pause is a risk, and does not hide a failure", () => {
  expect(verdictOf({ isPaused: true })).toMatch(
    /^at-risk: Managed mode is paused.*\nRun keelson managed resume/,
  );
  expect(verdictOf({ isPaused: true }, ["m-1"])).toMatch(/^degraded: m-1 is unreachable[^]*is paused/);
});

test("a member whose repair waits is not reported as stopped", () => {
  const waiting = [
    { reason: "back-off", member: "m-2", message: "m-2 was repaired recently; check its disk" },
  ];
  expect(verdictOf({ waiting }, ["m-2"])).toBe(
    "degraded: m-2 is unreachable; one more failure will stop writes.\nm-2 was repaired recently; check its disk.",
  );
});

test("lowered replicas are suspected only if the last members are down", () => {
  expect(verdictOf({}, ["m-2"], {}, "kubernetes")).toContain(
    "no data is lost: increase it again, or run keelson scale 2 to remove m-2",
  );
  expect(verdictOf({}, ["m-1"], {}, "kubernetes")).not.toContain("replica");
});

test("without a quorum, the advice covers lowered replicas and a lost majority", () => {
  const text = verdictOf({ isPaused: true }, ["m-1", "m-2"], {}, "kubernetes");
  expect(text).toMatch(
    /^no-quorum: [^]*Set the count back to 3[^]*never repaired automatically.*--restore-from/,
  );
  expect(text).not.toMatch(/--force-new-cluster(?!-on)|paused/);
});

test.each<[Deployment, RegExp, RegExp]>([
  [
    "managed",
    /Start m-1 and m-2[^]*--force-new-cluster-on=NAME[^]*--restore-from/,
    /Helm|replica|pod|volume/i,
  ],
  ["systemd", /keelson service on m-1[^]*KEELSON_FORCE_NEW_CLUSTER_ON=.*KEELSON_RESTORE_FROM/, /--|Helm/],
  ["kubernetes", /replica count[^]*PersistentVolumeClaims.*--restore-from/, /Helm/],
  ["helm", /Helm value replicas to 2[^]*extraArgs.*Helm value restoreFrom/, /keelson scale|--restore-from/],
  ["demo", /Type "start" in the terminal/, /--|Helm|replica/],
])("the advice for members that are down fits the deployment %s", (deployment, wanted, unwanted) => {
  const text = [["m-2"], ["m-1", "m-2"]].map((down) => verdictOf({}, down, {}, deployment)).join("\n");
  expect(text).toMatch(wanted);
  expect(text).not.toMatch(unwanted);
});

test("a damaged member need not be removed by hand", () => {
  expect(verdictOf({}, [], { isDamaged: true })).toContain("repaired automatically");
});

test("a conversion is only mentioned, unless the sizes disagree", () => {
  const converting = (reason: string) =>
    verdictOf({ size: undefined, members: [], waiting: [{ reason, message: "why" }] });
  expect(converting("not-managed")).toBe("healthy: Can lose 1 of 3 voting members.\nWhy.");
  expect(converting("size-mismatch")).toStartWith("at-risk: Managed mode cannot start");
});

const idle = (...peers: string[]) => peers.map((name) => ({ name, isEmpty: true }));

test("without a quorum, members that are running are not among those to start", () => {
  const textWith = (peers: ReturnType<typeof idle>) =>
    verdictOf({ waiting: [lostQuorum(3, peers)] }, ["m-1", "m-2"]);
  expect(textWith(idle("m-1"))).toMatch(/\nStart m-2, .*\nm-1 is running without data/);
  expect(textWith(idle("m-1", "m-2"))).toMatch(
    /m-1 and m-2 are running without data[^]*--force-new-cluster-on=NAME/,
  );
  expect(textWith(idle("m-1", "m-2"))).not.toMatch(/\bstart\b/i);
  expect(textWith([{ name: "m-1", isEmpty: false }])).toContain("m-1 is running, but cannot vote");
});

test("a forced recovery is not advised while its flag is still set", () => {
  const wait = { ...lostQuorum(3, [], "m-0"), message: "any text" };
  const text = verdictOf({ waiting: [wait] }, ["m-1", "m-2"]);
  expect(text).toContain("start m-0 once without the flag");
  expect(text).not.toContain("=NAME");
});

test("the JSON of a wait has only its documented fields", () => {
  const state = {
    expected: [],
    members: [],
    waiting: [lostQuorum(3, idle("m-1"))],
  } as unknown as ManagedState;
  expect(Object.keys(managedSummaryOf(state).waiting[0]!)).toEqual(["reason", "message"]);
});

test("a member with the data of another cluster is not advised to force a new one", () => {
  const waiting = [{ reason: "other-cluster", message: "--peers resolves to cluster 2" }];
  const text = verdictOf({ waiting }, ["m-1", "m-2"]);
  expect(text).toContain("--peers resolves to cluster 2");
  expect(text).not.toContain("--force-new-cluster");
});
