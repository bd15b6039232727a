import { describe, expect, test } from "bun:test";
import { ownCall, PlainCall } from "../api/plain-call";
import { Jobs } from "./jobs";
import { adviceFor, previewOf } from "./status/overview";

/** Work that ends when the test resolves or rejects it. */
function byHand() {
  const { promise, resolve, reject } = Promise.withResolvers<unknown>();
  return { promise, resolve, reject };
}
const settle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe("jobs", () => {
  test("report their progress and completion", async () => {
    let nowMs = 1_000;
    const jobs = new Jobs("p", () => nowMs++);
    const work = byHand();
    const { id } = jobs.start("copy", ownCall, (context) => {
      context.progress(3, 10);
      return work.promise;
    });
    expect(jobs.get(id)).toMatchObject({
      kind: "copy",
      state: "running",
      done: 3,
      total: 10,
      startedAtMs: 1_000,
    });
    work.resolve({ bytes: 10 });
    await settle();
    expect(jobs.get(id)).toMatchObject({ state: "done", result: { bytes: 10 }, endedAtMs: 1_001 });
    const failing = jobs.start("copy", ownCall, () => Promise.reject(new Error("no room")));
    await settle();
    expect(jobs.get(failing.id)).toMatchObject({ state: "failed", error: "no room" });
    expect(jobs.list().map((job) => job.id)).toEqual([failing.id, id]);
    expect(jobs.get("other")).toBeUndefined();
  });

  test("report cancellation, unless they completed anyway", async () => {
    const jobs = new Jobs("p", () => 0);
    const [obeys, finishes] = [byHand(), byHand()];
    const first = jobs.start("a", ownCall, async (context) => {
      await obeys.promise;
      if (context.canceled) throw new Error("given up");
    });
    const second = jobs.start("b", ownCall, () => finishes.promise);
    jobs.cancel(first.id);
    jobs.cancel(second.id);
    obeys.resolve(undefined);
    finishes.resolve("result");
    await settle();
    expect(jobs.get(first.id)?.state).toBe("canceled");
    expect(jobs.get(second.id)).toMatchObject({ state: "done", result: "result" });
    expect(jobs.cancel(second.id)?.state).toBe("done");
    expect(jobs.cancel("none")).toBeUndefined();
  });

  test("are limited: a fifth is rejected immediately, and old ones are evicted", async () => {
    const jobs = new Jobs("p", () => 0);
    const works = Array.from({ length: 4 }, byHand);
    const [first] = works.map(({ promise }) => jobs.start("x", ownCall, () => promise));
    expect(() => jobs.start("x", ownCall, () => Promise.resolve())).toThrow("4 jobs are already running");
    for (const { resolve } of works) resolve(undefined);
    await settle();
    for (let at = 0; at < 300; at++) {
      jobs.start("y", ownCall, () => Promise.resolve());
      await settle();
    }
    expect(jobs.list().length).toBeLessThanOrEqual(257);
    expect(jobs.get(first!.id)).toBeUndefined();
  });
});

describe("a membership change preview", () => {
  const members = [1n, 2n, 3n].map((ID) => ({ ID, isLearner: false }));
  const learner = { ID: 4n, isLearner: true };
  const all = new Set([1n, 2n, 3n, 4n]);

  test("shows the quorum before and after", () => {
    const added = previewOf({ kind: "add", learner: false }, members, all);
    expect(added.before).toMatchObject({ quorum: 2, spare: 1 });
    expect(added.after).toMatchObject({ quorum: 3, spare: 0, voters: expect.arrayContaining(["new"]) });
    expect(added.needed).toHaveLength(3);
    expect(previewOf({ kind: "add", learner: true }, members, all)).toMatchObject({
      after: { quorum: 2, spare: 1 },
      problems: [],
    });
    expect(previewOf({ kind: "promote", id: 4n }, [...members, learner], all).after).toMatchObject({
      quorum: 3,
      spare: 1,
    });
  });

  test("shows what would break", () => {
    const twoAnswer = new Set([1n, 2n]);
    expect(previewOf({ kind: "remove", id: 1n }, members, twoAnswer).problems.join()).toContain(
      "would lose quorum",
    );
    expect(previewOf({ kind: "remove", id: 3n }, members, twoAnswer).after).toMatchObject({
      quorum: 2,
      spare: 0,
    });
    expect(previewOf({ kind: "add", learner: false }, members, twoAnswer).after.spare).toBe(-1);
    expect(previewOf({ kind: "remove", id: 9n }, members, all).problems.join()).toContain("No member has");
    expect(previewOf({ kind: "promote", id: 1n }, members, all).problems.join()).toContain(
      "already a voting member",
    );
    expect(
      previewOf({ kind: "promote", id: 4n }, [...members, learner], new Set([1n, 2n, 3n])).problems.join(),
    ).toContain("is unreachable");
    expect(previewOf({ kind: "remove", id: 1n }, [members[0]!], all).problems.join()).toContain(
      "No voting members",
    );
  });

  test("suggests a fix if the leader would reject the change", () => {
    const named = [1n, 2n, 3n].map((ID) => ({ ID, name: `m${ID}`, isLearner: false }));
    const twoAnswer = new Set([1n, 2n]);
    expect(adviceFor("unhealthy", "add", named, twoAnswer)).toContain(
      "remove m3 (unreachable) before adding",
    );
    expect(adviceFor("unhealthy", "remove", named, twoAnswer)).toContain(
      "Restart or remove m3 (unreachable) first",
    );
    expect(adviceFor("unhealthy", "add", named, all)).toContain("Wait a few seconds");
    const unstarted = [...named, { ID: 4n, name: "", isLearner: false }];
    expect(adviceFor("memberNotEnoughStarted", "add", unstarted, all)).toContain(
      "Start or remove 0000000000000004 first",
    );
    expect(adviceFor("memberNotEnoughStarted", "remove", named.slice(0, 1), all)).toContain(
      "The last voting member",
    );
    const second = [...named, { ID: 4n, name: "l", isLearner: true }];
    expect(adviceFor("tooManyLearners", "add", second, all)).toContain("Promote or remove l first");
  });
});

test("a user who occupies all job slots does not lock out another user", () => {
  const jobs = new Jobs("p", () => 0);
  const start = (user: string) =>
    jobs.start("x", new PlainCall({ kind: "user", user }), () => new Promise(() => {}));
  for (let count = 0; count < 4; count++) start("alice");
  expect(start("bob").state).toBe("running");
  expect(() => start("bob")).toThrow('running jobs of user "bob" (limit 1, usage 1');
});
