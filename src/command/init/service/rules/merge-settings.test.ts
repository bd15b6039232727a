import { expect, test } from "bun:test";
import { withConfigRecord } from "../config-edits";
import type { Variables } from "../environment-file";
import type { Given } from "../settings";
import {
  directoriesOfStoppedMember,
  directoriesToSearch,
  mergeSettings,
  noSettingsProblem,
  type SettingSources,
  withPasswords,
} from "./merge-settings";

type Sources = Partial<SettingSources>;

const given = (variables: Variables): Given => ({ variables, configFile: undefined });
const file = (settings: Variables): Given => ({
  variables: settings,
  configFile: { path: "/k.yaml", settings },
});
const byHand = (settings: Given): SettingSources["adopted"] => ({
  ...settings,
  options: { dataDirectory: "own" },
});
const dataIn = (path: string): Variables => ({ KEELSON_DATA_DIR: path });
const level = (value: string): Variables => ({ KEELSON_LOG_LEVEL: value });

const fresh: SettingSources = {
  installedText: undefined,
  installed: {},
  interrupted: undefined,
  flags: given({}),
  isServiceRunning: false,
  adopted: undefined,
};
const inA: Sources = { installedText: "", installed: dataIn("/a") };
const usual = "default.keelson";

test.each<[string, Sources, string[], string[]]>([
  ["the only nearby directory comes last", {}, ["/x"], [usual, "/x"]],
  ["two nearby directories are ambiguous", {}, ["/x", "/y"], [usual]],
  ["a name excludes nearby data", { flags: given({ KEELSON_NAME: "m" }) }, ["/x"], ["m.keelson"]],
  ["an installation excludes nearby data", inA, ["/x"], [usual, "/a"]],
  ["the flag comes first", { ...inA, flags: given(dataIn("/b")) }, [], ["/b", "/a"]],
  [
    "an interrupted run overrides the installation",
    { ...inA, interrupted: given(dataIn("/b")) },
    [],
    [usual, "/b"],
  ],
])("search for a member: %s", (_rule, sources, nearby, directories) => {
  expect([...new Set(directoriesToSearch({ ...fresh, ...sources }, nearby))]).toEqual(directories);
});

test.each<[string, Sources, string, string | undefined]>([
  ["the flags", { flags: given(dataIn("/b")) }, "/b", undefined],
  ["the installation before the flags", { ...inA, flags: given(dataIn("/b")) }, "/a", undefined],
  [
    "an interrupted run first",
    { ...inA, interrupted: given({ ...dataIn("/c"), KEELSON_WAL_DIR: "/w" }) },
    "/c",
    "/w",
  ],
])("a stopped member's directories come from %s", (_rule, sources, dataDirectory, walDirectory) => {
  expect(directoriesOfStoppedMember({ ...fresh, ...sources })).toEqual({ dataDirectory, walDirectory });
});

test("a run without any settings is refused", () => {
  expect(noSettingsProblem(fresh, false)).toContain(`no member is running with the data directory ${usual}`);
});

test.each<[string, Sources, boolean]>([
  ["a flag", {}, true],
  ["an installation", inA, false],
  ["an interrupted run", { interrupted: given({}) }, false],
  ["an adopted member", { adopted: byHand(given({})) }, false],
])("%s is a sufficient source of settings", (_source, sources, hasFlags) => {
  expect(noSettingsProblem({ ...fresh, ...sources }, hasFlags)).toBeUndefined();
});

/** The service was installed from a configuration file, and its setting was changed afterwards. */
const installed: SettingSources = {
  ...fresh,
  installedText: withConfigRecord("", file(level("file")).configFile),
  installed: level("installed"),
};
const interrupted = given(level("interrupted"));
const adopted = byHand(given(level("adopted")));

test.each<[string, Sources, string | undefined, string[]]>([
  ["an installed setting stays", {}, "installed", []],
  ["an interrupted run overrides it", { interrupted }, "interrupted", []],
  ["a running service ignores that run", { interrupted, isServiceRunning: true }, "installed", []],
  ["an adopted member ignores that run", { interrupted, adopted: byHand(given({})) }, "installed", []],
  ["an adopted member overrides the installation", { adopted }, "adopted", []],
  ["a flag overrides an adopted member", { adopted, flags: given(level("flag")) }, "flag", []],
  ["an edit of the file applies", { flags: file(level("edited")) }, "edited", []],
  ["an unedited file undoes nothing", { flags: file(level("file")) }, "installed", ["ignoring log-level"]],
  ["an adoption applies the whole file", { adopted, flags: file(level("file")) }, "file", []],
  ["a deletion from the file applies", { installed: level("file"), flags: file({}) }, undefined, []],
  ["a deletion undoes no later setting", { flags: file({}) }, "installed", ["the absence of log-level"]],
  ["a flag replaces a deleted setting", { flags: { ...file({}), variables: level("flag") } }, "flag", []],
])("merge: %s", (_rule, sources, value, warnings) => {
  const merged = mergeSettings({ ...installed, ...sources }, []);
  expect<string | undefined>(merged.variables["KEELSON_LOG_LEVEL"]).toBe(value);
  expect(merged.warnings).toEqual(warnings.map((text) => expect.stringContaining(text)));
});

test("an adopted member's default directories override the installed ones", () => {
  const sources = { ...installed, installed: { ...dataIn("/a"), KEELSON_WAL_DIR: "/w" }, adopted };
  expect(mergeSettings(sources, []).variables).toMatchObject({ ...dataIn("own"), KEELSON_WAL_DIR: "" });
});

test("a configuration file is inherited unless the flags name one", () => {
  const [inherited, flags] = [file(level("a")), file(level("b"))];
  const sources = { ...fresh, adopted: byHand(inherited) };
  expect(mergeSettings(sources, []).given.configFile).toBe(inherited.configFile);
  expect(mergeSettings({ ...sources, flags }, []).given.configFile).toBe(flags.configFile);
});

test("a password that the unit sets is not stored", () => {
  expect(withPasswords({}, { WEB: "a", APP: "b" }, { APP: "b" })).toEqual({ WEB: "a" });
});
