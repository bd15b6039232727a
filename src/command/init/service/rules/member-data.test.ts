import { expect, test } from "bun:test";
import {
  type AbandonedDataFacts,
  checkAbandonedData,
  checkMissingData,
  type Findings,
  type MissingDataFacts,
} from "./member-data";

const accepted: Findings = { warnings: [] };
const refused = (text: string): Findings => ({ problem: expect.stringContaining(text), warnings: [] });
const warned = (text: string): Findings => ({ warnings: [expect.stringContaining(text)] });

const inPlace: AbandonedDataFacts = {
  targets: ["/data"],
  kept: ["/data"],
  hasData: true,
  earlier: [],
  installed: [],
  nearby: [],
  bypassedLog: undefined,
};
const empty = { hasData: false };
const abandonsA = refused("/a belongs to a member");

test.each<[string, Partial<AbandonedDataFacts>, Findings]>([
  ["a new member starts empty", empty, accepted],
  ["data that is moved is kept", { earlier: ["/a"], nearby: ["/a"], kept: ["/data", "/a"] }, accepted],
  ["the member must keep all its directories", { earlier: ["/data", "/a"] }, abandonsA],
  ["installed data prevents an empty start", { ...empty, installed: ["/a"] }, abandonsA],
  ["nearby data prevents an empty start", { ...empty, nearby: ["/a"] }, abandonsA],
  ["a member with data ignores other installed data", { installed: ["/a"] }, accepted],
  ["a member with data is warned of nearby data", { nearby: ["/a"] }, warned("/a contains data")],
  ["the log must not be bypassed", { bypassedLog: "/a" }, abandonsA],
  ["the member's data is reported first", { ...empty, earlier: ["/a"], installed: ["/b"] }, abandonsA],
  ["installed data comes before nearby data", { ...empty, installed: ["/a"], nearby: ["/b"] }, abandonsA],
  ["nearby data comes before the log", { ...empty, nearby: ["/a"], bypassedLog: "/b" }, abandonsA],
])("abandoned data: %s", (_rule, facts, findings) => {
  expect({ ...accepted, ...checkAbandonedData({ ...inPlace, ...facts }) }).toEqual(findings);
});

const installed: MissingDataFacts = {
  dataDirectory: "/data",
  missingMount: undefined,
  wasInstalled: true,
  requestsRestore: false,
  directoryExists: true,
  hasData: true,
  isMemberRunning: false,
};
const missing = { ...empty, directoryExists: false };
const unmounted = { missingMount: "/data" };

test.each<[string, Partial<MissingDataFacts>, Findings]>([
  ["data in place is accepted", {}, accepted],
  ["data beneath a mount point is refused", unmounted, refused("not mounted")],
  ["a restore needs the mount too", { ...unmounted, requestsRestore: true }, refused("not mounted")],
  ["the mount is reported before the directory", { ...unmounted, ...missing }, refused("not mounted")],
  ["a missing directory is refused", missing, refused("does not exist")],
  ["a running member needs it too", { ...missing, isMemberRunning: true }, refused("does not exist")],
  ["a first installation needs no directory", { ...missing, wasInstalled: false }, accepted],
  ["a restore needs no directory", { ...missing, requestsRestore: true }, accepted],
  ["a wipe gets a warning", empty, warned("has no data")],
  ["a running member may be waiting for its data", { ...empty, isMemberRunning: true }, accepted],
])("missing data: %s", (_rule, facts, findings) => {
  expect({ ...accepted, ...checkMissingData({ ...installed, ...facts }) }).toEqual(findings);
});
