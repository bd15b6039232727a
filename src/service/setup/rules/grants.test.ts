import { expect, test } from "bun:test";
import type { Permission } from "../../../proto/gen/etcd/auth_pb";
import { permissionOf } from "../sections/roles";
import {
  permissionGrants,
  permissionsToMerge,
  roleGrants,
  rolesToMerge,
  ruleGrants,
  withoutDeletedRoles,
} from "./grant-kinds";
import { addsAfterRemoval, chooseObjectAction, type GrantFacts, mergeGrants } from "./grants";
import { accessByName, formatRules, parseRule, words } from "./test-support";

function factsOf<Grant>(
  parse: (text: string) => Grant,
  previous: string,
  cluster: string,
  file: string,
): GrantFacts<Grant> {
  const identified = (text: string) => words(text).map((id) => ({ id, grant: parse(id) }));
  const previousIds = new Set(words(previous));
  return {
    inFile: identified(file),
    inCluster: identified(cluster),
    previousIds,
    knownIds: previousIds,
    widenedIds: new Set(),
  };
}

test.each([
  [false, false, "take-from-file"],
  [false, true, "take-from-file"],
  [true, false, "keep-deleted"],
  [true, true, "merge-grants"],
] as const)("an object (known: %p, in the cluster: %p): %s", (isKnown, isInCluster, action) => {
  expect(chooseObjectAction({ isKnown, isInCluster })).toBe(action);
});

// The role "ab" is narrower than "a".
test.each([
  // rule, previous file, cluster, file, granted, withheld, revoked
  ["a new one is granted", "a", "a", "a b", "a b", "", ""],
  ["a dropped one is revoked", "a b", "a b", "a", "a", "", "b"],
  ["a role granted outside the file is revoked", "a", "a ab", "a", "a", "", "ab"],
  ["a removed one stays removed", "a b", "a", "a b", "a", "b", ""],
  ["a narrower replacement stays", "a", "ab", "a", "ab", "a", ""],
  ["a replacement is revoked when the file drops the original", "a", "ab", "", "", "", "ab"],
  ["an unrelated replacement is revoked", "a", "b", "a", "", "a", "b"],
  ["one from the previous file is not a replacement", "a ab", "ab", "a", "", "a", "ab"],
  ["a widened role is reset to the file's", "ab", "a", "ab", "ab", "", "a"],
  ["root is wider than any other", "a", "root", "a", "a", "", "root"],
  ["a narrower replacement widens no other role", "a abc", "ab", "a abc", "ab", "a abc", ""],
  ["the file can narrow one after a removal", "a b", "a", "ab", "ab", "", "a"],
  ["a widened one does not withhold a new one", "ab", "a", "ab b", "ab b", "", "a"],
  ["an empty one is never widened", "none", "a", "none", "", "none", "a"],
])("roles of a user: %s", (_, previous, cluster, file, granted, withheld, revoked) => {
  expect(mergeGrants(factsOf(String, previous, cluster, file), roleGrants(accessByName))).toEqual({
    granted: words(granted),
    withheld: words(withheld),
    revokedIds: new Set(words(revoked)),
  });
});

test("a removed grant stays removed if only keelson apply has set it", () => {
  const facts = { ...factsOf(String, "", "", "a"), knownIds: new Set(["a"]) };
  expect(mergeGrants(facts, roleGrants(accessByName)).granted).toEqual([]);
});

function parsePermission(text: string): Permission {
  const [prefix, access] = text.split(":") as [string, "read" | "write" | "readwrite"];
  return permissionOf({ prefix, access });
}

test.each([
  // rule, previous file, cluster, file, granted
  ["reduced access is kept", "a:readwrite", "a:read", "a:readwrite", "a:read"],
  ["widened access is reset", "a:read", "a:readwrite", "a:read", "a:read"],
  ["writing does not replace reading", "a:read", "a:write", "a:read", ""],
  [
    "the file takes precedence for the same range",
    "a:readwrite",
    "ab:readwrite",
    "a:readwrite ab:write",
    "ab:write",
  ],
  ["narrowing overrides widening", "ab:readwrite", "ab:read a:readwrite", "ab:readwrite", "ab:read"],
])("permissions of a role: %s", (_, previous, cluster, file, granted) => {
  const merged = mergeGrants(factsOf(parsePermission, previous, cluster, file), permissionGrants);
  expect(merged.granted).toEqual(words(granted).map(parsePermission));
});

test.each([
  // rule, unchanged file, cluster, granted
  ["a replacement keeps the position", "x:root y:b", "y:b x:a", "x:a y:b"],
  ["one for other tokens is not a replacement", "x:root", "y:a", ""],
  ["one for other tokens widens nothing", "x:a", "y:root", ""],
  ["a widened rule is reset, even to no access", "x:none", "x:a", "x:none"],
])("rules of an issuer: %s", (_, file, cluster, granted) => {
  const merged = mergeGrants(factsOf(parseRule, file, cluster, file), ruleGrants(accessByName));
  expect(formatRules(merged.granted)).toBe(granted);
});

test("a missing user or role is treated as deleted, except for root", () => {
  expect([rolesToMerge("root", undefined), permissionsToMerge("root", undefined)]).toEqual([["root"], []]);
  expect([rolesToMerge("web", undefined), permissionsToMerge("web", undefined)]).toEqual([
    undefined,
    undefined,
  ]);
});

test("a deleted role is not granted", () => {
  expect(withoutDeletedRoles(["c", "b", "a"], new Set(["a", "c"]))).toEqual(["a", "c"]);
});

test.each([
  // previous file, cluster, file
  ["a", "", "b", true],
  ["a b", "b", "c", true],
  ["ab b", "ab", "a", true],
  ["a b", "a", "ab", false],
  ["a b", "a", "", false],
  ["ab", "a", "ab b", false],
  ["a", "a", "b", false],
])(
  "roles %p, changed to %p, and then edited to %p, add access after a removal: %p",
  (previous, cluster, file, adds) => {
    const [facts, kind] = [factsOf(String, previous, cluster, file), roleGrants(accessByName)];
    expect(addsAfterRemoval(facts, mergeGrants(facts, kind), kind)).toBe(adds);
  },
);
