import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { byLevel } from "../../../test/tools/level";
import { quote, unquote } from "./go-text";
import { bytesOf, harmless, textOf } from "./byte-text";

const pieces = fc.oneof(
  fc.uint8Array(),
  fc.string({ unit: "binary" }).map((text) => Buffer.from(text)),
  fc
    .constantFrom("eda080", "edb280", "efbfbd", "efbbbf", "c29b", "f0908280")
    .map((hex) => Buffer.from(hex, "hex")),
);

test("any bytes round-trip as text and quoted, and control characters are escaped", async () => {
  const holds = fc.property(fc.array(pieces), (parts) => {
    const bytes = Buffer.concat(parts);
    expect(bytesOf(textOf(bytes))).toEqual(bytes);
    expect(bytesOf(unquote(quote(bytes))!)).toEqual(bytes);
    const shown = harmless(textOf(bytes));
    expect(shown.isWellFormed()).toBe(true);
    expect(shown.replace(/\r?\n|\t/g, "")).not.toMatch(/\p{Cc}/u);
  });
  await fc.assert(holds, { seed: 1, numRuns: byLevel({ quick: 50, ci: 500 }) });
});
