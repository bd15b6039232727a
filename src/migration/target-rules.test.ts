import { expect, test } from "bun:test";
import { resetSourceId } from "../state/migration";
import { markId, unfinishedMarkOf } from "./marks";
import {
  clustersRefusal,
  earlierMigrationOf,
  mayHaveOwnKeys,
  planTarget,
  type TargetFacts,
} from "./target-rules";

const sourceId = 7n;
const idle = { source: 0n, step: 0n, canReset: true };
const empty: TargetFacts = {
  sourceId,
  mayOverwrite: false,
  mayReset: false,
  revision: 1,
  keelson: idle,
  leases: new Set(),
  marks: new Set(),
  keys: 0,
};
const etcd = { keelson: undefined };
const incomplete = { keelson: { ...idle, canReset: false } };
const importing = { keelson: { ...idle, source: sourceId } };
const resetting = { keelson: { ...idle, source: resetSourceId, step: 1n } };
const used = { revision: 9, keys: 3, matchesSource: false, revisionBeforeExpiry: "none" } as const;
const copy = { ...used, matchesSource: true };
const expired = { ...used, revisionBeforeExpiry: 6 };
const unfinished = { leases: new Set([unfinishedMarkOf(sourceId)]) };
const ended = { marks: new Set([markId("source", sourceId)]) };
const reset = { mayReset: true, isSourceFrozen: false };

const needs = (fact: string) => ({ kind: "need", fact });
const plans = (kind: string, text = "") => ({ kind, summary: expect.stringContaining(text) });
const refuses = (text: string) => ({ kind: "refuse", refusal: expect.stringContaining(text) });

test.each<[string, Partial<TargetFacts>, object]>([
  ["an equal cluster id proves nothing", importing, needs("isCopyOfSource")],
  [
    "an import resumes despite --reset-target",
    { ...importing, ...used, ...reset, isCopyOfSource: true },
    plans("import", "resuming"),
  ],
  ["an import of other keys fails", { ...importing, isCopyOfSource: false }, { kind: "fail" }],
  ["an import from another id fails", { ...importing, sourceId: 8n }, { kind: "fail" }],
  ["a reset precedes continuing a copy", { ...copy, ...reset }, { kind: "reset", keys: 3 }],
  ["a reset asks about the freeze", { ...used, mayReset: true }, needs("isSourceFrozen")],
  ["a frozen source prevents a reset", { ...used, ...reset, isSourceFrozen: true }, refuses("frozen")],
  ["etcd is never reset", { ...used, ...etcd, ...reset, isSourceFrozen: true }, refuses("a Keelson target")],
  [
    "a target that cannot be reset yet is refused",
    { ...used, ...incomplete, ...reset },
    refuses("all started"),
  ],
  ["an empty one needs no reset", { ...incomplete, ...reset }, plans("import")],
  ["leases are saved by a reset", { ...reset, leases: new Set([1n]) }, plans("reset")],
  ["a reset of an empty target asks about users", reset, needs("hasUsersBesidesRoot")],
  ["users are saved by a reset", { ...reset, hasUsersBesidesRoot: true }, plans("reset")],
  ["a new cluster is not reset", { ...reset, hasUsersBesidesRoot: false }, plans("import")],
  ["an interrupted reset continues", { ...resetting, ...reset }, plans("reset")],
  ["an interrupted reset needs its flag", { ...resetting, mayOverwrite: true }, refuses("--release")],
  ["an empty Keelson imports despite --overwrite", { mayOverwrite: true }, plans("import", "empty;")],
  ["revoked leases are announced", { leases: new Set([1n]) }, plans("import", "1 lease will be revoked")],
  ["a used target is compared", { revision: 9 }, needs("matchesSource")],
  ["a copy continues despite --overwrite", { ...copy, mayOverwrite: true }, plans("import", "matches")],
  ["a copy in etcd is replayed", { ...copy, ...etcd }, { kind: "write", commonRevision: 9 }],
  ["a difference may be an expiry", { revision: 9, matchesSource: false }, needs("revisionBeforeExpiry")],
  ["an expired copy needs no flag", expired, { kind: "write", commonRevision: 6 }],
  ["--overwrite precedes an expired copy", { ...expired, mayOverwrite: true }, plans("write", "3 keys")],
  ["Keelson's own keys are protected", used, refuses("pass --reset-target")],
  ["etcd's own keys are protected", { ...used, ...etcd }, refuses("use a new cluster")],
  ["a used Keelson without keys is refused", { ...used, keys: 0 }, refuses("0 keys")],
  ["a used etcd without keys is written", { ...used, ...etcd, keys: 0 }, plans("write")],
  ["a resumed run needs no --overwrite", { ...used, ...unfinished }, plans("write", "3 keys")],
  ["a repeated run needs a flag", { ...used, ...ended }, refuses("has already ended, and")],
])("target: %s", (_, facts, decision) => {
  expect(planTarget({ ...empty, ...facts })).toMatchObject(decision);
});

const last = { source: sourceId, authRevision: 4n, hasSourceUsers: true };

test.each<[string, Partial<TargetFacts>, object | undefined]>([
  ["a new target has none", {}, undefined],
  ["the step of a reset is not one", resetting, undefined],
  ["without a record, the steps count", { keelson: { ...idle, step: 1n } }, { position: "7 1 1" }],
  [
    "the record overrides the steps",
    { keelson: { ...idle, step: 3n, last: { ...last, source: 0n } } },
    undefined,
  ],
  ["an ended import", { keelson: { ...idle, last } }, { authRevisions: [4], hasSourceUsers: false }],
  [
    "an unfinished import",
    { keelson: { ...importing.keelson, last } },
    { isResumed: true, hasSourceUsers: true },
  ],
  ["marks name the source", ended, { text: expect.stringContaining("from this source") }],
  ["marks of another source count", { ...ended, sourceId: 8n }, { isResumed: false }],
  [
    "marks record copied users",
    { ...unfinished, marks: new Set([markId("users", 0)]) },
    { hasSourceUsers: true },
  ],
])("earlier migration: %s", (_, facts, earlier) => {
  expect<unknown>(earlierMigrationOf({ ...empty, ...facts })).toEqual(
    earlier && expect.objectContaining(earlier),
  );
});

test.each([
  [true, true, "frozen"],
  [false, true, "same cluster"],
  [false, false, "accepted"],
])("a target that is frozen (%p) or the source (%p): %s", (isTargetFrozen, isSameCluster, text) => {
  expect(clustersRefusal({ isTargetFrozen, isSameCluster }) ?? "accepted").toContain(text);
});

test.each([
  [1, undefined, false],
  [9, 9, false],
  [9, 6, true],
  [9, undefined, true],
])("a target at revision %p with common revision %p may have own keys: %p", (revision, common, result) => {
  expect(mayHaveOwnKeys({ ...empty, revision }, common)).toBe(result);
});
