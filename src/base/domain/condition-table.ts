/**
 * Every check of a cluster's health. The code that measures takes its thresholds and remedies from here, and
 * `npm run generate` writes them into the alert rules. The comments are the manual's descriptions.
 */

export interface ConditionEntry {
  readonly title: string;
  /** The console page where problems are fixed. */
  readonly page: readonly [link: string, href: string];
  /** A result has its own remedy if its cause or the deployment needs another. */
  readonly remedy: string;
  /** The condition reports a problem from the warning level on. An alert of its own fires at the critical level. */
  readonly levels?: Readonly<Record<string, number>>;
  /** Its own alerts, to which `KeelsonConditionFailed` leaves it. */
  readonly alerts?: readonly string[];
}

const access = ["Open the access control guide", "/ui/help/access"] as const;
const backups = ["Open Backups", "/ui/backups"] as const;
const encryption = ["Open the encryption guide", "/ui/help/encryption"] as const;
const members = ["Open Members", "/ui/members"] as const;
const space = ["Open Space", "/ui/space"] as const;
const troubleshooting = ["Open Troubleshooting", "/ui/help/troubleshooting"] as const;

const damage = {
  page: troubleshooting,
  remedy: "Check the disk and the member's log. The member retries automatically.",
};
const job = { page: space, remedy: "The job continues automatically once the cause is gone." };

