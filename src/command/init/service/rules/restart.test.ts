import { expect, test } from "bun:test";
import {
  type ChangeFacts,
  decideWait,
  exitCodeOf,
  isOverdue,
  type ServiceChanges,
  serviceChangesOf,
  type StopFacts,
  type StopRule,
  stopRuleOf,
} from "./restart";

const unchanged: ChangeFacts = {
  member: "service",
  movesData: false,
  wasInterrupted: false,
  hasPreparations: false,
  changesSettings: false,
};
const start: ServiceChanges = { takesOver: false, writesSettings: false, start: "always" };
const takeover: ServiceChanges = { takesOver: true, writesSettings: true, start: "always" };

test.each<[string, Partial<ChangeFacts>, ServiceChanges]>([
  ["an unchanged service", {}, { ...start, start: "if outdated" }],
  ["a service after an interrupted run", { wasInterrupted: true }, { ...start, start: "if outdated" }],
  ["a service with new files", { hasPreparations: true }, start],
  ["a service with new settings", { changesSettings: true }, { ...start, writesSettings: true }],
  ["a stopped member", { member: "stopped" }, start],
  ["a stopped member whose data moves", { member: "stopped", movesData: true }, takeover],
  ["a stopped member after an interrupted run", { member: "stopped", wasInterrupted: true }, takeover],
  ["a member that was started by hand", { member: "started by hand" }, takeover],
])("the changes for %s", (_member, facts, changes) => {
  expect(serviceChangesOf({ ...unchanged, ...facts })).toEqual(changes);
});

test.each<[string, Partial<StopFacts>, StopRule["kind"]]>([
  ["a restart", {}, "ask the cluster"],
  ["a plan without a stop", { stopsMember: false }, "no check"],
  ["a change of TLS", { changesPeerTls: true }, "refused"],
  ["a change of TLS without managed mode", { changesPeerTls: true, isManaged: false }, "ask the cluster"],
  ["a change of TLS without data", { changesPeerTls: true, hasData: false }, "no check"],
  ["a change of TLS with --force", { changesPeerTls: true, isForced: true }, "no check"],
])("the check before %s", (_plan, facts, kind) => {
  const usual = { stopsMember: true, hasData: true, isForced: false, isManaged: true, changesPeerTls: false };
  expect(stopRuleOf({ ...usual, ...facts }).kind).toBe(kind);
});

test.each([
  ["waiting", false, 10_000, "stop waiting"],
  ["waiting", true, 600_000, "stop waiting"],
  ["unreachable", false, 600_000, "stop waiting"],
  ["in sync", false, 600_000, "stop waiting"],
  ["blocked", false, 45_000, "fail"],
  ["blocked", true, 45_000, "fail"],
] as const)(
  "a member that is %s (served before: %p) gets %d ms",
  (state, wasSafeToStop, limitMs, verdict) => {
    expect(decideWait({ state, wasSafeToStop }, limitMs)).toBe("wait");
    expect(decideWait({ state, wasSafeToStop }, limitMs + 1)).toBe(verdict);
  },
);

test.each([
  ["in sync", true, false],
  ["waiting", false, false],
  ["waiting", true, true],
  ["unreachable", false, true],
] as const)("a member that stays %s (served before: %p) is an error: %p", (state, wasSafeToStop, isError) => {
  expect(isOverdue({ state, wasSafeToStop })).toBe(isError);
});

test.each([
  ["is not in sync", 3, {}],
  ["is in sync", 0, { inSync: true }],
  ["is new", 0, { hasData: false }],
  ["was restarted with --force", 0, { isForced: true }],
])("the exit code for a member that %s is %d", (_member, code, facts) => {
  expect(exitCodeOf({ inSync: false, hasData: true, isForced: false, ...facts })).toBe(code);
});
