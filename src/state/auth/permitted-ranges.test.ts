import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { emptyBytes } from "../../base/bytes";
import { keyRange } from "../mvcc/key-range";
import { isPermissionRange } from "./auth-table";
import { PermittedRanges } from "./permitted-ranges";

test("checking a single key agrees with checking its range", async () => {
  const bytes = fc
    .array(fc.constantFrom(0, 1, 0x80, 0xff), { maxLength: 3 })
    .map((list) => Uint8Array.from(list));
  const permission = fc.tuple(bytes, bytes).filter(([key, end]) => isPermissionRange(key, end));
  const isSame = fc.property(fc.array(permission, { maxLength: 5 }), bytes, (permissions, key) => {
    const ranges = new PermittedRanges(permissions.map((one) => keyRange(...one)));
    expect(ranges.has(key)).toBe(ranges.covers(keyRange(key, emptyBytes)));
  });
  await fc.assert(isSame, { seed: 1, numRuns: 3_000 });
});
