/** The doctor's check of encryption at rest. If some data is encrypted, it reports the data that is not. */
import { plural } from "../../../base/text/format";
import type { EncryptionRisk } from "../encryption-risks";
import { encryptedMembers, masterKeysText, statesText, usesEncryption } from "../encryption-summary";
import type { ReportFacts } from "../report";
import { type Finding, ok, problemsOr, unknown, warn } from "./findings";

export type Schedule =
  { readonly encrypted?: boolean; readonly unencryptedBackups?: number } | null | undefined;

const check = "encryption";

export const notEncrypted = unknown(check, "Encryption at rest is disabled.");

export function judgeRisks(prefix: string, risks: readonly EncryptionRisk[]): Finding[] {
  return risks.map(({ risk, fix }) => warn(check, prefix + risk, fix));
}

export function judgeBackupEncryption(isDirectoryEncrypted: boolean, schedule: Schedule): Finding[] {
  if (!schedule) return [];
  const { encrypted = false, unencryptedBackups = 0 } = schedule;
  if (isDirectoryEncrypted && !encrypted) {
    const fix = "Create a key with keelson keygen --age FILE, and set --backup-recipient.";
    return [warn(check, "The data directory is encrypted, but the scheduled backups are not.", fix)];
  }
  if (!encrypted || unencryptedBackups === 0) return [];
  const text = `Not encrypted: ${plural(unencryptedBackups, "older backup")} and the log archive from the same period.`;
  return [
    warn(
      check,
      text,
      "The retention policy will delete these files. To delete them sooner, reduce the retention of the backup schedule.",
    ),
  ];
}

export function examineEncryption(overview: ReportFacts): Finding[] {
  const members = encryptedMembers(overview);
  const isUsed = usesEncryption(members);
  const known = members.filter(({ isKnown }) => isKnown);
  const states = new Set(known.map(({ encryption }) => encryption?.state ?? "off"));
  const text = `Data directory: ${statesText(members)}.`;
  const findings = [
    ...known.flatMap(({ name, encryption }) => {
      if (encryption?.problem === undefined) return [];
      const fix =
        encryption.state === "waiting"
          ? "Complete the upgrade and check the member's log."
          : encryption.problem.startsWith("master key")
            ? "The member retries automatically. Do not restart it while the KMS is unavailable, because startup would block."
            : "The member continues automatically once the cause is fixed.";
      return [warn(check, `${name}: ${encryption.problem}.`, fix)];
    }),
    ...(isUsed && states.has("off")
      ? [
          warn(
            check,
            text,
            "All members store the same data, so set a master key either on all members or on none.",
          ),
        ]
      : states.has("encrypting") || states.has("decrypting")
        ? [
            warn(
              check,
              text,
              "Wait until the conversion is complete. Run keelson status to see the remaining steps.",
            ),
          ]
        : []),
    ...overview.members.flatMap((member) =>
      judgeRisks(`${member.name || member.id}: `, member.machine?.encryptionRisks ?? []),
    ),
    ...judgeBackupEncryption(isUsed, overview.backupSchedule),
  ];
  const judged = known.length === members.length ? ok : unknown;
  return problemsOr(findings, isUsed ? judged(check, `${text} ${masterKeysText(members)}`) : notEncrypted);
}
