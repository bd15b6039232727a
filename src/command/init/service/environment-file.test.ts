import { expect, test } from "bun:test";
import { readVariablesFile, withVariable } from "./environment-file";

test.each(["db-1,db-2", ` a "b" 'c' $d \`e\` \\f # $& ü `])("%j is read back, also by a shell", (value) => {
  const text = withVariable("A=old", "A", value);
  expect(readVariablesFile(text, "file")).toEqual({ A: value });
  expect(Bun.spawnSync(["sh", "-c", `${text}printf %s "$A"`]).stdout.toString()).toBe(value);
});

test("an edit keeps comments and other variables", () => {
  const text = "# Why.\r\n A = '1 2'\r\n#B=1\nAB=2";
  expect(readVariablesFile(text, "file")).toEqual({ A: "1 2", AB: "2" });
  expect(withVariable(withVariable(text, "A", ""), "B", "3")).toBe("# Why.\r\n#B=1\nAB=2\nB=3\n");
});

test.each(["export A=secret", 'A="secret', "A=secret\\"])("%j is refused without being shown", (line) => {
  expect(() => readVariablesFile(`\n${line}\n`, "file")).toThrow(/^file:2: expected NAME=VALUE on one line$/);
});
