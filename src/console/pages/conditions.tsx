/** @jsxImportSource #console */
/** The list of conditions on the Overview page. */
import { spanOf, written } from "../../base/text/format";
import {
  type ClusterCondition,
  conditionCounts,
  outcomeLabels,
  outcomeOf,
  outcomes,
  sentenceOf,
  shownGroups,
} from "../../service/status/conditions/list";
import { Disclosure, Section } from "../components/boxes";
import { Live } from "../components/live";
import { Prose } from "../components/prose";
import { State } from "../components/state";
import { type Column, Table } from "../components/table";
import type { Html } from "../html";

/** The title of a check, and the text and target of the link to the page where its problems are fixed. */
export type CheckLinks = Readonly<Record<string, readonly [title: string, link: string, href: string]>>;

const troubleshooting = ["Open Troubleshooting", "/ui/help/troubleshooting"] as const;
const backups = ["Open Backups", "/ui/backups"] as const;
const encryption = ["Open the encryption guide", "/ui/help/encryption"] as const;
const members = ["Open Members", "/ui/members"] as const;
const setup = ["Open the access control guide", "/ui/help/access"] as const;
const space = ["Open Space", "/ui/space"] as const;

/** The manual's table of conditions is generated from these comments. */
export const conditionChecks: CheckLinks = {
  /** A member has applied other entries than the majority, or with other results. */
  history: ["History", ...troubleshooting],
  /** A member's stored keys, leases, users or other replicated data differ from the majority's. */
  "stored-state": ["Stored state", ...troubleshooting],
  /** Members listed in `--peers` belong to another cluster or history. */
  peers: ["Peers", ...members],
  /** The database is damaged, or its daily verification is more than a day late. */
  scrub: ["Database scrub", ...troubleshooting],
  /** The Raft log is damaged, or its daily verification is more than a day late. */
  "log-scrub": ["Log scrub", ...troubleshooting],
  /** A file or key that the member needs for its next start is missing or unusable. */
  "restart-files": ["Startup files", ...troubleshooting],
  /** Scheduled backups are overdue, failing or damaged. Warning: no recent backup outside the data directories. */
  backup: ["Backups", ...backups],
  /** The last verification of the backups has failed. */
  "backup-verification": ["Backup verification", ...backups],
  /** The daily trial restore of the newest backup and its log has failed or is overdue. */
  "trial-restore": ["Trial restore", ...backups],
  /** A recovery from the backups would not fit on the disk. */
  "recovery-space": ["Recovery space", ...backups],
  /** The file of `--apply-file` is not applied, or lists access that was removed. */
  "setup-file": ["Setup file", ...setup],
  /** The cluster grants access that the setup file no longer lists. */
  "setup-access": ["Unlisted access", ...setup],
  /** Warning: a member cannot fetch the signing keys of an identity provider. */
  "issuer-keys": ["Issuer keys", ...setup],
  /** The members sign tokens with different keys. Warning: other settings differ. */
  "shared-settings": ["Shared settings", ...members],
  /** Only some members accept client certificates as logins. */
  authentication: ["Authentication", ...members],
  /** A member's certificate has expired. Warning: an expiry within 30 days, remote access without TLS, or one CA for clients and members. */
  certificates: ["Certificates", "Open the TLS guide", "/ui/help/tls"],
  /** Members cannot connect after a skipped step. Warning: a rotation of the cluster secret is in progress, with its next step. */
  "secret-rotation": ["Secret rotation", "Open the TLS guide", "/ui/help/tls#rotate-the-cluster-secret"],
  /** The KMS or key command is unavailable. Warning: unencrypted leftovers, inconsistent settings, or an exposed key file. */
  encryption: ["Encryption", ...encryption],
  /** Warning: data still requires a previous key. */
  "old-keys": ["Old keys", ...encryption],
  /** A database is at 80 % of its quota, or a disk has less than 1 GiB free. Warning: the quota exceeds the disk size. */
  space: ["Space", ...space],
  /** Warning: a prefix or user is near its quota. Listed only for the root role. */
  quotas: ["Quotas", "Open Quotas", "/ui/space/quotas"],
  /** Warning: the p99 fsync latency is 10 ms or more, or `--unsafe-no-fsync` is set. */
  disk: ["Disk", "Show fsync latency", "/ui/metrics#live-plot-fsyncP99Ms"],
  /** Warning: the members' clocks differ by 500 ms or more. */
  clock: ["Clocks", "Show clock offsets", "/ui/"],
  /** Warning: the open file limit is low or nearly reached. */
  descriptors: ["File descriptors", "Show connections", "/ui/activity?list=connections"],
  /** Warning: the history is not compacted, or the compaction settings differ between members. */
  compaction: ["Compaction", ...space],
  /** Warning: the leader's last automatic compaction was rejected. */
  "auto-compaction": ["Automatic compaction", ...space],
  /** Warning: a database checkpoint is slow or waiting for disk space, so the Raft log is not truncated. */
  checkpoints: ["Checkpoints", ...space],
  /** Warning: the deletion of compacted revisions is paused. */
  "compaction-sweep": ["Compaction sweep", ...space],
  /** Warning: a defragmentation is waiting for disk space. */
  defragmentation: ["Defragmentation", ...space],
  /** Warning: the encryption or compression of existing rows is paused. */
  "row-conversion": ["Row conversion", ...space],
  /** Warning: the removal of old data keys is paused. */
  "key-removal": ["Data key removal", ...encryption],
  /** Warning: the key index cannot be saved, so a restart takes longer. */
  "saved-index": ["Saved key index", ...troubleshooting],
  /** Warning: audit log entries are delayed or dropped. */
  "audit-log": ["Audit log", ...troubleshooting],
  /** Warning: a background job is paused on a member that runs release 0.4.0. */
  jobs: ["Background jobs", ...members],
};

