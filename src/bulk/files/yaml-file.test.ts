import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { byLevel } from "../../../test/tools/level";
import { yamlEnd, yamlStart } from "./formats";
import { FoundKeys } from "./found-keys";
import { readImport } from "./import-file";
import { yamlEntry } from "./yaml-entry";
import { readYaml } from "./yaml-file";

const read = async (file: string | Uint8Array): Promise<string[][]> =>
  Array.from((await readImport(Buffer.from(file))).keys, ({ key, value }) =>
    [key, value].map((bytes) => Buffer.from(bytes).toString()),
  );

test("any key and value round-trip byte for byte", async () => {
  const unit = fc.constantFrom(
    ..."a1 \t\n\n\r#:-|\"'\\é\0\u{85}\u{a0}\u{feff}",
    "a\n",
    "no",
    "null",
    "<<",
    "{",
    "---",
    "...",
    "k".repeat(600),
    "1".repeat(90),
  );
  const bytes = fc
    .oneof(fc.uint8Array(), { weight: 5, arbitrary: fc.string({ unit, maxLength: 5 }) })
    .map((one) => Buffer.from(one));
  await fc.assert(
    fc.property(
      fc.uniqueArray(
        fc.tuple(
          bytes.filter(({ length }) => length > 0),
          bytes,
        ),
        { selector: ([key]) => key.toString("hex") },
      ),
      (pairs) => {
        const found = new FoundKeys();
        readYaml(
          Buffer.from(`${pairs.map(([key, value]) => yamlEntry(key, value)).join("")}# end\n`),
          found,
          false,
        );
        expect(Array.from(found.keys, ({ key, value }) => [Buffer.from(key), Buffer.from(value)])).toEqual(
          pairs,
        );
        expect(found.warnings).toEqual([]);
      },
    ),
    { seed: 1, numRuns: byLevel({ quick: 50, ci: 500 }) },
  );
});

test("values are read verbatim, however the file was saved", async () => {
  const text =
    "%YAML 1.2\n---\n# about\nversion: 1.10\non: no # why\nempty:\n\ntext: |\n  one\n\n  two\n...\n";
  for (const file of [
    text,
    `\u{feff}${text.replaceAll("\n", "\r\n")}`,
    Buffer.from(`\u{feff}${text}`, "utf16le"),
  ]) {
    expect(await read(file)).toEqual([
      ["version", "1.10"],
      ["on", "no"],
      ["empty", ""],
      ["text", "one\n\ntwo\n"],
    ]);
  }
});

test.each(["b: [c]", "- b", "a: 2", 'b: "open', "b: *a", '"": 1', `b: ${"[".repeat(500)}`])(
  "an error includes its line number: %#",
  async (line) => {
    await expect(read(`a: 1\n${line}\n`)).rejects.toThrow("Line 2: ");
  },
);

test("an export without its last line is rejected, but an edited one is read", async () => {
  const edited = `${yamlStart} 7\na: b\n${yamlEnd} 9 keys\nc: d\n`;
  expect((await read(edited)).join(" ")).toBe("a,b c,d");
  for (const before of ["", edited])
    await expect(read(`${before}${yamlStart} 7\nhost: db-pri`)).rejects.toThrow("truncated");
});
