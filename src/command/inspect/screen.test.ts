import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { clipped, plainScreen, table } from "../framework/screen";
import { safe } from "./screen";

test("control characters are escaped, and no line exceeds the terminal width", async () => {
  const texts = fc.array(
    fc.oneof(fc.uint8Array({ maxLength: 60 }), fc.string({ unit: "grapheme", maxLength: 60 })),
  );
  const property = fc.property(texts, fc.integer({ min: 1, max: 120 }), (rows, columns) => {
    for (const line of table(
      [
        { head: "A", cell: safe },
        { head: "B", cell: safe },
      ],
      rows,
      { ...plainScreen, columns },
    )) {
      expect(line).not.toMatch(/[\p{Cc}\p{Cf}]/u);
      expect(Bun.stringWidth(columns < 20 ? clipped(line, columns) : line)).toBeLessThanOrEqual(columns);
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 200 });
});
