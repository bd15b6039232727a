/** The check of encryption at rest. If some data is encrypted, it reports the data that is not. */
import { type Condition, failed, notChecked, verified, warning } from "../../../base/domain/condition";
import { plural } from "../../../base/text/format";
import type { EncryptionReport } from "../encryption";
import type { EncryptionRisk } from "../encryption-risks";
import { encryptedMembers, masterKeysText, statesText, usesEncryption } from "../encryption-summary";
import type { ReportFacts } from "../report";
import { problemsOr } from "./list";

export type Schedule =
  | {
      readonly encrypted?: boolean;
      readonly unencryptedByChoice?: boolean;
      readonly unencryptedBackups?: number;
    }
  | null
  | undefined;

const check = "encryption";

export const notEncrypted = notChecked(check, "Encryption at rest is disabled.");

export function judgeRisks(prefix: string, risks: readonly EncryptionRisk[]): Condition[] {
  return risks.map(({ risk, fix }) => warning(check, prefix + risk, fix));
}

export function judgeBackupEncryption(isDirectoryEncrypted: boolean, schedule: Schedule): Condition[] {
  if (!schedule) return [];
  const { encrypted = false, unencryptedBackups = 0 } = schedule;
  if (isDirectoryEncrypted && !encrypted) {
    const text = "The data directory is encrypted, but the scheduled backups are not.";
    const fix = "Create a key with keelson keygen --age FILE, and set --backup-recipient";
    return schedule.unencryptedByChoice === true
      ? [warning(check, text, `${fix}.`)]
      : [failed(check, text, `${fix}, or set it to none to keep unencrypted backups.`)];
  }
  if (!encrypted || unencryptedBackups === 0) return [];
  const text = `Not encrypted: ${plural(unencryptedBackups, "older backup")} and the log archive from the same period.`;
  return [
    warning(
      check,
      text,
      "The retention policy will delete these files, sooner if you reduce it. Delete those of an earlier series or at a former destination yourself; the next backup counts them again.",
    ),
  ];
}

function judgeProblem(
  name: string,
  report: Pick<EncryptionReport, "state" | "problem" | "masterKeyFailing">,
): Condition[] {
  if (report.problem === undefined) return [];
  const text = `${name}: ${report.problem}.`;
  const waiting = report.state === "waiting" ? "Check the member's log." : undefined;
  if (report.masterKeyFailing !== true) return [warning(check, text, waiting)];
  // A member that cannot use its master key keeps serving, but cannot restart.
  const fix =
    "The member retries automatically. Do not restart it while the KMS is unavailable, because startup would block.";
  return [{ ...failed(check, text, waiting ?? fix), summary: text }];
}

export function examineEncryption(overview: ReportFacts): Condition[] {
  const members = encryptedMembers(overview);
  const isUsed = usesEncryption(members);
  const known = members.flatMap(({ name, encryption }) => (encryption ? { name, ...encryption } : []));
  const states = new Set(known.map(({ state }) => state));
  const text = `Data directory: ${statesText(members)}.`;
  const fix =
    isUsed && states.has("off")
      ? "All members store the same data, so set a master key either on all members or on none."
      : (states.has("encrypting") || states.has("decrypting")) &&
        "Wait until the conversion is complete. Run keelson status to see the remaining steps.";
  const findings = [
    ...known.flatMap((member) => judgeProblem(member.name, member)),
    ...(fix ? [warning(check, text, fix)] : []),
    ...overview.members.flatMap((member) =>
      judgeRisks(`${member.name || member.id}: `, member.machine?.encryptionRisks ?? []),
    ),
    ...judgeBackupEncryption(isUsed, overview.backupSchedule),
  ];
  const judged = known.length === members.length ? verified : notChecked;
  return problemsOr(findings, isUsed ? judged(check, `${text} ${masterKeysText(members)}`) : notEncrypted);
}
