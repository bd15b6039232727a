import { expect, test } from "bun:test";
import { flagNames, flagOf } from "../config/flags";
import { compatibilityListing, serverHelp } from "./help";
import { parseTopLevel } from "./top-level";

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

test("every command has help, and the executable's own lists them all with the flags", () => {
  const commands = ["server", "bench", "snapshot", "health", "certs", "version"];
  for (const text of [printed("--help"), printed("help")])
    for (const command of [...commands, "--check"])
      expect(text).toMatch(new RegExp(`keelson \\[?${command}`));
  expect(printed("--help")).toContain("--listen-client-urls");
  expect(printed("server --help")).toStartWith("Usage: keelson [server] [flags]");
  expect(printed("version --help")).toStartWith("Usage: keelson version");
  for (const name of ["bench", "snapshot", "health", "certs"] as const)
    expect(parseTopLevel(["help", name], {})).toEqual({ kind: "command", name, words: ["--help"] });
});

test("the version has etcd's line, which comes first when the program is called etcd", () => {
  const version = printed("--version", "keelson");
  expect(version).toStartWith("keelson Version: ");
  expect(version).toMatch(/^etcd Version: \d+\.\d+\.\d+$/m);
  expect(printed("--version", "etcd")).toMatch(/^etcd Version: \d+\.\d+\.\d+\n/);
  expect(JSON.parse(printed("version -w json"))).toHaveProperty("etcd");
});

test.each([
  ["serve", `keelson: "serve" is not a command; did you mean server?`],
  ["gateway start", "keelson: etcd's gateway is not part of this release"],
  ["version --name x", "keelson: --name is not expected behind version"],
  ["help flgs", `there is no help about "flgs"`],
  ["version --nmae", "did you mean --name?"],
])("%s is refused in one line", (line, expected) => {
  expect(parseTopLevel(line.split(" "), {})).toEqual({
    kind: "refused",
    exitCode: 2,
    line: expect.stringContaining(expected),
  });
});

test("help and the compatibility list are made from the table of flags", () => {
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
