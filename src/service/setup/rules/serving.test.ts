import { expect, test } from "bun:test";
import type { Setup } from "../setup";
import {
  attemptsFile,
  fileToCompare,
  mayCompare,
  type MemberFiles,
  requiredSupport,
  servesEarly,
} from "./serving";

const starting = {
  isSettled: false,
  lacksAuthentication: false,
  hasOlderMember: false,
  hasLeader: true,
  hasWaitedInVain: false,
  isRejectedAndEdited: false,
};
const open = { lacksAuthentication: true };

test.each([
  ["waits for its first attempt", {}, false],
  ["serves without a leader", { hasLeader: false }, true],
  ["serves after a failed attempt", { hasWaitedInVain: true }, true],
  ["waits for authentication regardless", { ...open, hasLeader: false, hasWaitedInVain: true }, false],
  ["does not wait for an upgrade", { ...open, hasOlderMember: true, hasWaitedInVain: true }, true],
])("a starting member %s", (_, change, serves) => {
  expect(servesEarly({ ...starting, ...change })).toBe(serves);
});

test.each([
  // file, facts, attempts, may compare
  ["an unsettled file", {}, true, true],
  ["a settled file", { ...open, isSettled: true }, false, true],
  ["a corrected file", { isRejectedAndEdited: true }, false, true],
  ["a corrected file that must enable authentication", { ...open, isRejectedAndEdited: true }, true, false],
])("attempts and comparisons for %s", (_, change, attempts, compares) => {
  const facts = { ...starting, ...change };
  expect([attemptsFile(facts), mayCompare(facts)]).toEqual([attempts, compares]);
});

const first: Setup = { protectedPrefixes: ["first/"] };
const edit: Setup = { protectedPrefixes: ["edit/"] };

test.each<[string, Partial<MemberFiles>, Setup | undefined]>([
  ["nothing has changed", {}, undefined],
  ["it is edited", { onDisk: edit }, edit],
  ["the edit is recorded", { onDisk: edit, recorded: edit }, undefined],
  ["it cannot be read", { onDisk: undefined }, undefined],
  ["it is being applied", { isSettled: false, recorded: undefined }, undefined],
  ["it is waiting", { recorded: undefined, onDisk: undefined }, first],
  ["it is waiting and edited", { recorded: undefined, onDisk: edit }, edit],
  ["a restore has removed the record", { hasOwnRecord: false, onDisk: undefined, recorded: edit }, edit],
])("the file to compare if %s", (_, change, expected) => {
  const files = { atStart: first, onDisk: { ...first }, recorded: first };
  expect(fileToCompare({ ...files, isSettled: true, hasOwnRecord: true, ...change })).toEqual(expected);
});

const issuer = { name: "corp", url: "https://login.example.com", audience: "keelson", rules: [] };

test.each<[string, string, Setup]>([
  ["no issuer", "0.3.0", {}],
  ["an issuer", "0.4.0", { issuers: [issuer] }],
  ["scopes", "0.5.0", { issuers: [{ ...issuer, scopes: [] }] }],
])("a file with %s requires release %s", (_, release, setup) => {
  expect(requiredSupport(setup).release).toBe(release);
});
