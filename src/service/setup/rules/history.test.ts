import { expect, test } from "bun:test";
import type { BaselineEntry } from "../../../state/setup";
import type { Baseline } from "./baseline";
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

// The comparison is by JSON, because the order of the fields is stored.
test.each<[string, Fields, Partial<AppliedFile>, Fields]>([
  [
    "a revoked grant may return",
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
    "a deleted user's password does not",
    { grants: "", password: "$1" },
    {},
    { former: ["$1"], applied: ["+"] },
  ],
  ["an unlisted issuer keeps its entry", issuer, { issuersInCluster: [id] }, issuer],
  [
    "a renamed issuer does not",
    issuer,
    { issuersInCluster: [id], revoked },
    { former: ["grant1", "0url"], applied: ["+"] },
  ],
  [
    "the command's password stays known",
    { applied: ["$2"] },
    { listed: only({ password: "$1" }) },
    { password: "$1", applied: ["$2"] },
  ],
  [
    "the file's password releases the command's",
    { applied: ["$2"] },
    { listed: only({ password: "$1" }), usersWithListedPassword: new Set([id]) },
    { password: "$1", former: ["$2"] },
  ],
  [
    "the oldest password is forgotten",
    { password: "$5", former: ["$1", "$2", "$3", "$4"] },
    {},
    { former: ["$2", "$3", "$4", "$5"] },
  ],
])("after the file: %s", (_, before, file, after) => {
  expect(JSON.stringify(baselineAfterFile(only(before), { ...emptyFile, ...file }))).toBe(
    JSON.stringify([{ id, ...after }]),
  );
});

test("listed objects are the last to be forgotten", () => {
  const listed = only({ grants: "" });
  const before = new Map(listed).set("b", { id: "b", grants: "" });
  expect(baselineAfterFile(before, { ...emptyFile, listed }).map((entry) => entry.id)).toEqual(["b", "a"]);
});

test.each<[string, Fields, Fields, Fields]>([
  ["a grant becomes known", { grants: "" }, { grants: "grant1" }, { grants: "", applied: ["grant1"] }],
  ["a password becomes known", { password: "$1" }, { password: "$2" }, { password: "$1", applied: ["$2"] }],
  [
    "the file's password releases the others",
    { password: "$1", applied: ["$2"] },
    { password: "$1" },
    { password: "$1", former: ["$2"] },
  ],
])("after keelson apply: %s", (_, before, listed, after) => {
  expect(JSON.stringify(baselineAfterCommand(only(before), only(listed)))).toBe(
    JSON.stringify([{ id, ...after }]),
  );
});
