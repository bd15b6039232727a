import { expect, test } from "bun:test";
import { standbyLevel } from "../../base/feature-level";
import type { Findings } from "../../state/standby/record";
import { StateMachine } from "../../state/state-machine";
import { apply, bytes } from "../../state/test-support";
import { openStateDatabase } from "../../storage/sqlite";
import { standbyOperation } from "./host";
import { isLoginSuspended } from "./passwords";
import type { StatusMember } from "./status";

const access = { version: "2", revision: 2, isEnabled: true, hasUsers: true, verifiedUsers: ["standby"] };
const auth = { enabled: true, users: [{ name: bytes("root"), roles: ["root"] }, { name: bytes("app") }] };

function standbyAt(nowMs: number, findings: Findings = {}): StatusMember {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  for (const operation of [
    standbyOperation({ case: "begin", value: true }),
    standbyOperation({ case: "confirmedUntilMs", value: 1n }),
    standbyOperation({ case: "findings", value: { json: JSON.stringify({ access, ...findings }), auth } }),
  ])
    apply(state, operation, 1, { version: standbyLevel, byMember: true });
  return { state, view: { isLeader: true }, logTimeMs: () => nowMs };
}

test.each([
  ["root", "127.0.0.1:1", 1_000, true],
  ["root", "127.0.0.1:1", 60_000, false],
  ["root", "192.0.2.1:1", 60_000, true],
  ["app", "127.0.0.1:1", 60_000, true],
  ["standby", "192.0.2.1:1", 1_000, false],
])(
  "with outdated passwords, %s from %s at a lag of %d ms is suspended: %p",
  (user, remote, lagMs, isSuspended) => {
    expect(isLoginSuspended(standbyAt(lagMs), user, remote)).toBe(isSuspended);
  },
);

const leaderless = {
  atMs: 55_000,
  isKeelson: false,
  version: "3.7.4",
  alarms: [],
  sizeBytes: 1,
  usedBytes: 1,
  unknownEndpoints: [],
};

test.each<[string, boolean, Findings]>([
  ["works", true, { sourceReport: { ...leaderless, leader: "m1" } }],
  ["rejects the standby", true, { rejectedAtMs: 55_000 }],
  ["rejected the standby, and was then lost", false, { rejectedAtMs: 20_000 }],
  ["has no leader", false, { sourceReport: leaderless }],
  ["has another history", false, { rejectedAtMs: 55_000, divergence: "it was restored" }],
])("behind a source that %s, a local administrator is suspended: %p", (_, isSuspended, findings) => {
  expect(isLoginSuspended(standbyAt(60_000, findings), "root", "127.0.0.1:1")).toBe(isSuspended);
});
