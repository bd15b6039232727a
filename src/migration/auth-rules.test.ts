import { expect, test } from "bun:test";
import { type AuthFacts, missingLogin, planAuth } from "./auth-rules";
import { frozenAccessLoss } from "./kept-auth";
import { changedAfterChecks } from "./target";
import { authWith } from "./test-support";

const source = authWith({ root: "a" });
const other = authWith({ root: "b" });
const first: AuthFacts = {
  source,
  copied: undefined,
  isSourceUnguarded: false,
  hasCredentials: true,
  expectedAuthRevision: undefined,
  discards: undefined,
};
const unguarded = { isSourceUnguarded: true };
const etcd34 = { targetStatus: "etcd 3.4" } as const;
const secure = { targetStatus: "enabled" } as const;
const openSource = { ...secure, source: authWith({ root: "a" }, false) };
const checked = { ...secure, expectedAuthRevision: 4 };
const { code } = frozenAccessLoss(other, source)!;

const needs = (fact: string) => ({ kind: "need", fact });
const keeps = (copied: unknown, refusal?: unknown) => ({ kind: "keep", copied, refusal });
const replaces = { kind: "replace" };

test.each<[string, Partial<AuthFacts>, object]>([
  ["an unguarded source is compared with the target", unguarded, needs("target")],
  ["an earlier run's copy is kept", { ...unguarded, target: source }, keeps({ ...source, revision: 0n })],
  [
    "an unguarded change needs a code",
    { ...unguarded, copied: other },
    keeps(other, expect.stringContaining(code)),
  ],
  ["a confirmed change is not copied", { ...unguarded, copied: other, discards: [code] }, keeps(other)],
  ["unchanged users need no request", { copied: source, hasCredentials: false }, keeps(source)],
  ["changed users need the target's status", { copied: other }, needs("targetStatus")],
  ["etcd 3.4 is compared", etcd34, needs("target")],
  [
    "an equal etcd 3.4 precedes the login",
    { ...etcd34, target: source, hasCredentials: false },
    keeps(source),
  ],
  ["a different etcd 3.4 is not skipped", { ...etcd34, target: other }, replaces],
  ["a source with authentication replaces root", secure, replaces],
  ["a source without it needs the target's root", openSource, needs("target")],
  ["the target keeps that root", { ...openSource, target: other }, { ...replaces, keepsRootOf: other }],
  ["copied authentication is not the target's own", { ...openSource, copied: other }, replaces],
  [
    "two open clusters need no login",
    { ...openSource, targetStatus: "disabled", hasCredentials: false },
    replaces,
  ],
  [
    "the login precedes a client's change",
    { ...checked, hasCredentials: false },
    keeps(undefined, missingLogin),
  ],
  ["a known auth revision is checked", checked, needs("targetAuthRevision")],
  ["an unchanged target is replaced", { ...checked, targetAuthRevision: 4 }, replaces],
  ["a client's change is kept", { ...checked, targetAuthRevision: 5 }, keeps(undefined, changedAfterChecks)],
])("users: %s", (_, facts, decision) => {
  expect<object>(planAuth({ ...first, ...facts })).toEqual(decision);
});
