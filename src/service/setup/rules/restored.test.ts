import { expect, test } from "bun:test";
import type { Change } from "../section";
import { reasonToWait } from "./restored";

const changes: Record<string, Change> = {
  user: { action: "create", kind: "user", details: [] },
  password: { action: "update", kind: "user", details: [{ field: "password" }] },
  revocation: { action: "update", kind: "role", details: [{ field: "permission", before: "a" }] },
  rootRole: { action: "create", kind: "role", name: "root", details: [] },
  prefix: { action: "create", kind: "protectedPrefix", details: [] },
};
const firstUse = { hasBaseline: false, isRecovered: false, hasRestoredUsers: false, hasOwnUsers: true };

test.each([
  ["the first use of the flag", {}, ""],
  ["a recovery", { hasBaseline: true, isRecovered: true }, "revocation"],
  ["a recovery without a baseline", { isRecovered: true }, "user password revocation"],
  ["a recovery without users", { isRecovered: true, hasOwnUsers: false }, "revocation"],
  ["a restore with users", { hasBaseline: true, hasRestoredUsers: true }, "user password revocation"],
])("the changes that make a file wait after %s", (_, facts, expected) => {
  const isReason = reasonToWait({ ...firstUse, ...facts });
  expect(
    Object.keys(changes)
      .filter((name) => isReason?.(changes[name]!))
      .join(" "),
  ).toBe(expected);
});
