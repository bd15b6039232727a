/** Writes what the table of conditions defines into the alert rules. The rest of that file is edited by hand. */
import { conditionTable, entryOf, isAboutAvailability } from "../base/domain/condition-table";
import { quotaWarningRatio } from "../base/domain/quota";

const { certificates, disk, space } = conditionTable;

/** The number at the end of each rule's expression. */
const thresholds = {
  SlowDisk: disk.levels.fsyncCriticalMs / 1_000,
  QuotaAlmostFull: space.levels.quotaCriticalShare,
  DiskAlmostFull: space.levels.freeCriticalShare,
  TenantQuotaAlmostFull: quotaWarningRatio,
  CertificateExpiring: certificates.levels.criticalDays,
  CertificateExpiryImminent: certificates.levels.imminentDays,
};

/** These conditions only warn, so `KeelsonConditionFailed` does not need to exclude them. */
const onlyWarnings = new Set(["disk", "quotas"]);

export function alertRulesFrom(rules: string): string {
  const covered = Object.keys(conditionTable).filter(
    (name) =>
      entryOf(name)!.alerts !== undefined && !isAboutAvailability({ name }) && !onlyWarnings.has(name),
  );
  return Object.entries(thresholds).reduce(
    (text, [alert, value]) =>
      text.replace(new RegExp(`(alert: Keelson${alert}\\n[^]*? )[\\d.]+(?=\\n +for:)`), `$1${value}`),
    rules.replace(/(?<=name!~")[^"]*/, covered.join("|")),
  );
}
