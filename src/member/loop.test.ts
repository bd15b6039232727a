import { expect, test } from "bun:test";
import type { Raft } from "../consensus/raft";
import type { Entry, Ready } from "../consensus/types";
import type { DurableLog } from "../storage/wal/types";
import { ConsensusLoop, type LoopHost } from "./loop";
import type { Peers } from "./ports";
import type { Clock } from "../base/ports";
import { systemClock } from "../base/system";

const nothing: Ready = {
  hardState: undefined,
  mustSync: false,
  entries: [],
  persist: undefined,
  sendNow: [],
  sendAfterPersist: [],
  committed: [],
  reads: [],
  abandonedReads: [],
  wanted: [],
  snapshotWanted: false,
  install: undefined,
  stateChanged: false,
};

test.each([
  ["take long to apply", 2, 1],
  ["are large", 0, 50_000],
])("entries that %s yield to other work every few entries", (_name, applyMs, bytes) => {
  const committed = Array.from({ length: 40 }, (_, i): Entry => {
    return { term: 1, index: i + 1, kind: "command", data: new Uint8Array(bytes) };
  });
  const readies: Ready[] = [{ ...nothing, committed }];
  const raft = {
    hasReady: () => readies.length > 0,
    ready: () => readies.shift()!,
    appliedTo: () => {},
  } as unknown as Raft;
  let nowMs = 0;
  const turns: (() => void)[] = [];
  const clock: Clock = {
    monotonicMs: () => nowMs,
    wallMs: () => 0,
    after: () => () => {},
    defer: (callback) => void turns.push(callback),
  };
  const applied: number[] = [];
  const host = {
    submitQueued() {},
    apply: () => {
      nowMs += applyMs;
      return "done";
    },
    applied: (index: number) => applied.push(index),
    fatal: (error: unknown) => expect(error).toBeUndefined(),
  } as unknown as LoopHost;
  const loop = new ConsensusLoop(raft, {} as DurableLog, clock, {} as Peers);
  loop.start(host);
  loop.wake();
  for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) turn();
  expect(applied).toEqual(Array.from({ length: 20 }, (_, i) => 2 * (i + 1)));
  expect(loop.backlog).toBe(0);
});

test("new entries start being written before committed ones are applied", async () => {
  const entry = (index: number): Entry => ({ term: 1, index, kind: "command", data: new Uint8Array(1) });
  const readies = [{ ...nothing, committed: [entry(1)], entries: [entry(2)], persist: {} }];
  const raft = { hasReady: () => readies.length > 0, ready: () => readies.shift(), appliedTo() {} };
  const events: string[] = [];
  const log = { append: () => new Promise(() => queueMicrotask(() => events.push("write"))) };
  const peers = { flush: () => events.push("send") };
  const host = { submitQueued() {}, apply: () => "done", applied: () => events.push("apply") };
  const loop = new ConsensusLoop(raft as never, log as never, systemClock, peers as never);
  loop.start(host as never);
  loop.wake();
  await new Promise(setImmediate);
  expect(events).toEqual(["send", "write", "apply", "send"]);
});

test("the acknowledgements of batches that shared a sync are sent together", async () => {
  const readies = [1, 2].map(() => ({
    ...nothing,
    persist: {},
    sendAfterPersist: [{ kind: "append-answer" }],
  }));
  const raft = { hasReady: () => readies.length > 0, ready: () => readies.shift(), persisted() {} };
  const events: string[] = [];
  const peers = { send: () => events.push("queue"), flush: () => events.push("send") };
  const loop = new ConsensusLoop(
    raft as never,
    { append: async () => {} } as never,
    systemClock,
    peers as never,
  );
  loop.start({ submitQueued() {} } as never);
  loop.wake();
  await new Promise(setImmediate);
  expect(events.join()).toContain("queue,queue,send");
});

test("followers are told of a commit before it is applied", async () => {
  const readies = [{ ...nothing, committed: [{ index: 1, data: new Uint8Array(1) }] }];
  const raft = { hasReady: () => readies.length > 0, ready: () => readies.shift(), appliedTo() {} };
  const events: string[] = [];
  const peers = { flush: () => events.push("send") };
  const loop = new ConsensusLoop(raft as never, {} as never, systemClock, peers as never);
  loop.start({ submitQueued() {}, apply: () => "done", applied: () => events.push("apply") } as never);
  loop.wake();
  await new Promise(setImmediate);
  expect(events.slice(0, 2)).toEqual(["send", "apply"]);
});
