import { expect, test } from "bun:test";
import type { StandbyRecord } from "../../state/standby/record";
import { standbyCondition } from "./status";

test.each([
  [30_000, true, false],
  [61_000, true, true],
  [61_000, false, false],
])(
  "a standby that is behind says when it cannot read the users: %d ms, users: %p",
  (ageMs, hasUsers, warns) => {
    const accessReadAtMs = 1_000_000;
    const { text } = standbyCondition({
      record: { role: "standby", access: { hasUsers }, accessReadAtMs } as StandbyRecord,
      status: { state: "behind" },
      hasSource: true,
      activity: { kind: "problem", text: "the standby cannot store what it receives" },
      hasLeader: true,
      nowMs: accessReadAtMs + ageMs,
    })!;
    expect(text).toContain("cannot store");
    expect(text.includes("access that was withdrawn later may still work")).toBe(warns);
  },
);
