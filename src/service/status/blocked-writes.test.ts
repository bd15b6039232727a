import { expect, test } from "bun:test";
import { blockedWrites } from "./blocked-writes";
import type { JudgedMember } from "./verdict-types";

test("a full standby is not told to delete keys", () => {
  const members = [{ id: "1", name: "m1" } as JudgedMember];
  const blocked = blockedWrites(members, [{ type: "nospace", member: "1" }], false, "static", true);
  expect(blocked?.reasons[0]).toStartWith("Raise --quota-backend-bytes");
});
