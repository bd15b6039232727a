import { expect, test } from "bun:test";
import { findingOf } from "../doctor";
import type { ClusterReport } from "../report";
import { examineEncryption, judgeBackupEncryption } from "./encryption";

const off = { state: "off", progress: 1, pending: [] };
const done = { ...off, state: "encrypted", masterKeyId: "a", masterKeyVerified: true };
const silent = null;

function findingsOf(reports: readonly (object | null)[], backupSchedule: object | null = null): string {
  const members = reports.map((encryption, at) => ({
    name: `m${at + 1}`,
    figures: encryption === null ? null : { encryption },
    machine: encryption && "encryptionRisks" in encryption ? encryption : undefined,
  }));
  return examineEncryption({ members, backupSchedule } as unknown as ClusterReport)
    .map(findingOf)
    .map(({ state, text }) => `${state}: ${text}`)
    .join("\n");
}

test.each([
  [[off, off], "unknown: Encryption at rest is disabled."],
  [
    [done, done, { ...done, masterKeyId: "b" }],
    "ok: Data directory: encrypted on m1, m2, m3. Master key: a on m1, m2; b on m3.",
  ],
  [
    [done, silent],
    "unknown: Data directory: encrypted on m1; unknown on m2. Master key: a on m1. Do not discard old keys yet: no response from m2.",
  ],
  [
    [done, { ...done, masterKeyVerified: false }],
    "ok: Data directory: encrypted on m1, m2. Master key: a on m1, m2. Do not discard old keys yet: the current key is not verified on m2.",
  ],
  [[done, off, off], "warn: Data directory: encrypted on m1; not encrypted on m2, m3."],
  [[{ ...done, state: "encrypting", progress: 0.999 }], "warn: Data directory: encrypting (99 %) on m1."],
  [[done, { ...done, problem: "master key: down", masterKeyFailing: true }], "warn: m2: master key: down."],
  [[{ ...done, encryptionRisks: [{ risk: "A risk.", fix: "" }] }], "warn: m1: A risk."],
])("the members' encryption settings are assessed (%#)", (reports, text) =>
  expect(findingsOf(reports)).toBe(text),
);

test("unencrypted backups are reported only where some data is encrypted", () => {
  expect(findingsOf([off], {})).toStartWith("unknown:");
  expect(findingsOf([done], {})).toBe(
    "warn: The data directory is encrypted, but the scheduled backups are not.",
  );
  const isAdvisory = (backupSchedule: object) =>
    judgeBackupEncryption(true, backupSchedule).map(({ advisory }) => advisory === true);
  expect([{}, { unencryptedByChoice: true }].flatMap(isAdvisory)).toEqual([false, true]);
  expect(findingsOf([done], { encrypted: true, unencryptedBackups: 0 })).toStartWith("ok:");
  expect(findingsOf([off], { encrypted: true, unencryptedBackups: 2 })).toStartWith(
    "warn: Not encrypted: 2 older backups",
  );
});
