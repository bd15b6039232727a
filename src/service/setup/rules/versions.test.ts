import { expect, test } from "bun:test";
import { chooseAction, chooseTrialAction, type FileFacts, judgeComparison } from "./versions";

const behind: FileFacts = {
  isInEffect: false,
  isUnchanged: false,
  upToDateMembers: ["m1"],
  wasUpToDate: false,
  isOutdated: false,
  undoesRestore: false,
  extendedAfterRemoval: [],
  lacksAuthentication: false,
  isFromCommand: false,
};
const recovered = { upToDateMembers: [] };
const orphaned = { upToDateMembers: [], isUnchanged: true };
const reverted = { isUnchanged: true, isFromCommand: true };

test.each([
  // file, facts, action at the start, action of a comparison
  ["the version in effect", { isInEffect: true }, "skip", "skip"],
  [
    "the version in effect while required authentication is disabled",
    { isInEffect: true, isUnchanged: true, lacksAuthentication: true },
    "apply",
    "apply",
  ],
  ["an unchanged file", { isUnchanged: true, lacksAuthentication: true }, "skip", "skip"],
  ["an edit of the version in effect", { wasUpToDate: true, isOutdated: true }, "apply", "apply"],
  ["an edit of another version", { lacksAuthentication: true }, "wait", "apply"],
  ["a new file after a recovery", recovered, "apply", "apply"],
  ["an outdated file after a recovery", { ...recovered, isOutdated: true }, "wait", "apply"],
  ["a file that takes away what was restored", { ...recovered, undoesRestore: true }, "wait", "apply"],
  ["an unchanged file beside an orphaned version", orphaned, "skip", "skip"],
  ["an unchanged file that keelson apply has gone back to", reverted, "skip", "apply"],
  ["the orphaned version itself", { ...orphaned, isInEffect: true }, "skip", "skip"],
] as const)("the action for %s", (_, change, atStart, onTrial) => {
  const file = { ...behind, ...change };
  expect([chooseAction(file), chooseTrialAction(file)]).toEqual([atStart, onTrial]);
});

test.each([
  ["an edit that changes nothing", { wasUpToDate: true }, {}, "record"],
  ["an edit with changes", { wasUpToDate: true }, { hasChanges: true }, "changes-pending"],
  ["changes and an unread password", {}, { hasChanges: true, hasUnreadPassword: true }, "changes-pending"],
  ["an unread password", {}, { hasUnreadPassword: true }, "password-not-read"],
  ["a member that is behind", {}, {}, "not-in-effect"],
  ["a member that is behind, and has the file of keelson apply", { isFromCommand: true }, {}, "record"],
  ["an outdated file that the cluster matches", { ...recovered, isOutdated: true }, {}, "record"],
  ["a version that keelson apply has undone", reverted, {}, "record"],
  ["a change after that command", reverted, { hasChanges: true }, "not-in-effect"],
] as const)("the comparison for %s", (_, file, trial, outcome) => {
  expect(
    judgeComparison({ ...behind, ...file }, { hasChanges: false, hasUnreadPassword: false, ...trial }),
  ).toBe(outcome);
});
