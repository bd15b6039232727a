import { expect, test } from "bun:test";
import { flagNames, flagOf } from "../config/flags";
import { commandNames, commands } from "./commands";
import { compatibilityListing, serverHelp } from "./help";
import { parseTopLevel } from "./top-level";
import { refuseUnknown } from "./unknown-command";

function printed(line: string, programName?: string): string {
  const parsed = parseTopLevel(line.split(" "), {}, programName);
  if (parsed.kind !== "print") throw new Error(`not printed: ${JSON.stringify(parsed)}`);
  return parsed.text;
}

test("the other commands are recognised", () => {
  expect(parseTopLevel(["health", "h:1"], {})).toEqual({ kind: "command", name: "health", words: ["h:1"] });
  expect(parseTopLevel(["bench", "put", "--total", "5"], {})).toEqual({
    kind: "command",
    name: "bench",
    words: ["put", "--total", "5"],
  });
  for (const argv of [["version"], ["--version"], ["server", "-version"]]) {
    expect(parseTopLevel(argv, {})).toMatchObject({ kind: "print" });
  }
  for (const argv of [["help"], ["--help"], ["-h"], ["help", "server"], ["help", "compatibility"]]) {
    expect(parseTopLevel(argv, {})).toMatchObject({ kind: "print" });
  }
});

test("the help fits on one screen, with the prompt, and lists every command", () => {
  const help = printed("--help");
  expect(printed("help")).toBe(help);
  const lines = help.split("\n");
  expect(lines.length).toBeLessThanOrEqual(24);
  expect(lines.filter(({ length }) => length > 80)).toEqual([]);
  const listed = /^Commands:\n(.*?)\n\n/ms.exec(help)![1]!.match(/(?<= )[a-z]+/g)!;
  expect(listed.toSorted()).toEqual(["server", ...commandNames, "version", "help"].toSorted());
});

test("`help commands` lists each command with a one-line summary", () => {
  const rows = printed("help commands")
    .split("\n")
    .map((line) => line.trim().split(/ {2,}/));
  for (const name of commandNames) expect(rows).toContainEqual([name, commands[name].summary]);
});

test("every command has help, and server flags are listed where etcd scripts expect them", () => {
  for (const line of ["server --help", "etcd --help", "--name m1 --help"])
    expect(printed(line)).toBe(serverHelp());
  expect(printed("--help", "etcd")).toBe(serverHelp());
  expect(printed("help version")).toBe(printed("version --help"));
  expect(printed("server --help")).toStartWith("Usage: keelson [server] [flags]");
  expect(printed("version --help")).toStartWith("Usage: keelson version");
  for (const name of ["bench", "snapshot", "health", "certs"] as const)
    expect(parseTopLevel(["help", name], {})).toEqual({ kind: "command", name, words: ["--help"] });
});

test("`help server` lists only the common flags, and names the command that lists all", () => {
  const flagsIn = (help: string) => help.match(/(?<=^ {2}(?:-\w, )?)--[\w-]+/gm)!;
  const help = printed("help server");
  expect(flagsIn(help).length).toBeWithin(20, 29);
  expect(flagsIn(help)).toContainValues(["--peers", "--secure"]);
  expect(help).not.toMatch(/--initial-cluster|--join|--cert-file/);
  const [, command, count] = /"keelson (.*)" to list all (\d+)/.exec(help)!;
  expect(flagsIn(printed(command!))).toHaveLength(Number(count));
});

test("the version output has etcd's line, which comes first when invoked as etcd", () => {
  const version = printed("--version", "keelson");
  expect(version).toStartWith("keelson Version: ");
  expect(version).toMatch(/^etcd Version: \d+\.\d+\.\d+$/m);
  expect(printed("--version", "etcd")).toMatch(/^etcd Version: \d+\.\d+\.\d+\n/);
  expect(JSON.parse(printed("version -w json"))).toHaveProperty("etcd");
});

test.each([
  ["serve", `keelson: unknown command "serve"; did you mean "keelson server"?`],
  ["gateway start", "keelson: etcd's gateway command is not supported"],
  ["get foo", `keelson: unknown command "get"; did you mean "keelson ctl get foo"?`],
  ["put a/b 1 --prev-kv", `"keelson ctl put a/b 1 --prev-kv"`],
  ["member list", `"keelson ctl member list"`],
  [
    "member remove db-2",
    `did you mean "keelson managed remove db-2"? Without managed mode, use "keelson ctl member remove db-2"`,
  ],
  ["member add db-4", `did you mean "keelson managed add db-4"?`],
  ["membr list", `"keelson ctl member list"`],
  ["rm foo", `"keelson ctl del foo"`],
  ["delte foo", `"keelson ctl del foo"`],
  ["frobnicate foo", `unknown command "frobnicate"; run "keelson --help" for a list of commands`],
  ["stauts", `"keelson status"`],
  ["etcdctl get foo", `"keelson ctl get foo"`],
  ["user add ada:secret", `"keelson ctl user add ..."`],
  ["get a --password secret", `"keelson ctl get a ..."`],
  ["put a $(reboot)", `"keelson ctl put a ..."`],
  ["constructor", `unknown command "constructor"; run "keelson --help" for a list of commands`],
  ["--endpoints h:1 get foo", "--endpoints must come after the command"],
  ["--user root:secret status", '--user must come after the command, as in "keelson status --user ..."'],
  ["--certs-dir certs --user=root backup now", 'as in "keelson backup --certs-dir ..."'],
  ["--certs-dir certs --nmae m1", "did you mean --name?"],
  ["version --name x", "keelson: version does not accept --name"],
  ["help qqqq", `unknown help topic "qqqq"; run "keelson --help"`],
  ["help get", `did you mean "keelson help ctl get"?`],
  ["help comands", `did you mean "keelson help commands"?`],
  ["version --nmae", "did you mean --name?"],
])("%s is refused in one line", (line, expected) => {
  const parsed = parseTopLevel(line.split(" "), {});
  expect(parsed.kind === "unknown" ? refuseUnknown(parsed) : parsed).toEqual({
    kind: "refused",
    exitCode: 2,
    line: expect.stringContaining(expected),
    reason: expect.not.stringMatching(/^keelson:/),
  });
});

test("help and the compatibility list are generated from the flag table", () => {
  const help = serverHelp();
  const listing = compatibilityListing();
  for (const name of flagNames) {
    const group = ["implemented", "ignored", "refused"].indexOf(flagOf(name).status.kind);
    expect(listing.split("\n\n")[group]!.split(/\s/)).toContain(`--${name}`);
    expect(new RegExp(`^  --${name}\\b(?!-)`, "m").test(help)).toBe(
      flagOf(name).status.kind === "implemented",
    );
  }
  for (const line of help.split("\n")) expect(line.length).toBeLessThanOrEqual(110);
});
