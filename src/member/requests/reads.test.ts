import { expect, test } from "bun:test";
import type { Raft } from "../../consensus/raft";
import { refuse } from "../../base/errors";
import { type SendReadIndex, Reads } from "./reads";

const noQuestion: SendReadIndex = () => {
  throw new Error("nobody else is to be asked");
};

/** A fake Raft that records the requests for a read index. `leader` is 0 if there is none. */
function askable(answers: { ok: boolean; leader: bigint; term: number } = { ok: true, leader: 1n, term: 1 }) {
  const contexts: number[] = [];
  const raft = {
    readIndex(context: number) {
      if (answers.ok) contexts.push(context);
      return answers;
    },
    briefStatus: () => answers,
  } as unknown as Raft;
  return { raft, contexts };
}

/** Another member leads. Records what it was asked. */
function elsewhere() {
  const answers = { ok: false, leader: 7n, term: 3 };
  const questions: [bigint, number][] = [];
  const ask: SendReadIndex = (leader, context) => void questions.push([leader, context]);
  return { answers, questions, ask, ...askable(answers) };
}

function at(nowMs: number) {
  return { monotonicMs: () => nowMs };
}

function outcome(promise: Promise<void>): { value: string } {
  const seen = { value: "waiting" };
  promise.then(
    () => {
      seen.value = "read";
    },
    (error: Error) => {
      seen.value = error.message;
    },
  );
  return seen;
}

test("[R13] a read that arrives during a round waits for the next round", async () => {
  const reads = new Reads(0);
  const { raft, contexts } = askable();
  const first = outcome(reads.confirm(at(0)));
  reads.requestIndex(raft, 0, noQuestion);
  const second = outcome(reads.confirm(at(0)));
  reads.requestIndex(raft, 0, noQuestion);
  expect(contexts).toEqual([1]);
  reads.confirmed(1, 0);
  await Promise.resolve();
  expect([first.value, second.value]).toEqual(["read", "waiting"]);
  reads.requestIndex(raft, 0, noQuestion);
  expect(contexts).toEqual([1, 2]);
  reads.confirmed(2, 0);
  await Promise.resolve();
  expect(second.value).toBe("read");
});

test("a confirmed read waits until its index is applied", async () => {
  const reads = new Reads(4);
  const { raft } = askable();
  const read = outcome(reads.confirm(at(0)));
  reads.requestIndex(raft, 0, noQuestion);
  reads.confirmed(1, 6);
  reads.applied(5);
  await Promise.resolve();
  expect(read.value).toBe("waiting");
  reads.applied(6);
  await Promise.resolve();
  expect(read.value).toBe("read");
});

test("all reads of one turn share a round", async () => {
  const reads = new Reads(0);
  const { raft, contexts } = askable();
  const seen = Array.from({ length: 50 }, () => outcome(reads.confirm(at(0))));
  reads.requestIndex(raft, 0, noQuestion);
  reads.confirmed(1, 0);
  await Promise.resolve();
  expect(contexts).toHaveLength(1);
  expect(new Set(seen.map(({ value }) => value))).toEqual(new Set(["read"]));
});

test("a read fails when its deadline expires or the member stops", async () => {
  const reads = new Reads(0);
  const { raft } = askable({ ok: false, leader: 0n, term: 0 });
  const late = outcome(reads.confirm(at(10)));
  reads.requestIndex(raft, 10, noQuestion);
  expect(reads.waiting).toBeTrue();
  expect(reads.counts().readsWaiting).toBe(1);
  reads.sweep(5_000, 7_000);
  expect(late.value).toBe("waiting");
  reads.sweep(7_010, 7_000);
  const stopped = outcome(reads.confirm(at(8_000)));
  reads.stop();
  await Promise.resolve();
  expect(late.value).toBe(refuse("timeout").message);
  expect(stopped.value).toBe(refuse("stopped").message);
  expect(reads.counts()).toEqual({ readsFailed: 1, readsSlow: 1, readsWaiting: 0 });
});

test("a read is retried with a new request to the next leader after the leader is lost", async () => {
  const reads = new Reads(0);
  const here = askable();
  const read = outcome(reads.confirm(at(0)));
  reads.requestIndex(here.raft, 0, noQuestion);
  reads.abandoned(1);
  const { raft, questions, ask } = elsewhere();
  reads.requestIndex(raft, 1, ask);
  expect(questions).toEqual([[7n, 2]]);
  reads.confirmed(2, 0);
  await Promise.resolve();
  expect(read.value).toBe("read");
});

test("a lost ReadIndex request is retried after 500 ms, and a response to any attempt is accepted", async () => {
  const reads = new Reads(0);
  const { raft, questions, ask } = elsewhere();
  const read = outcome(reads.confirm(at(0)));
  for (let nowMs = 0; nowMs <= 1_000; nowMs += 100) reads.requestIndex(raft, nowMs, ask);
  expect(questions).toEqual([
    [7n, 1],
    [7n, 2],
    [7n, 3],
  ]);
  expect(reads.counts().readsSlow).toBe(2);
  reads.confirmed(2, 0);
  await Promise.resolve();
  expect(read.value).toBe("read");
});

test("a read is retried immediately on a new leader, and after a delay on the one that rejected it", () => {
  const reads = new Reads(0);
  const { raft, questions, ask, answers } = elsewhere();
  outcome(reads.confirm(at(0)));
  reads.requestIndex(raft, 0, ask);
  reads.refused(1, 10);
  reads.requestIndex(raft, 20, ask);
  expect(questions).toHaveLength(1);
  reads.requestIndex(raft, 110, ask);
  expect(questions).toEqual([
    [7n, 1],
    [7n, 2],
  ]);
  answers.leader = 8n;
  answers.term = 4;
  reads.requestIndex(raft, 111, ask);
  expect(questions.at(-1)).toEqual([8n, 3]);
});

test("[R13] a read that arrives after the first request is not confirmed by responses to its retries", async () => {
  const reads = new Reads(0);
  const { raft, ask } = elsewhere();
  const first = outcome(reads.confirm(at(0)));
  reads.requestIndex(raft, 0, ask);
  const second = outcome(reads.confirm(at(1)));
  reads.requestIndex(raft, 600, ask);
  reads.confirmed(2, 0);
  reads.confirmed(1, 0);
  await Promise.resolve();
  expect([first.value, second.value]).toEqual(["read", "waiting"]);
});

test("rounds that were confirmed out of order are each served at their index", async () => {
  const reads = new Reads(0);
  const { raft, ask } = elsewhere();
  const first = outcome(reads.confirm(at(0)));
  reads.requestIndex(raft, 0, ask);
  reads.confirmed(1, 9);
  const second = outcome(reads.confirm(at(1)));
  reads.requestIndex(raft, 1, ask);
  reads.confirmed(2, 5);
  reads.applied(5);
  await Promise.resolve();
  expect([first.value, second.value]).toEqual(["waiting", "read"]);
  reads.applied(9);
  await Promise.resolve();
  expect(first.value).toBe("read");
});

test("[#20418] the confirmation of an abandoned round releases no reads", async () => {
  const reads = new Reads(0);
  const { raft } = askable();
  outcome(reads.confirm(at(0)));
  reads.requestIndex(raft, 0, noQuestion);
  reads.abandoned(1);
  const next = outcome(reads.confirm(at(0)));
  reads.requestIndex(raft, 0, noQuestion);
  reads.confirmed(1, 0);
  await Promise.resolve();
  expect(next.value).toBe("waiting");
});
