import { expect, test } from "bun:test";
import {
  type DifferingCopy,
  isObsolete,
  isPathFree,
  mayUndoLaterChange,
  type Occupant,
  type Placement,
  type PlacementFacts,
  placementOf,
  secretVariable,
} from "./copy-placement";

const certificate = "KEELSON_CERT_FILE";
const masterKey = "KEELSON_ENCRYPTION_KEY_FILE";

test.each<[string, Partial<PlacementFacts>, Placement]>([
  ["an ordinary file", {}, "copy unless readable"],
  ["a hidden file", { isVisibleToService: false }, "copy"],
  ["the cluster secret", { variable: secretVariable }, "copy"],
  ["an installed cluster secret", { variable: secretVariable, path: "/etc/keelson/a" }, "in place"],
  ["a key on another disk", { isKeyOnOtherDisk: true }, "in place"],
  ["a hidden key on another disk", { isKeyOnOtherDisk: true, isVisibleToService: false }, "copy"],
])("the placement of %s", (_file, facts, placement) => {
  const usual = { variable: certificate, path: "/srv/a", isVisibleToService: true, isKeyOnOtherDisk: false };
  expect(placementOf({ ...usual, ...facts })).toBe(placement);
});

test.each<[string, Partial<DifferingCopy>, boolean]>([
  ["a later edit is protected", {}, true],
  ["an earlier edit is not", { isCopyNewer: false }, false],
  ["an unedited copy is not", { isCopyEdited: false }, false],
  ["a master key needs no protection", { variable: masterKey }, false],
  [
    "the secret is always protected",
    { variable: secretVariable, isCopyEdited: false, isCopyNewer: false },
    true,
  ],
])("differing copy: %s", (_rule, facts, isRefused) => {
  expect(mayUndoLaterChange({ variable: certificate, isCopyEdited: true, isCopyNewer: true, ...facts })).toBe(
    isRefused,
  );
});

test.each<[string, Occupant, boolean]>([
  [masterKey, "nothing, or the same content", true],
  [masterKey, "unedited copy of the same original", false],
  [certificate, "unedited copy of the same original", true],
  [certificate, "used copy of another original", false],
  [certificate, "other content", false],
])("%s may replace %s: %p", (variable, occupant, isFree) => {
  expect(isPathFree(variable, occupant)).toBe(isFree);
});

test.each([
  ["an unused copy", true, certificate, "/etc/keelson/old"],
  ["a used copy", false, certificate, "/etc/keelson/certs/a"],
  ["a directory with a used file", false, "KEELSON_CERTS_DIR", "/etc/keelson/certs"],
  ["a file elsewhere", false, certificate, "/srv/old"],
  ["an old master key", false, masterKey, "/etc/keelson/old"],
  ["the environment file", false, "KEELSON_CONFIG_FILE", "/etc/keelson/keelson.env"],
  ["a file of the unit", false, "SSL_CERT_FILE", "/etc/keelson/ca"],
])("%s is obsolete: %p", (_file, expected, variable, path) => {
  const inUnit = { SSL_CERT_FILE: "/etc/keelson/ca" };
  expect(isObsolete({ variable, path }, ["/etc/keelson/certs/a"], inUnit)).toBe(expected);
});
