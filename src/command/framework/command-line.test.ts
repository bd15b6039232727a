import { expect, test } from "bun:test";
import { boolean, oneOf, text } from "../../config/flag-types";
import { command, type Conventions } from "./command-line";
import { flag, wholeNumber } from "./flag";
import { printLines } from "./output";
import { runCaptured } from "./test-support";

const echo = command({
  usage: "[word...]",
  flags: {
    "max-size": flag(wholeNumber(1, 99), "", { fallback: "5", variable: "SIZE" }),
    name: flag(text, "", { short: "n" }),
    tag: flag(oneOf("a", "b"), "", { repeats: true }),
    "no-sync": flag(boolean, "", { short: "s" }),
  },
  run({ flags, arguments: words }) {
    flags satisfies { maxSize: number; name: string | undefined; tag: readonly ("a" | "b")[] | undefined };
    printLines([JSON.stringify({ ...flags, words })]);
  },
});

function run(line: string, syntax: Conventions["syntax"] = "keelson", environment = {}) {
  return runCaptured("keelson echo", { ...echo, conventions: { syntax } }, line.split(" "), environment);
}

test.each([
  ["x --max-size=010 y", { maxSize: 10, words: ["x", "y"] }],
  ["--name --no-sync", { name: "--no-sync" }],
  ["--name=a=b --no-sync", { name: "a=b", noSync: true }],
  ["--name a --name=", { name: "" }],
  ["-snx", { noSync: true, name: "x" }],
  ["--no-sync=false", { noSync: false }],
  ["--tag b --tag=a", { tag: ["b", "a"] }],
  ["-5 - -- --name -n", { words: ["-5", "-", "--name", "-n"] }],
])("%s", async (line, expected) => {
  expect(JSON.parse((await run(line)).out)).toEqual({ maxSize: 5, words: [], ...expected });
});

test("Go's syntax takes one dash or two, and passes unknown flags on in order", async () => {
  const { out } = await run("--other 1 -name x -more=2 --s --", "go");
  expect(JSON.parse(out)).toEqual({
    maxSize: 5,
    name: "x",
    noSync: true,
    words: ["--other", "1", "-more=2", "--"],
  });
});

test("a flag overrides its variable, and an error names the variable", async () => {
  expect((await run("x", "keelson", { SIZE: "7" })).out).toContain('"maxSize":7');
  expect((await run("--max-size 8", "keelson", { SIZE: "x" })).out).toContain('"maxSize":8');
  expect(await run("x", "keelson", { SIZE: "x" })).toEqual({
    code: 2,
    out: "",
    error: 'keelson echo: SIZE: "x" is not a whole number from 1 to 99\n',
  });
});
