/** `keelson scale` against a scripted endpoint, which behaves like a load balancer in front of changing members. */
import { expect, test } from "bun:test";
import type { ManagedJson } from "../../rest/operations/managed";
import { runCaptured } from "../framework/test-support";
import { scaleCommand } from "./scale";

const settled: ManagedJson = {
  clusterId: "c1",
  managed: true,
  stale: false,
  size: 3,
  voters: 3,
  paused: false,
  shrinking: false,
  waiting: [],
  members: [],
  steps: [],
};
const plan = {
  dryRun: false,
  size: 1,
  previousSize: 3,
  removes: ["m1", "m2"],
  adds: 0,
  paused: false,
  warnings: [],
};
const shrinking = { size: 1, shrinking: true };
const shrunk = { size: 1, voters: 1 };

/** Each read gets the next answer: a state or an HTTP status. The last one repeats. */
async function scale(words: string, answers: readonly (Partial<ManagedJson> | number)[]) {
  const counts = { reads: 0, writes: 0 };
  using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch({ method }) {
      if (method === "PUT") {
        counts.writes++;
        return Response.json(plan);
      }
      const answer = answers[counts.reads++] ?? answers.at(-1)!;
      if (typeof answer !== "number") return Response.json({ ...settled, ...answer });
      const reason = answer === 401 ? "no-credentials" : undefined;
      return Response.json({ detail: `Status ${answer}.`, reason }, { status: answer });
    },
  });
  const all = [...words.split(" "), "--endpoints", server.url.origin];
  return { ...(await runCaptured("keelson scale", scaleCommand, all)), ...counts };
}

test("the wait ends only on an up-to-date status from the same cluster", async () => {
  const answers = [
    503,
    {},
    shrinking,
    502,
    { ...shrunk, stale: true },
    { ...shrunk, clusterId: "c2" },
    shrunk,
  ];
  expect(await scale("1", answers)).toMatchObject({
    code: 0,
    out: "The cluster has 1 voting member. Removed and safe to stop: m1, m2.\n",
    reads: answers.length,
    writes: 1,
  });
});

test.each<[string, string, Partial<ManagedJson> | number]>([
  ["1", "keelson managed resume", { ...shrinking, paused: true }],
  ["1", "another request has changed the size to 5", { size: 5 }],
  ["1", "cannot read the state", 401],
  ["1 --timeout 2s", "timed out", { ...shrinking, waiting: [{ reason: "no-quorum", message: "Blocked." }] }],
])("scale %s exits with 3 and says: %s", async (words, text, answer) => {
  expect(await scale(words, [{}, answer])).toMatchObject({
    code: 3,
    out: "Scaling to 1 is not complete. Do not stop any member yet.\n",
    error: expect.stringContaining(text),
  });
});

test.each<[string, Partial<ManagedJson> | number]>([
  ["managed mode is not active", { managed: false, size: null }],
  ["Log in with --user or --token-file", 401],
])("a rejection is not retried: %s", async (text, answer) => {
  const error = expect.stringContaining(text);
  expect(await scale("1", [answer])).toEqual({ code: 1, out: "", error, reads: 1, writes: 0 });
});

test("with --current-replicas, a failure is ignored only if the replica count is unchanged", async () => {
  expect((await scale("3 --current-replicas 3", [401])).code).toBe(0);
  expect((await scale("1 --current-replicas 3", [401])).code).toBe(1);
  expect((await scale("5 --current-replicas 3", [401])).code).toBe(1);
});
