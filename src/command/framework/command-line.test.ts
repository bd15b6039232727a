import { expect, test } from "bun:test";
import { boolean, oneOf, text } from "../../config/flag-types";
import { ctlTree } from "../ctl/tree";
import { command, CommandLine, type Conventions } from "./command-line";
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
  ["--name=", { name: "" }],
  ["--name a -n a --max-size 7 --max-size 07 -s --no-sync=true", { name: "a", maxSize: 7, noSync: true }],
  ["-snx", { noSync: true, name: "x" }],
  ["--no-sync=false", { noSync: false }],
  ["--tag b --tag=a", { tag: ["b", "a"] }],
  ["-5 - -- --name -n", { words: ["-5", "-", "--name", "-n"] }],
])("%s", async (line, expected) => {
  expect(JSON.parse((await run(line)).out)).toEqual({ maxSize: 5, words: [], ...expected });
});

test.each([
  ["--name a --name=", "name"],
  ["-na -n=b", "name"],
  ["-s --no-sync=false", "no-sync"],
])("%s is an error that names the flag, except in etcdctl's syntax", async (line, name) => {
  const error = `keelson echo: --${name} is specified more than once, with different values; specify it once\n`;
  expect(await run(line)).toEqual({ code: 2, out: "", error });
  expect(await run(line, "etcdctl")).toMatchObject({ code: 0 });
});

test.each([
  ["diff a --rev 1 --rev 2", true],
  ["del a --find x --find y", true],
  ["get a --certs-dir x --certs-dir y", true],
  ["get a --rev 1 --rev 2", false],
  ["diff a -w json -w simple --command-timeout 1s --command-timeout 2s", false],
])("ctl %s is rejected only for a flag that etcdctl lacks", (line, isRejected) => {
  const parse = expect(() => new CommandLine(ctlTree, line.split(" ")));
  if (isRejected) parse.toThrow("more than once");
  else parse.not.toThrow();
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
