import { expect, test } from "bun:test";
import {
  type CutOverFacts,
  type FailureFacts,
  mayUnfreeze,
  nextStep,
  remainingPreparation,
  type RoundFacts,
  type Step,
} from "./cut-over-rules";

test.each<[string, Partial<RoundFacts>, ReturnType<typeof remainingPreparation>]>([
  ["a long round precedes the comparison", { endedAtMs: 2_001 }, "anotherRound"],
  ["a long round is repeated under a freeze too", { endedAtMs: 2_001, isFrozen: true }, "anotherRound"],
  ["the bulk is compared", {}, "compareBulk"],
  ["the bulk is compared only once", { hasCompared: true }, undefined],
  ["a frozen source is compared at the cut-over", { isFrozen: true }, undefined],
])("preparation: %s", (_, facts, preparation) => {
  const round = { startedAtMs: 0, endedAtMs: 2_000, hasCompared: false, isFrozen: false };
  expect(remainingPreparation({ ...round, ...facts })).toBe(preparation);
});

const told: CutOverFacts = {
  isToldToCutOver: true,
  freezesSource: true,
  isFrozen: false,
  rehearsals: [],
  roundStartedAtMs: 2_000,
  changedAtMs: 0,
};
const short = { durationMs: 499, hasCompared: true };
const long = { durationMs: 500, hasCompared: true };

test.each<[string, Partial<CutOverFacts>, Step]>([
  ["even a frozen source waits for the operator", { isToldToCutOver: false, isFrozen: true }, "follow"],
  ["a frozen source needs no rehearsal", { isFrozen: true }, "cutOver"],
  ["a frozen source needs no pause", { isFrozen: true, freezesSource: false, changedAtMs: 1 }, "cutOver"],
  ["a freeze is rehearsed even if the source is quiet", {}, "rehearse"],
  ["one short rehearsal is enough", { rehearsals: [short] }, "freeze"],
  ["a rehearsal must compare", { rehearsals: [{ ...short, hasCompared: false }] }, "rehearse"],
  ["long rehearsals are repeated", { rehearsals: [long, long, long] }, "rehearse"],
  ["four rehearsals are the limit", { rehearsals: [long, long, long, long] }, "freeze"],
  ["a recent write delays the cut-over", { freezesSource: false, changedAtMs: 1 }, "awaitQuiet"],
  ["a quiet source is cut over", { freezesSource: false }, "cutOver"],
])("step: %s", (_, facts, step) => {
  expect(nextStep({ ...told, ...facts })).toBe(step);
});

test.each<[string, Partial<FailureFacts>, boolean]>([
  ["undoes its own freeze", {}, true],
  ["leaves a writable source alone", { isFrozen: false }, false],
  ["keeps an earlier run's freeze", { wasFrozen: true }, false],
  ["keeps the freeze if the target may be writable", { isFinishing: true }, false],
  ["keeps the freeze for a later run", { isSuperseded: true }, false],
])("a failed run %s", (_, facts, result) => {
  const frozen = { isFrozen: true, wasFrozen: false, isFinishing: false, isSuperseded: false };
  expect(mayUnfreeze({ ...frozen, ...facts })).toBe(result);
});
