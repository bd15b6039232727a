import { expect, test } from "bun:test";
import type { BaselineEntry } from "../../../state/setup";
import { type Baseline, valueIdOf } from "./baseline";
import { type AppliedFile, baselineAfterCommand, baselineAfterFile } from "./history";

type Fields = Omit<BaselineEntry, "id">;

const id = "a";
const only = (fields: Fields): Baseline => new Map([[id, { id, ...fields }]]);
const emptyFile: AppliedFile = {
  listed: new Map(),
  revoked: new Map(),
  usersWithListedPassword: new Set(),
  usersInCluster: [],
  issuersInCluster: [],
};
const revoked = new Map([[id, new Set(["grant1"])]]);
const issuer = { grants: "grant1", settings: "url" };

// Compare JSON strings, because the field order affects the stored record.
test.each<[string, Fields, Partial<AppliedFile>, Fields]>([
  [
    "a revoked grant can be granted again",
    { grants: "grant1" },
    { listed: only({ grants: "" }), revoked },
    { grants: "", former: ["grant1"] },
  ],
  [
    "a grant that was already missing stays known",
    { grants: "grant1" },
    { listed: only({ grants: "" }) },
    { grants: "", applied: ["grant1"] },
  ],
  [
    "an unlisted user's password stays known",
    { grants: "", password: "$1" },
    { usersInCluster: [id] },
    { password: "$1", applied: ["+"] },
  ],
  [
    "a deleted user's password becomes a former value",
    { grants: "", password: "$1" },
    {},
    { former: ["$1"], applied: ["+"] },
  ],
  ["an unlisted issuer keeps its entry", issuer, { issuersInCluster: [id] }, issuer],
  [
    "a renamed issuer loses the current values under its old name",
    issuer,
    { issuersInCluster: [id], revoked },
    { former: ["grant1", "0url"], applied: ["+"] },
  ],
  [
    "a password set by keelson apply stays known",
    { applied: ["$2"] },
    { listed: only({ password: "$1" }) },
    { password: "$1", applied: ["$2"] },
  ],
  [
    "setting the file's password allows reuse of one set by keelson apply",
    { applied: ["$2"] },
    { listed: only({ password: "$1" }), usersWithListedPassword: new Set([id]) },
    { password: "$1", former: ["$2"] },
  ],
  [
    "the oldest password is evicted",
    { password: "$5", former: ["$1", "$2", "$3", "$4"] },
    {},
    { former: ["$2", "$3", "$4", "$5"] },
  ],
])("after the file: %s", (_, before, file, after) => {
  expect(JSON.stringify(baselineAfterFile(only(before), { ...emptyFile, ...file }))).toBe(
    JSON.stringify([{ id, ...after }]),
  );
});

test("listed objects are evicted last", () => {
  const listed = only({ grants: "" });
  const before = new Map(listed).set("b", { id: "b", grants: "" });
  expect(baselineAfterFile(before, { ...emptyFile, listed }).map((entry) => entry.id)).toEqual(["b", "a"]);
});

test.each<[string, Fields, Fields, Fields]>([
  [
    "a grant becomes known",
    { grants: "" },
    { grants: "grant1" },
    { grants: "", applied: ["grant1", `=${valueIdOf("+,grant1")}`] },
  ],
  [
    "setting the file's grants ends an earlier removal",
    { grants: "grant1", applied: ["grant2"] },
    { grants: "grant1" },
    { grants: "grant1", former: ["grant2"] },
  ],
  ["a password becomes known", { password: "$1" }, { password: "$2" }, { password: "$1", applied: ["$2"] }],
  [
    "setting the file's password allows reuse of earlier passwords",
    { password: "$1", applied: ["$2"] },
    { password: "$1" },
    { password: "$1", former: ["$2"] },
  ],
])("after keelson apply: %s", (_, before, listed, after) => {
  expect(JSON.stringify(baselineAfterCommand(only(before), only(listed)))).toBe(
    JSON.stringify([{ id, ...after }]),
  );
});
