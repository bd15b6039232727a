import { expect, test } from "bun:test";
import { standbyLevel } from "../../base/feature-level";
import { StateMachine } from "../../state/state-machine";
import { apply, bytes } from "../../state/test-support";
import { openStateDatabase } from "../../storage/sqlite";
import { standbyOperation } from "./host";
import { isLoginSuspended } from "./passwords";

const state = StateMachine.open(openStateDatabase(":memory:"));
const access = { version: "2", revision: 2, isEnabled: true, hasUsers: true, verifiedUsers: ["standby"] };
const auth = { enabled: true, users: [{ name: bytes("root"), roles: ["root"] }, { name: bytes("app") }] };
for (const operation of [
  standbyOperation({ case: "begin", value: true }),
  standbyOperation({ case: "confirmedUntilMs", value: 1n }),
  standbyOperation({ case: "findings", value: { json: JSON.stringify({ access }), auth } }),
])
  apply(state, operation, 1, { version: standbyLevel, byMember: true });

test.each([
  ["root", "127.0.0.1:1", 1_000, true],
  ["root", "127.0.0.1:1", 60_000, false],
  ["root", "192.0.2.1:1", 60_000, true],
  ["app", "127.0.0.1:1", 60_000, true],
  ["standby", "192.0.2.1:1", 1_000, false],
])(
  "with outdated passwords, %s from %s at a lag of %d ms is suspended: %p",
  (user, remote, lagMs, isSuspended) => {
    expect(isLoginSuspended({ state, view: { isLeader: true }, logTimeMs: () => lagMs }, user, remote)).toBe(
      isSuspended,
    );
  },
);
