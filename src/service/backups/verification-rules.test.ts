import { expect, test } from "bun:test";
import type { Obstacle, Verifications } from "../../state/backup-records";
import { afterVerification, chooseObstacle, noIdentity, type VerificationFacts } from "./verification-rules";

const byChecksum = { atMs: 1, problem: "old", needsRestore: false };
const byRestore = { ...byChecksum, needsRestore: true };
const result = { sound: false, problem: "new" };
const failed = (needsRestore: boolean) => ({
  triedAtMs: 9,
  failure: { atMs: 9, needsRestore, problem: "new" },
});

test.each<[string, Verifications["failure"], Partial<VerificationFacts>, Verifications]>([
  ["a wrong checksum", undefined, { result }, failed(false)],
  ["a failed restore", undefined, { result, isRestore: true }, failed(true)],
  ["a wrong checksum after a failed restore", byRestore, { result }, failed(true)],
  ["a failure replaces a concurrent one", byChecksum, { result, knownFailure: undefined }, failed(false)],
  ["matching checksums clear a checksum failure", byChecksum, {}, { failure: undefined }],
  ["checksums do not clear a failed restore", byRestore, {}, {}],
  [
    "a successful restore clears a failed restore",
    byRestore,
    { isRestore: true },
    { passedAtMs: 9, failure: undefined, obstacle: undefined },
  ],
  ["a concurrent failure is not cleared", byChecksum, { isRestore: true, knownFailure: undefined }, {}],
])("verification: %s", (_, failure, facts, expected) => {
  const passed = { result: { sound: true }, isRestore: false, atMs: 9, knownFailure: failure };
  expect(afterVerification({ failure }, { ...passed, ...facts })).toStrictEqual(expected);
});

const obstacle = (reason: string): Obstacle => ({ reason, isConfigured: false });

test.each<[string, Obstacle[], string]>([
  ["no answer", [], "no member has responded"],
  ["all lack the identity", [noIdentity, noIdentity, noIdentity], "no member has their identity"],
  ["an answer is missing", [noIdentity, noIdentity], "may have their identity"],
  ["the last specific reason", [obstacle("disk"), obstacle("memory"), noIdentity], "memory"],
  ["a specific reason precedes a missing answer", [obstacle("disk"), noIdentity], "disk"],
])("obstacle: %s", (_, answers, reason) => {
  expect(chooseObstacle(answers, 3).reason).toContain(reason);
});
