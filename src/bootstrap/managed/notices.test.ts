import { expect, test } from "bun:test";
import { type NoticeFacts, noticesOf } from "./notices";

const learner: NoticeFacts = {
  name: "a",
  dataDirectory: "/data",
  unreachableAt: undefined,
  isVoter: false,
  isStuck: false,
  requiredBytes: undefined,
  outsider: undefined,
  keptFolders: [],
};

test.each<[string, Partial<NoticeFacts>, string[]]>([
  ["none without a problem", {}, []],
  ["a snapshot that does not fit", { requiredBytes: 1 }, ["disk"]],
  ["none for the disk of a voter", { isVoter: true, isStuck: true }, []],
  [
    "all in order",
    { unreachableAt: "url", isStuck: true, outsider: "b", keptFolders: ["kept"] },
    ["unreachable", "disk", "other-cluster", "not-empty"],
  ],
])("notices: %s", (_, facts, reasons) => {
  expect<string[]>(noticesOf({ ...learner, ...facts }).map(({ reason }) => reason)).toEqual(reasons);
});
