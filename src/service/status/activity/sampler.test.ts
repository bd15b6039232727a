import { expect, test } from "bun:test";
import { slowTest } from "../../../../test/tools/slow-test";
import { nobody } from "../../../api/caller";
import { Trace } from "../../../base/trace";
import { groupOf, spanOfKeys } from "./key-span";
import { ownReport } from "./own-report";
import { Sampler } from "./sampler";
import { windowsMs } from "./windows";

const sizes = { requestBytes: 10, answerBytes: 20 };

function sampling(seed = 1) {
  let nowMs = 0;
  const random = (): number => (seed = (seed * 48_271) % 2_147_483_647) / 2_147_483_647;
  const sampler = new Sampler({
    member: "1",
    slowMs: 100,
    random,
    clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
  });
  const sources = {
    sampler,
    watchStreams: () => [],
    grpcConnections: () => [],
    connections: () => 0,
    takeStallMs: () => 0,
  };
  return {
    sampler,
    request(
      method: string,
      key: string,
      { remote = "10.0.0.1:4000", durationMs = 1, busyMs = 0.01 } = {},
    ): void {
      const trace = new Trace(nowMs);
      trace.touches({ key: Buffer.from(key) });
      trace.worked(undefined, busyMs, 1);
      sampler.count(sampler.counter(method), { caller: nobody, remote, trace }, sizes, durationMs, undefined);
    },
    pass(ms = 1_000): void {
      nowMs += ms;
      sampler.tick();
    },
    report: (windowMs = 60_000) => ownReport(sources, windowMs, "1", 1),
  };
}

test("a flood is sampled, method counts are exact, and the hot key and the costly client are found", () => {
  const { request, pass, report } = sampling();
  for (let second = 0; second < 10; second++) {
    for (let at = 0; at < 20_000; at++) {
      request("Range", at % 4 === 0 ? "hot/key" : `cold/${second}-${at}`, { durationMs: 100 + at / 100 });
      if (at === 7_777) request("Range", "large/value", { remote: "10.0.0.2:1", busyMs: 30 });
    }
    request("Put", "rare/key");
    pass();
  }
  const { total, methods, keys, clients, counts, slowRequests } = report();
  expect(total.samples).toBeLessThan(total.requests / 200);
  expect(methods.map(({ requests }) => requests)).toEqual([200_010, 10]);
  expect(keys[0]!.requests).toBeWithin(40_000, 60_000);
  expect(keys.filter(({ requests }) => requests > 1).map(({ of }) => of.key)).toContain("hot/key");
  expect(keys.filter(({ of, requests }) => of.key!.startsWith("cold/") && requests > 1)).toEqual([]);
  expect(clients[1]).toMatchObject({ of: { client: "10.0.0.2" }, requests: 10, busyMs: 300 });
  expect([counts.slowRequests, slowRequests.length]).toEqual([200_000, 30]);
  expect(slowRequests[0]!.durationMs).toBeGreaterThan(300 / 1.25);
});

test("the first request after a flood is not overcounted", () => {
  const { sampler, request, pass } = sampling();
  for (let at = 0; at < 10_000; at++) request("Put", "flood");
  pass();
  request("Put", "single");
  pass();
  const { keys } = sampler.sum(60_000).tally.tables;
  expect([...keys.values()].map(({ of, requests }) => [of.key, requests])).toEqual([
    ["flood", 10_000],
    ["single", 1],
  ]);
});

/** The listed keys after a load of puts. `keyOf` gets the number of the request. */
function listedKeys(seconds: number, perSecond: number, keyOf: (at: number) => string, seed: number) {
  const { request, pass, report } = sampling(seed);
  for (let at = 1; at <= seconds * perSecond; at++) {
    request("Put", keyOf(at));
    if (at % perSecond === 0) pass();
  }
  return report(300_000).keys;
}

test.each([
  [500, 1, 8_000],
  [500, 8, 1_000],
  [20, 2, 4_000],
  [500, 120, 200],
  [60, 120, 200],
])("a uniform load over %d keys (%d s at %d/s) has no key with a false count", (keys, seconds, perSecond) => {
  const each = (seconds * perSecond) / keys;
  for (let seed = 1; seed <= 5; seed++)
    for (const { requests } of listedKeys(seconds, perSecond, (at) => `k/${at % keys}`, seed))
      expect(requests).toBeWithin(each / 1.5, each * 1.5);
});

test.each([
  [2, 1, 8_000],
  [4, 8, 1_000],
  [20, 120, 200],
])("a key with every %dth request (%d s at %d/s) is the only hot key", (nth, seconds, perSecond) => {
  for (let seed = 1; seed <= 5; seed++) {
    const listed = listedKeys(seconds, perSecond, (at) => (at % nth === 0 ? "hot" : `k/${at % 499}`), seed);
    expect(listed.map(({ of }) => of.key)).toEqual(["hot"]);
  }
});

test("without sampling, each key is listed with its exact count", () => {
  const listed = listedKeys(2, 3, (at) => (at === 1 ? "once" : "often"), 1);
  expect(listed.map(({ requests }) => requests)).toEqual([5, 1]);
});

slowTest("each window counts every request once, memory is bounded, and old requests expire", () => {
  const { sampler, request, pass, report } = sampling();
  const stepMs = 5_000;
  for (let step = 0; step < (26 * 3_600_000) / stepMs + 131; step++) {
    request("Put", `${step}/a`, { remote: `${step}:1` });
    pass(stepMs);
  }
  for (const windowMs of Object.values(windowsMs)) {
    const { total, coveredMs } = report(windowMs);
    expect(coveredMs).toBeWithin(windowMs, 1.5 * windowMs);
    expect(total.requests).toBe(coveredMs / stepMs);
  }
  expect(sampler.periods.rows).toBeLessThan(10_000);
  pass(2 * windowsMs["24h"]);
  for (const windowMs of Object.values(windowsMs)) expect(report(windowMs).total.requests).toBe(0);
});

test.each([
  ["/registry/pods/a/b", "", "/registry/pods/a/b", false, "/registry/pods/"],
  ["/registry/pods/", "/registry/pods0", "/registry/pods/", true, "/registry/pods/"],
  ["/registry/pods/a/b\0", "/registry/pods0", "/registry/pods/", true, "/registry/pods/"],
  ["user:1", "user:5", "user:", true, "user:"],
  ["\0", "\0", "", true, ""],
  ["x".repeat(9_000), "", "x".repeat(200), true, ""],
])("the keys of a request are labelled by their common prefix (%#)", (from, to, key, isPrefix, group) => {
  expect(spanOfKeys({ key: Buffer.from(from), rangeEnd: Buffer.from(to) })).toEqual({ key, isPrefix });
  expect(groupOf(key)).toBe(group);
});
