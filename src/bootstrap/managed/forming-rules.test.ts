import { expect, test } from "bun:test";
import type { Waiting } from "../../member/managed/protocol";
import {
  formationToFollow,
  formingDelay,
  type FormingFacts,
  formingObstacle,
  type FormingStep,
  nextFormingStep,
  proposedRestore,
} from "./forming-rules";
import type { NodeOptions } from "./io";
import type { Formation, Hello } from "./messages";
import type { PeerSurvey } from "./survey";
import { emptyNote, formationOf, options, peer, surveyOf, urlOf } from "./test-support";
import type { VolumeNote } from "./volume";

/** Three empty volumes, with changes to the answer of "c". */
const withC = (c: Partial<Hello>, more?: Partial<PeerSurvey>) =>
  surveyOf([peer("a"), peer("b"), peer("c", c)], more);
const ready: FormingFacts = {
  options,
  incarnation: "a",
  survey: withC({}),
  restoredData: undefined,
  restoreSource: undefined,
  isClaimed: false,
  seen: undefined,
};
const recovering = { ...options, isRecovering: true };
const unreachable = withC({}, { failures: new Map([[urlOf("d"), "timed out"]]) });
const seen = { peers: options.peers, voterUrls: [urlOf("d")] };

// Each row but the last also violates a later rule, to test which rule takes precedence.
test.each<[string, Partial<FormingFacts>, string]>([
  [
    "another restore",
    { restoredData: "x", survey: withC({ volume: "used", restoredData: "y" }) },
    "a different snapshot",
  ],
  ["data", { survey: withC({ volume: "used" }), isClaimed: true }, "c has data"],
  ["an announcement", { isClaimed: true, options: recovering }, "an existing one"],
  ["a forced recovery", { options: recovering, survey: unreachable }, "--force-new-cluster-on"],
  ["an unreachable peer", { survey: unreachable, incarnation: "x" }, "no response"],
  ["not being listed", { incarnation: "x", survey: withC({ volume: "unknown" }) }, "does not include"],
  ["a starting peer", { survey: withC({ volume: "unknown", volumeId: "b" }) }, "waiting for c to start"],
  ["a copied volume", { survey: withC({ volumeId: "b", name: "b" }) }, "the same volume"],
  ["a duplicate name", { survey: withC({ name: "b", peerUrls: [urlOf("b")] }) }, "are named b"],
  ["a duplicate URL", { survey: withC({ peerUrls: [urlOf("b")], size: 5 }) }, "the same peer URL"],
  ["another size", { survey: surveyOf([peer("a"), peer("b", { size: 5 })]) }, "but differs on b"],
  [
    "too few peers",
    { survey: surveyOf([peer("a"), peer("b")]), restoreSource: "s3" },
    "resolves to 2 members",
  ],
  ["another source", { restoreSource: "s3", seen }, "--restore-from differs"],
  ["an earlier voter", { seen }, "previously contacted"],
])("an obstacle: %s", (_, facts, text) => {
  expect(formingObstacle({ ...ready, ...facts })?.message).toContain(text);
});

test.each<[string, Partial<FormingFacts>]>([
  ["empty volumes", {}],
  ["the same offline restore", { restoredData: "x", survey: withC({ volume: "used", restoredData: "x" }) }],
  ["a different --restore-from with an offline restore", { restoredData: "x", restoreSource: "s3" }],
  ["an earlier voter from another --peers", { seen: { ...seen, peers: "d" } }],
])("no obstacle: %s", (_, facts) => {
  expect(formingObstacle({ ...ready, ...facts })).toBeUndefined();
});

test.each<[string, Partial<NodeOptions>, number, string]>([
  ["DNS comes first", { settleMs: 1_000 }, 999, "DNS records"],
  ["listening comes next", { settleMs: 1_000 }, 1_499, "listening"],
  ["none after both periods", {}, 1_500, "none"],
  ["a single member listens longer", { size: 1 }, 2_999, "listening"],
])("the delay: %s", (_, flags, elapsedMs, text) => {
  const delay = formingDelay(
    { ...ready, options: { ...options, ...flags } },
    { stableMs: elapsedMs, listenedMs: elapsedMs },
  );
  expect(delay?.message ?? "none").toContain(text);
});

const formation = formationOf("a", "b");
const other = formationOf("a", "c");
const restore = { source: "s3", point: "1" };

test.each<[string, string, Formation, unknown]>([
  ["the first founder chooses it", "a", formation, "choose"],
  ["the others wait", "b", formation, expect.objectContaining({ reason: "restore" })],
  ["the others adopt it", "b", { ...formation, restore }, { ...formation, restore }],
  ["it is chosen again for other founders", "a", { ...other, restore }, "choose"],
])("the restore point: %s", (_, incarnation, proposal, expected) => {
  const survey = surveyOf([peer("a", { promise: { formation: proposal, isWithdrawn: false } }), peer("b")]);
  expect<unknown>(proposedRestore({ ...ready, incarnation, survey }, "s3")).toEqual(expected);
});

const promised = { ...emptyNote, promise: { formation, isWithdrawn: false } };
const withdrawn = { ...emptyNote, promise: { formation, isWithdrawn: true } };
const bound = peer("b", { promise: promised.promise });
const released = peer("b", { promise: withdrawn.promise });
const obstacle: Waiting = { reason: "discovery", message: "" };
const waitsTo = (text: string): FormingStep => ({
  waiting: { reason: "forming", message: expect.stringContaining(text) },
});

test.each<[string, VolumeNote, Formation | Waiting, Hello[], FormingStep]>([
  ["wait at an obstacle", emptyNote, obstacle, [], { waiting: obstacle }],
  ["promise before founding", emptyNote, formation, [bound], { note: promised }],
  ["renew before founding", withdrawn, formation, [bound], { note: promised }],
  ["wait for all promises", promised, formation, [released], waitsTo("agree")],
  ["found", promised, formation, [bound], { note: { ...emptyNote, founded: formation } }],
  ["withdraw at an obstacle", promised, obstacle, [bound], { note: withdrawn, waiting: obstacle }],
  ["withdraw before forgetting", promised, other, [released], { note: withdrawn }],
  ["wait for a bound founder", withdrawn, other, [bound], waitsTo("abandon")],
  ["wait for an unreachable founder", withdrawn, other, [], waitsTo("abandon")],
  ["report an obstacle first", withdrawn, obstacle, [bound], { waiting: obstacle }],
  ["forget after all have withdrawn", withdrawn, obstacle, [released], { note: emptyNote }],
  ["forget after a wipe", withdrawn, other, [peer("b", { volumeId: "new" })], { note: emptyNote }],
])("the next step: %s", (_, note, wanted, hellos, step) => {
  expect(nextFormingStep(note, wanted, surveyOf(hellos))).toEqual(step);
});

test.each<[string, VolumeNote, string | undefined, Formation, boolean]>([
  ["even after a withdrawal", withdrawn, undefined, formation, true],
  ["not without this volume", emptyNote, undefined, formationOf("b"), false],
  ["not with other data", promised, "x", formation, false],
  ["not if another formation was promised", withdrawn, undefined, other, false],
])("a founded cluster is followed: %s", (_, note, restoredData, founded, follows) => {
  const survey = surveyOf([peer("b", { founded })]);
  expect(formationToFollow(note, restoredData, survey)).toBe(follows ? founded : undefined);
});
