import { expect, test } from "bun:test";
import { refusals } from "../base/errors";
import { WatchCreateRequest_FilterType as Filter } from "../proto/gen/etcd/rpc_pb";
import { type CreateDecision, decideCreate, type WatcherSettings } from "./create-decision";
import type { Interest } from "./interest";
import { endOfKeys } from "./interval-index";
import { type CreateOptions, createRequest } from "./test-support/fakes";

const negative: CreateDecision = { kind: "refused", reason: refusals.compacted.text };
const empty: CreateDecision = { kind: "refused", reason: "mvcc: watcher range is empty" };
const duplicate: CreateDecision = {
  kind: "refused",
  reason: "mvcc: duplicate watch ID provided on the WatchStream",
};

function accepted(interest: Partial<Interest> = {}, settings: Partial<WatcherSettings> = {}): CreateDecision {
  return {
    kind: "accepted",
    settings: {
      interest: { start: "k", end: undefined, noPut: false, noDelete: false, previous: false, ...interest },
      startRevision: 0,
      fragment: false,
      progressNotify: false,
      ...settings,
    },
  };
}

test.each<[string, CreateOptions & { key?: string; isIdInUse?: boolean }, CreateDecision]>([
  ["a start of 0 is never compacted", {}, accepted()],
  ["a negative start is refused", { start: -1 }, negative],
  ["an end at the key is refused", { end: "k" }, empty],
  ["an end below the key is refused", { end: "a" }, empty],
  ["an id in use is refused", { watchId: 7, isIdInUse: true }, duplicate],
  ["a free id is accepted", { watchId: 7 }, accepted()],
  ["id 0 is never a duplicate", { isIdInUse: true }, accepted()],
  ["a start below the compaction is canceled", { start: 9 }, { kind: "compacted" }],
  ["a start at the compaction is accepted", { start: 10 }, accepted({}, { startRevision: 10 })],
  ["a huge start is lowered", { start: 2 ** 62 }, accepted({}, { startRevision: Number.MAX_SAFE_INTEGER })],
  ["a negative start takes precedence over an empty range", { start: -1, end: "a" }, negative],
  ["an empty range takes precedence over a duplicate", { end: "a", watchId: 7, isIdInUse: true }, empty],
  ["a duplicate takes precedence over a compaction", { start: 9, watchId: 7, isIdInUse: true }, duplicate],
  ["an empty key is one zero byte", { key: "" }, accepted({ start: "\0" })],
  ["a range keeps its end", { end: "l" }, accepted({ end: "l" })],
  ["an end of one zero byte is unbounded", { end: "\0" }, accepted({ end: endOfKeys })],
  ["an end of two zero bytes is an ordinary end", { end: "\0\0" }, empty],
  ["puts can be filtered out", { filters: [Filter.NOPUT] }, accepted({ noPut: true })],
  ["deletes can be filtered out", { filters: [Filter.NODELETE] }, accepted({ noDelete: true })],
  ["previous values can be requested", { prevKv: true }, accepted({ previous: true })],
  ["fragments can be requested", { fragment: true }, accepted({}, { fragment: true })],
  ["progress can be requested", { progressNotify: true }, accepted({}, { progressNotify: true })],
])("creating a watcher: %s", (_, { key = "k", isIdInUse = false, ...options }, expected) => {
  expect(decideCreate(createRequest(key, options), { isIdInUse, compactedRevision: 10 })).toEqual(expected);
});
