import { expect, test } from "bun:test";
import { checksumsOf, recipientsChecksum } from "../../../state/backup-records";
import { chooseRecipients } from "./recipients";
import { words } from "./test-support";

test.each([
  // rule, previous file, cluster, file, action
  ["equal lists need no change", "a", "a", "a", "unchanged"],
  ["an edit replaces the recipients", "a", "b", "c", "take-from-file"],
  ["an unchanged list undoes nothing", "a", "a b", "a", "keep-current"],
  ["one removed recipient blocks the list", "a", "a", "b removed", "keep-current"],
  ["encryption is not disabled", "a", "a", "", "keep-current"],
  ["enabling encryption takes precedence", "removed", "", "removed", "take-from-file"],
] as const)("%s", (_, previous, cluster, file, action) => {
  const history = {
    previousChecksum: recipientsChecksum(previous),
    removedChecksums: checksumsOf(["removed"]),
  };
  expect(chooseRecipients({ inFile: words(file), inCluster: words(cluster), ...history })).toBe(action);
});