export const conditionTable = {
  /** A member is unreachable, fenced or lagging, there is no leader, or no member can be lost. Warning: an even number of voting members. */
  quorum: {
    title: "Quorum",
    page: members,
    remedy: "Start the members that are down, or fix the network.",
    alerts: ["NoLeader", "MemberDown", "VotersUnreachable", "NoRedundancy"],
  },
  /** Managed mode is paused or inactive, or the cluster is below its intended size. Warning: a member is waiting. */
  managed: {
    title: "Managed mode",
    page: ["Open Members", "/ui/members#managed"],
    remedy: "Run keelson managed status for details.",
    alerts: ["BelowIntendedSize", "MemberWaiting", "PausedTooLong"],
  },
  /** A NOSPACE or CORRUPT alarm is active. */
  alarms: {
    title: "Alarms",
    page: ["Show alarms", "/ui/"],
    remedy: "Fix the cause that keelson status names.",
    alerts: ["OutOfSpace", "DataCorrupt"],
  },
  /** A migration, restore or stall blocks clients, or most requests fail. */
  clients: {
    title: "Clients",
    page: ["Show errors", "/ui/activity?range=1m&list=errors"],
    remedy: "Fix the cause that keelson status names.",
    alerts: ["WritesStalled"],
  },
  /** Requests are slow. The result names the likeliest cause. */
  speed: {
    title: "Latency",
    page: ["Open Activity", "/ui/activity?range=1m"],
    remedy: "Run keelson top for details.",
    alerts: ["SlowDisk"],
  },
  /** Warning: members cannot reach each other, or advertise a loopback address. Doctor also checks its endpoints. */
  ports: {
    title: "Network",
    page: members,
    remedy: "Open that port, or correct the peer URL with keelson ctl member update.",
  },
  /** Warning: the members run different versions. Doctor also lists the differences of `shared-settings` here. */
  versions: {
    title: "Versions",
    page: members,
    remedy: "Complete the upgrade, one member at a time.",
  },
  /** Warning: features are waiting because of `--hold-feature-level`, or the cluster is already above that level. */
  "feature-level": {
    title: "Feature level",
    page: ["Open the upgrade guide", "/ui/help/upgrades#finish-the-upgrade"],
    remedy:
      "When you no longer need a rollback, restart each member without KEELSON_HOLD_FEATURE_LEVEL (Helm: holdFeatureLevel).",
  },
  /** A member has applied other entries than the majority, or with other results. */
  history: {
    title: "History",
    page: troubleshooting,
    remedy: "Check that the member can reach a leader and is in sync.",
  },
  /** A member's stored keys, leases, users or other replicated data differ from the majority's. */
  "stored-state": {
    title: "Stored state",
    page: troubleshooting,
    remedy: "Keep a copy of its data directory and replace the member, unless managed mode repairs it.",
  },
  /** Members listed in `--peers` belong to another cluster or history, or a member runs an incompatible release. */
  peers: { title: "Peers", page: members, remedy: "Check the member's log." },
  /** The database is damaged, or its daily verification is more than a day late. */
  scrub: { title: "Database scrub", ...damage, alerts: ["DatabaseDamaged"] },
  /** The Raft log is damaged, or its daily verification is more than a day late. */
  "log-scrub": { title: "Log scrub", ...damage },
  /** A file or key that the member needs for its next start is missing or unusable. */
  "restart-files": {
    title: "Startup files",
    page: troubleshooting,
    remedy: "Restore the file and its permissions before you restart this member.",
  },
  /** Scheduled backups are overdue, failing or damaged. Warning: no recent backup outside the data directories. */
  backup: {
    title: "Backups",
    page: backups,
    remedy: "For the cause, see the console's Backups page and the leader's log.",
    // A daily snapshot may run late.
    levels: { ageWarningHours: 26 },
    alerts: ["BackupOverdue", "RecoveryPointTooOld", "BackupFailing"],
  },
  /** A leftover flag would restore stale data. Warning: too few members run with the flags, or a flag contradicts the schedule. */
  "backup-flags": { title: "Backup flags", page: backups, remedy: "Update or remove the flag." },
  /** The last verification of the backups has failed. */
  "backup-verification": {
    title: "Backup verification",
    page: backups,
    remedy:
      "Run keelson backup now, and then keelson backup verify, with --identity if backups are encrypted.",
  },
  /** The daily trial restore of the newest backup and its log is overdue. */
  "trial-restore": { title: "Trial restore", page: backups, remedy: "Run keelson backup verify." },
  /** A recovery from the backups would not fit on the disk. */
  "recovery-space": {
    title: "Recovery space",
    page: backups,
    remedy: "Free up disk space, or expand the volume.",
  },
  /** A standby is behind its source, has no complete copy, or has stopped following. Warning: it is retrying, or password logins are suspended. */
  standby: {
    title: "Standby",
    page: ["Open the standby guide", "/ui/help/standby"],
    remedy:
      "The standby retries automatically. If this persists, check the source, the network and the --standby-* flags.",
    levels: { lagWarningSeconds: 30, comparisonWarningHours: 48 },
    alerts: ["StandbyNotFollowing"],
  },
  /** Warning: a standby's source has an alarm, no leader or a nearly full quota, or `--standby-of` lists former members. */
  "standby-source": {
    title: "Standby source",
    page: ["Open the standby guide", "/ui/help/standby#monitor-a-standby"],
    remedy: "Check the source.",
    levels: { quotaWarningShare: 0.8, reportAgeSecondsMax: 60 },
  },
  /** The file of `--apply-file` is invalid, or it requires authentication, which is disabled. Warning: too few members run with it, it has changed on disk, or the cluster differs from it. */
  "setup-file": {
    title: "Setup file",
    page: access,
    remedy: "Fix the cause. The member retries automatically.",
  },
  /** The cluster grants access that the setup file no longer lists. Warning: such a quota or protected prefix remains, or a member lacks `--apply-file`. */
  "setup-access": {
    title: "Unlisted access",
    page: access,
    remedy: "Run keelson status as root to see how to remove it.",
  },
  /** Warning: a member cannot fetch the signing keys of an identity provider. */
  "issuer-keys": {
    title: "Issuer keys",
    page: access,
    remedy: "Check the identity provider. Cached keys and passwords keep working.",
  },
  /** Warning: a member cannot use an identity provider. Only doctor contacts them, and then omits `issuer-keys`. */
  issuers: {
    title: "Identity providers",
    page: access,
    remedy:
      "Check the identity provider, and its settings in the setup file. Cached keys and passwords keep working.",
  },
  /** The members sign tokens with different keys, or a member of a managed cluster runs without `--peers`. Warning: other settings differ. */
  "shared-settings": {
    title: "Shared settings",
    page: members,
    remedy: "Use the same values on all members.",
  },
  /** Only some members accept client certificates as logins. */
  authentication: {
    title: "Authentication",
    page: members,
    remedy: "Set --client-cert-auth as on the other members.",
  },
  /** A member's certificate has expired. Warning: a certificate expires soon, remote access without TLS, or one CA for clients and members. */
  certificates: {
    title: "Certificates",
    page: ["Open the TLS guide", "/ui/help/tls"],
    remedy:
      "Renew the certificate, for example with keelson certs --renew (--renew ca for a CA). No restart is required.",
    levels: { warningDays: 30, criticalDays: 21, imminentDays: 3 },
    alerts: ["CertificateExpiring", "CertificateExpiryImminent"],
  },
  /** Members cannot connect after a skipped step. Warning: a rotation of the cluster secret is in progress, with its next step. */
  "secret-rotation": {
    title: "Secret rotation",
    page: ["Open the TLS guide", "/ui/help/tls#rotate-the-cluster-secret"],
    remedy: "Restart them one at a time with the secret file of the other members.",
  },
  /** The KMS or key command is unavailable. Warning: unencrypted leftovers, inconsistent settings, or an exposed key file. */
  encryption: {
    title: "Encryption",
    page: encryption,
    remedy: "The member continues automatically once the cause is fixed.",
    alerts: ["EncryptionFailing", "EncryptionIncomplete"],
  },
  /** Warning: data still requires a previous key. */
  "old-keys": {
    title: "Old keys",
    page: encryption,
    remedy: "Keep that key until the data is converted, has expired or is deleted.",
  },
  /** A database is near its quota, or a disk has too few free bytes. Warning: a small share of a disk is free, or the quota exceeds the disk size. */
  space: {
    title: "Space",
    page: space,
    remedy: "Free up space on the disk, or expand it.",
    levels: {
      quotaWarningShare: 0.8,
      quotaCriticalShare: 0.9,
      freeWarningBytes: 1024 ** 3,
      freeCriticalShare: 0.1,
    },
  },
  /** Warning: a prefix or user is near its quota. Listed only for the root role. */
  quotas: {
    title: "Quotas",
    page: ["Open Quotas", "/ui/space/quotas"],
    remedy: "Reduce the usage, or raise the limit in the setup file or with keelson quota set.",
    alerts: ["TenantQuotaAlmostFull", "TenantThrottled"],
  },
  /** Warning: the p99 fsync latency is high, or `--unsafe-no-fsync` is set. */
  disk: {
    title: "Disk",
    page: ["Show fsync latency", "/ui/metrics#live-plot-fsyncP99Ms"],
    remedy: "Every write waits for an fsync. Use a dedicated local SSD.",
    levels: { fsyncWarningMs: 10, fsyncCriticalMs: 100 },
    alerts: ["SlowDisk"],
  },
  /** Warning: the members' clocks differ. */
  clock: {
    title: "Clocks",
    page: ["Show clock offsets", "/ui/"],
    remedy: "Run chrony or systemd-timesyncd on every host.",
    levels: { skewWarningMs: 500 },
  },
  /** Warning: the open file limit is low or nearly reached. */
  descriptors: {
    title: "File descriptors",
    page: ["Show connections", "/ui/activity?list=connections"],
    remedy: "Raise the open file limit.",
    levels: { limitMin: 8_192, usedWarningShare: 0.8 },
  },
  /** Warning: the history is not compacted, or the compaction settings differ between members. */
  compaction: {
    title: "Compaction",
    page: space,
    remedy:
      "Only the leader runs automatic compaction. Set the same --auto-compaction-retention on all members.",
    levels: { ageWarningDays: 7 },
  },
  /** Warning: the leader's last automatic compaction was rejected. */
  "auto-compaction": { title: "Automatic compaction", ...job },
  /** Warning: a database checkpoint is slow or waiting for disk space, so the Raft log is not truncated. */
  checkpoints: { title: "Checkpoints", ...job },
  /** Warning: compaction is paused or dropped a moment. */
  "compaction-sweep": { title: "Compaction sweep", ...job },
  /** Warning: a defragmentation is waiting for disk space. */
  defragmentation: { title: "Defragmentation", ...job },
  /** Warning: the encryption or compression of existing rows is paused. */
  "row-conversion": { title: "Row conversion", ...job },
  /** Warning: the removal of old data keys is paused. */
  "key-removal": { title: "Data key removal", ...job, page: encryption },
  /** Warning: the key index cannot be saved, so a restart takes longer. */
  "saved-index": {
    title: "Saved key index",
    page: troubleshooting,
    remedy: "Check the disk. Until the index is saved, a restart takes longer.",
  },
  /** Warning: audit log entries are delayed or dropped. */
  "audit-log": {
    title: "Audit log",
    page: troubleshooting,
    remedy: "Check the disk or the reader of --audit-log. Requests are not affected.",
  },
  /** The database of a stopped member is damaged. Only doctor checks this. */
  database: {
    title: "Database",
    page: troubleshooting,
    remedy: "Keep a copy of its data directory and replace the member.",
  },
  /** The Raft log of a stopped member is missing or damaged. Only doctor checks this. */
  log: {
    title: "Raft log",
    page: troubleshooting,
    remedy: "Keep a copy of its data directory and replace the member.",
  },
} as const satisfies Record<string, ConditionEntry>;

export type ConditionName = keyof typeof conditionTable;

/** Undefined for a condition that a newer member reports. */
export function entryOf(name: string): ConditionEntry | undefined {
  return Object.hasOwn(conditionTable, name) ? conditionTable[name as ConditionName] : undefined;
}

/**
 * The verdict already reports these conditions, and programs and alert rules would count them as additional failures.
 * So the REST API omits them, and they are exported in a separate metric.
 */
export function isAboutAvailability({ name }: { readonly name: string }): boolean {
  return ["quorum", "managed", "alarms", "clients", "speed", "ports", "versions"].includes(name);
}
