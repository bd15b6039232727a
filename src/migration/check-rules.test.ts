import { expect, test } from "bun:test";
import {
  type AccessFacts,
  type CheckFacts,
  type EarlierFacts,
  findingsOf,
  startRefusal,
} from "./check-rules";
import { authWith } from "./test-support";

const clean: CheckFacts = {
  takesRecords: false,
  hasNoSpaceAlarm: false,
  oversizedKey: undefined,
  access: undefined,
  earlier: undefined,
  discards: undefined,
};
const source = authWith({ alice: "a" });
const access = (...changes: Partial<AccessFacts>[]): { access: AccessFacts } => ({
  access: Object.assign(
    {
      source,
      target: source,
      isSourceUnguarded: false,
      freezesWeaklyByDefault: false,
      isTargetEtcd34: false,
      lacksRootLogin: false,
    },
    ...changes,
  ),
});
const earlier = (changes: Partial<EarlierFacts> = {}): { earlier: EarlierFacts } => ({
  earlier: { text: "it ended", position: "1", authRevisions: [4], authRevision: 4, lostData: [], ...changes },
});
const noPassword = { target: authWith({ alice: "" }) };
const differs = { target: authWith({ alice: "b" }) };
const etcd34 = { isTargetEtcd34: true };
const noLogin = { lacksRootLogin: true };
const unguarded = { isSourceUnguarded: true };
const weakFreeze = { freezesWeaklyByDefault: true };
const oversized = { oversizedKey: { name: "big", bytes: 9 } };
const lostKey = { lostData: ["1 key"] };
const edited = earlier({ authRevision: 5 });

test.each<[string, Partial<CheckFacts>, string]>([
  ["nothing is wrong", {}, "accepted"],
  ["a full target comes first", { hasNoSpaceAlarm: true, ...access(noPassword) }, "NOSPACE"],
  ["a user without a password precedes etcd 3.4", access(noPassword, etcd34), "--no-password"],
  ["an import replaces such a user", { ...access(noPassword), takesRecords: true }, "accepted"],
  ["such a user may stay without a password", access(noPassword, { source: noPassword.target }), "accepted"],
  ["etcd 3.4 precedes the login", access(differs, etcd34, noLogin), "etcd 3.4"],
  ["etcd 3.4 may have the users already", access(etcd34), "accepted"],
  ["the login precedes an unguarded source", access(noLogin, unguarded), "--to-user"],
  ["an unguarded source precedes the request limit", { ...access(unguarded), ...oversized }, "unfreeze"],
  ["an earlier run has copied trusted users", { ...access(unguarded), ...earlier() }, "accepted"],
  [
    "authentication is not dropped",
    { ...access(unguarded, { target: { ...source, enabled: false } }), ...earlier() },
    "unfreeze",
  ],
  ["a freeze that opens the source must be chosen", access(weakFreeze), "add --freeze-source,"],
  [
    "a source without authentication is open anyway",
    access(weakFreeze, { source: { ...source, enabled: false } }),
    "accepted",
  ],
  ["the request limit precedes a loss", { ...oversized, ...earlier(lostKey) }, "--max-request-bytes"],
  ["an import has no request limit", { ...oversized, takesRecords: true }, "accepted"],
  ["lost data needs a code", earlier(lostKey), "delete 1 key. To discard"],
  ["a first run replaces users", access(differs), "accepted"],
  ["users that only the source changed are replaced", { ...access(differs), ...earlier() }, "accepted"],
  ["users that the target changed are a loss", { ...access(differs), ...edited }, 'delete user "alice"'],
  ["an unguarded source loses its changes", { ...access(differs, unguarded), ...edited }, "source differs"],
  ["the target's loss comes first", { ...access(differs, unguarded), ...earlier(lostKey) }, "1 key"],
])("checks: %s", (_, facts, text) => {
  expect(startRefusal({ ...clean, ...facts }) ?? "accepted").toContain(text);
});

const twoLosses = { ...clean, ...access(differs, unguarded), ...earlier(lostKey) };
const codes = findingsOf(twoLosses).discards!.match(/(?<=--discard )\w+/g)!;

test.each<[string, Partial<CheckFacts>, string]>([
  ["confirm the losses", {}, "accepted"],
  ["are each required", { discards: codes.slice(0, 1) }, "source differs"],
  ["cover no later write", earlier({ ...lostKey, position: "2" }), "1 key"],
  ["cover no later change of users", earlier({ ...lostKey, authRevision: 5 }), "1 key"],
])("the preview's codes %s", (_, facts, text) => {
  expect(startRefusal({ ...twoLosses, discards: codes, ...facts }) ?? "accepted").toContain(text);
});
