import { expect, test } from "bun:test";
import {
  bothEdited,
  type ChangedOriginal,
  type CopyVerdict,
  countsAsDeleted,
  decideUpdate,
  groupOf,
  keep,
  refuse,
  take,
  untrustedOriginal,
} from "./copy-updates";

const changed: ChangedOriginal = {
  original: "changed",
  variable: "KEELSON_CERT_FILE",
  isConverted: false,
  equalsCopy: false,
  isCopyEdited: false,
  wasDeleted: false,
  isTrusted: true,
};
const key = { variable: "KEELSON_ENCRYPTION_KEY_FILE" };
const never = refuse("it is never updated automatically");
const recreated = refuse("the original was deleted and created again");

test.each(["missing", "unchanged"] as const)("a copy stays if its original is %s", (original) => {
  expect(decideUpdate({ original })).toEqual(keep);
});

test.each<[string, Partial<ChangedOriginal>, CopyVerdict]>([
  ["a renewed certificate is copied", {}, take],
  ["a master key is refused", key, never],
  ["a cluster secret is refused", { variable: "KEELSON_CLUSTER_SECRET_FILE" }, never],
  ["a restore identity is refused", { variable: "KEELSON_RESTORE_IDENTITY_FILE" }, never],
  ["a configuration file is refused", { isConverted: true }, never],
  ["an edited copy is not overwritten", { isCopyEdited: true }, bothEdited],
  ["a file that was created again is refused", { wasDeleted: true }, recreated],
  ["another user's file is refused", { isTrusted: false }, untrustedOriginal],
  [
    "equal content overrides every refusal",
    { ...key, equalsCopy: true, isCopyEdited: true, wasDeleted: true, isTrusted: false },
    take,
  ],
  ["a key is reported before an edit", { ...key, isCopyEdited: true }, never],
  ["an edit is reported before a deletion", { isCopyEdited: true, wasDeleted: true }, bothEdited],
  ["a deletion is reported before the owner", { wasDeleted: true, isTrusted: false }, recreated],
])("changed original: %s", (_rule, facts, verdict) => {
  expect(decideUpdate({ ...changed, ...facts })).toEqual(verdict);
});

test.each([
  ["a missing file", { originalExists: false, wasDeleted: false, isFollowed: true }, true],
  ["a recreated file is accepted", { originalExists: true, wasDeleted: true, isFollowed: true }, false],
  ["a recreated file is refused", { originalExists: true, wasDeleted: true, isFollowed: false }, true],
  ["a refused change", { originalExists: true, wasDeleted: false, isFollowed: false }, false],
])("the record of a deletion after %s", (_rule, facts, isDeleted) => {
  expect(countsAsDeleted(facts)).toBe(isDeleted);
});

test.each([
  ["KEELSON_KEY_FILE", "KEELSON_CERT_FILE", true],
  ["KEELSON_DISCOVERY_KEY", "KEELSON_DISCOVERY_CERT", true],
  ["KEELSON_PEER_KEY_FILE", "KEELSON_CERT_FILE", false],
])("%s and %s are one group: %p", (first, second, isSame) => {
  expect(groupOf(first) === groupOf(second)).toBe(isSame);
});
