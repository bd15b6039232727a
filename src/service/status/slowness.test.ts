import { expect, test } from "bun:test";
import type { Visibility } from "./activity/visibility";
import { emptyRow } from "./activity/tally";
import type { Pace } from "./slowness";
import { judge } from "./verdict";

const calm: Pace = {
  requestP99Ms: 3,
  fsyncP99Ms: 1,
  stallMs: 0,
  roundTripMs: 0.2,
  cpuPercent: 10,
  requestsPerSecond: 90_000,
};
const lister = {
  method: "Range",
  client: "10.0.0.7",
  user: "ann",
  agent: "kubectl/1.3",
  key: "/registry/pods/",
  isPrefix: true,
};
const heaviest = {
  load: { ...emptyRow(lister), requests: 400, found: 400 * 30_000, busyMs: 6_000 },
  coveredMs: 10_000,
};

function verdictOf(paces: readonly (Partial<Pace> | "silent")[], sight?: Visibility, backupOverdue = false) {
  const members = paces.map((pace, at) => ({
    id: String(at + 1),
    name: `n${at + 1}`,
    learner: false,
    leader: "1",
    ...(pace === "silent"
      ? { ageMs: undefined, silentMs: 5_000 }
      : { ageMs: 0, silentMs: undefined, pace: { ...calm, ...pace } }),
  }));
  const backup = { name: "backup", state: "failed", text: "The scheduled backup is overdue." } as const;
  return judge({ self: "1", members, alarms: [], conditions: backupOverdue ? [backup] : [] }, sight);
}

test.each<[Partial<Pace>, string]>([
  [{ cpuPercent: 100, roundTripMs: 60 }, "Healthy: Can lose 1 of 3 voting members."],
  [
    { requestP99Ms: 373, fsyncP99Ms: 200, heaviest },
    "Slow: One client (ann at 10.0.0.7, kubectl/1.3) lists 30,000 keys under /registry/pods/ 40 times per second.",
  ],
  [{ requestP99Ms: 130, fsyncP99Ms: 70 }, "Slow: The fsync latency on n2 is 70 ms (p99)."],
  [{ stallMs: 1_200, fsyncP99Ms: 1_200 }, "Slow: n2 stalls repeatedly, for 1.2 s at a time."],
  [{ requestP99Ms: 150, cpuPercent: 99 }, "Slow: n2 is CPU-bound at 90,000 requests per second."],
  [
    { requestP99Ms: 170, roundTripMs: 80 },
    "Slow: The round-trip time from n2 to the nearest member is 80 ms.",
  ],
  [{ requestP99Ms: 373 }, "Slow: The request latency on n2 is 373 ms (p99)."],
])("the verdict names the cause (%#)", (pace, text) => {
  const { word, sentence } = verdictOf([{}, pace, {}]);
  expect(`${word}: ${sentence}`).toBe(text);
});

test("the verdict suggests a quota target for the client", () => {
  expect(verdictOf([{ requestP99Ms: 373, heaviest }]).slowness?.suspect).toEqual({
    user: "ann",
    prefix: "/registry/pods/",
    requestsPerSecond: 40,
  });
});

test("the client and its keys are hidden from users without permission", () => {
  const verdict = verdictOf([{ requestP99Ms: 373, cpuPercent: 100, heaviest }, {}, {}], {
    seesAll: false,
    sees: () => false,
  });
  expect(verdict.sentence).toBe("One client lists 30,000 keys 40 times per second.");
  expect(JSON.stringify(verdict)).not.toMatch(/registry|10\.0|ann/);
});

test("slowness ranks below a lost member and a risk, and is not hidden by them", () => {
  const overdue = "The scheduled backup is overdue.";
  expect(verdictOf([{ requestP99Ms: 200 }, {}, "silent"])).toMatchObject({
    kind: "degraded",
    reasons: ["The request latency on n1 is 200 ms (p99)."],
  });
  expect(verdictOf([{}, {}, {}], undefined, true)).toMatchObject({
    kind: "at-risk",
    sentence: overdue,
    reasons: [],
  });
  expect(verdictOf([{ requestP99Ms: 200 }, {}, {}], undefined, true)).toMatchObject({
    kind: "at-risk",
    sentence: overdue,
    reasons: ["The request latency on n1 is 200 ms (p99)."],
    slowness: { sentence: "The request latency on n1 is 200 ms (p99)." },
  });
});

test("the verdict names only the first of several slow disks", () => {
  const { sentence, reasons } = verdictOf([{ fsyncP99Ms: 300 }, { fsyncP99Ms: 200 }, { fsyncP99Ms: 150 }]);
  expect([sentence, ...reasons].filter((text) => text.includes("fsync latency"))).toEqual([
    "The fsync latency on n1 is 300 ms (p99).",
  ]);
});

test("a single local member, which is displayed without a warning, does not hide slowness", () => {
  const own = {
    id: "1",
    name: "n1",
    learner: false,
    leader: "1",
    ageMs: 0,
    silentMs: undefined,
    isLocal: true,
  };
  const labelAt = (requestP99Ms: number) =>
    judge({ self: "1", members: [{ ...own, pace: { ...calm, requestP99Ms } }], alarms: [] }).label;
  expect([labelAt(3), labelAt(200)]).toEqual(["Single member", "Slow"]);
});
