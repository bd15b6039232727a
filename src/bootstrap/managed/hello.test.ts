import { expect, test } from "bun:test";
import { helloOf, type ProcessFacts } from "./hello";
import type { Hello } from "./messages";
import { emptyNote, formationOf, options, running, usedNote } from "./test-support";

const starting: ProcessFacts = {
  incarnation: "a",
  note: usedNote,
  volumeState: "used",
  memberId: undefined,
  restoreSource: undefined,
  restoredData: undefined,
  idleLog: undefined,
  hasRivals: false,
  hasBegunForceCheck: false,
  waiting: undefined,
  trouble: undefined,
  cluster: undefined,
};
const busy = { reason: "busy", message: "" } as const;
const conflict = { reason: "other-cluster", message: "" } as const;
const retired = { cause: "removed", reason: "" } as const;

test.each<[string, Partial<ProcessFacts>, keyof Hello, unknown]>([
  ["a used volume is starting", {}, "isStarting", true],
  ["an empty volume is not starting", { volumeState: "empty" }, "isStarting", false],
  ["a waiting process is not starting", { waiting: busy }, "isStarting", false],
  ["a member with unusable data is not starting", { trouble: retired }, "isStarting", false],
  ["a running member is not starting", { cluster: running("a").cluster }, "isStarting", undefined],
  [
    "a founder is not empty",
    { volumeState: "empty", note: { ...emptyNote, founded: formationOf("a") } },
    "volume",
    "used",
  ],
  ["a member with rivals is foreign", { hasRivals: true }, "isForeign", true],
  ["a conflicting restore is foreign", { restoredData: "x", waiting: conflict }, "isForeign", true],
  ["other conflicts are not foreign", { waiting: conflict }, "isForeign", undefined],
  ["a force check is under way", { hasBegunForceCheck: true, waiting: busy }, "isForcing", true],
  ["a force check is over", { hasBegunForceCheck: true }, "isForcing", undefined],
  [
    "a removed member reports its removal",
    { note: { ...usedNote, retired } },
    "removed",
    { clusterId: "ours", memberId: "a" },
  ],
])("hello: %s", (_, facts, field, value) => {
  expect<unknown>(helloOf({ ...starting, ...facts }, options)[field]).toEqual(value);
});
