import { expect, test } from "bun:test";
import type { Variables } from "../environment-file";
import { optionsOf } from "../settings";
import {
  areChecksStrict,
  areIssuerFilesRequired,
  type BackupChangeFacts,
  type BackupLocations,
  backupLocationsOf,
  type LocationCheck,
  locationChecksOf,
  withoutUnneededAws,
} from "./backups";

const none: BackupLocations = { stored: [], declared: undefined, sources: [] };

test.each<[string, Variables, Partial<BackupLocations>]>([
  ["the setup file declares destinations", {}, { declared: ["/setup"], sources: [] }],
  ["flags override it", { KEELSON_BACKUP_SCHEDULE: "1h", KEELSON_BACKUP_TO: "/a" }, { declared: ["/a"] }],
  ["a disabled schedule has none", { KEELSON_BACKUP_SCHEDULE: "off" }, { declared: [] }],
  ["--restore-from is a source", { KEELSON_RESTORE_FROM: "/a" }, { sources: ["/a"] }],
  [
    "--prevent-empty-start is a source",
    { KEELSON_PEERS: "a,b,c", KEELSON_NAME: "a", KEELSON_PREVENT_EMPTY_START: "/a" },
    { sources: ["/a"] },
  ],
])("backup locations: %s", (_rule, variables, locations) => {
  expect(backupLocationsOf(optionsOf(variables), ["/setup"], [])).toMatchObject(locations);
});

test.each<[string, boolean, Partial<BackupLocations>, Variables]>([
  ["only directories", false, { stored: ["/a"], declared: ["/b"], sources: ["/c"] }, { KEELSON_NAME: "a" }],
  ["an unreadable schedule", true, { stored: undefined }, {}],
  ["a stored bucket", true, { stored: ["s3://a"] }, {}],
  ["a declared bucket", true, { declared: ["s3://a"] }, {}],
  ["a bucket as a source", true, { sources: ["s3://a"] }, {}],
  ["an S3 setting", true, {}, { KEELSON_S3_REGION: "a" }],
  ["--restore-from-file", true, {}, { KEELSON_RESTORE_FROM_FILE: "/a" }],
  ["a command", true, {}, { KEELSON_ENCRYPTION_KEY_COMMAND: "a" }],
])("with %s, new AWS variables are stored: %p", (_rule, isStored, locations, settings) => {
  const installed = { ...settings, AWS_REGION: "installed" };
  const all = { ...installed, AWS_PROFILE: "personal" };
  expect(withoutUnneededAws(all, installed, { ...none, ...locations })).toEqual(isStored ? all : installed);
});

const toA = { KEELSON_BACKUP_TO: "/a" };

test.each<[string, boolean, Partial<BackupChangeFacts>]>([
  ["an upgrade", false, { before: toA, after: toA }],
  ["a first installation", true, { isFirstInstallation: true }],
  ["an adoption", true, { isAdoption: true }],
  ["a new destination", true, { after: toA }],
  ["a removed destination", true, { before: toA }],
  ["new credentials", true, { after: { AWS_PROFILE: "a" } }],
  ["a new setup file", true, { after: { KEELSON_APPLY_FILE: "/a" } }],
  ["an unrelated setting", false, { after: { KEELSON_LOG_LEVEL: "debug" } }],
  ["the removal of an unset setting", false, { after: { KEELSON_BACKUP_TO: "" } }],
  ["a destination in the unit", false, { before: toA, inUnit: toA }],
  ["an override of the unit", true, { before: toA, inUnit: toA, after: { KEELSON_BACKUP_TO: "/b" } }],
])("%s makes the checks strict: %p", (_change, isStrict, facts) => {
  const usual = { isFirstInstallation: false, isAdoption: false, before: {}, after: {}, inUnit: {} };
  expect(areChecksStrict({ ...usual, ...facts })).toBe(isStrict);
});

const write = (location: string): LocationCheck => ({ location, writes: true, isRequired: true });
const optional = (check: LocationCheck): LocationCheck => ({ ...check, isRequired: false });

test.each<[string, Partial<BackupLocations>, LocationCheck[]]>([
  ["a stored destination must work", { stored: ["/a"] }, [write("/a")]],
  ["a replaced one may fail", { stored: ["/a"], declared: ["/b"] }, [write("/b"), optional(write("/a"))]],
  ["a disabled one may fail", { stored: ["/a"], declared: [] }, [optional(write("/a"))]],
  ["a source is only read", { sources: ["/a"] }, [{ ...write("/a"), writes: false }]],
  ["a location is checked once", { stored: ["/a"], declared: ["/a"], sources: ["/a"] }, [write("/a")]],
])("backup checks: %s", (_rule, locations, checks) => {
  expect(locationChecksOf({ ...none, ...locations }, true)).toEqual(checks);
  expect(locationChecksOf({ ...none, ...locations }, false)).toEqual(checks.map(optional));
});

test.each([
  [true, false, true],
  [true, true, false],
  [false, false, false],
])("issuer files (strict: %p, setup file: %p) are required: %p", (isStrict, hasSetupFile, isRequired) => {
  expect(areIssuerFilesRequired(isStrict, hasSetupFile)).toBe(isRequired);
});