const tones = {
  failed: "bad",
  overdue: "warn",
  warning: "warn",
  "not-checked": "muted",
  verified: "ok",
} as const;

type Group = readonly ClusterCondition[];

/** The age of the oldest evidence. Seconds are left out, so that the table is not sent again every second. */
function ageOf(group: Group, nowMs: number): string {
  const ageMs = nowMs - Math.min(...group.map(({ verifiedAt = "" }) => Date.parse(verifiedAt)));
  if (Number.isNaN(ageMs)) return "";
  return ageMs < 60_000 ? "just now" : `${written(spanOf(ageMs))} ago`;
}

function columnsOf(nowMs: number): Column<Group>[] {
  return [
    { head: "Condition", names: true, cell: ([one]) => conditionChecks[one!.name]?.[0] ?? one!.name },
    {
      head: "State",
      bare: true,
      priority: 1,
      cell: ([one]) => <State tone={tones[outcomeOf(one!)]}>{outcomeLabels[outcomeOf(one!)]}</State>,
    },
    {
      head: "Last verified",
      priority: 3,
      cell: (group) => <span class="muted nowrap">{ageOf(group, nowMs)}</span>,
    },
    {
      head: "Details",
      bare: true,
      cell: (group) => (
        <>
          <p>
            <Prose text={sentenceOf(group)} />
          </p>
          {group[0]!.remedy !== undefined && (
            <p class="muted">
              <Prose text={group[0]!.remedy} />
            </p>
          )}
        </>
      ),
    },
  ];
}

/** The list starts collapsed, because the verdict above it already has every failure. */
export function Conditions({ of, nowMs }: { readonly of: Group; readonly nowMs: number }): Html {
  const rank = ([one]: Group): number => outcomes.indexOf(outcomeOf(one!));
  const rows = shownGroups(of).sort((a, b) => rank(a) - rank(b));
  return (
    <Section title="Conditions">
      <Disclosure summary={<Live id="condition-counts">{conditionCounts(of)}</Live>}>
        <Live id="conditions" as="div" still>
          <Table caption="States of the conditions" class="findings" columns={columnsOf(nowMs)} rows={rows} />
        </Live>
      </Disclosure>
    </Section>
  );
}
