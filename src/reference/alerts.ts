/** The page of alerts, from the rules that `keelson init` writes. */
import { isMap, isSeq, parseDocument } from "yaml";
import { generatedMark, prose } from "../base/text/reference-page";
import { sourceText } from "./source";

interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly for?: string;
  readonly labels: { readonly severity: string };
  readonly annotations: { readonly summary: string; readonly description: string };
}

/** The heading of each group of rules, and the part of the manual that helps with them. */
const groups: Readonly<Record<string, readonly [heading: string, link: string]>> = {
  "keelson-availability": ["Availability", "[Troubleshooting](troubleshooting.md)"],
  "keelson-conditions": ["Conditions", "[Conditions](monitoring.md#conditions)"],
  "keelson-storage": ["Storage", "[Space and quotas](space.md) and [Troubleshooting](troubleshooting.md)"],
  "keelson-quotas": ["Quotas", "[Quotas](space.md#quotas)"],
  "keelson-backups": ["Backups", "[Monitor backups](backups.md#monitor-backups)"],
  "keelson-standby": ["Standby cluster", "[Monitor a standby](standby.md#monitor-a-standby)"],
  "keelson-certificates": ["Certificates", "[TLS and certificates](tls.md)"],
  "keelson-encryption": ["Encryption at rest", "[Encryption at rest](encryption.md)"],
  "keelson-managed": ["Managed mode", "[Members](members.md) and the [wait reasons](states.md#wait-reasons)"],
};

/** Shows the variables of a template as placeholders, such as INSTANCE. */
const withPlaceholders = (text: string): string =>
  prose(text).replaceAll(
    /\{\{ \$(?:labels\.)?(\w+)[^}]*\}\}/g,
    (_, name: string) => `_${name.toUpperCase()}_`,
  );

function sectionOf(rule: Rule, comment: string, link: string): string[] {
  const { severity } = rule.labels;
  const { summary, description } = rule.annotations;
  const delay = rule.for === undefined ? "immediately" : `after ${rule.for}`;
  return [
    `### ${rule.alert}`,
    `${severity.charAt(0).toUpperCase()}${severity.slice(1)}. ${withPlaceholders(summary)} The alert fires ${delay}.`,
    [withPlaceholders(description), prose(comment.replaceAll("\n", "").trim()), `See ${link}.`]
      .filter(Boolean)
      .join(" "),
    ["```text", rule.expr.trimEnd(), "```"].join("\n"),
  ];
}

export function alertsPage(): string[] {
  const list = parseDocument(sourceText("deploy/monitoring/alerts.yaml")).get("groups");
  const sections = (isSeq(list) ? list.items : []).filter(isMap).flatMap((group) => {
    const [heading, link] = groups[String(group.get("name"))]!;
    const rules = group.get("rules");
    if (!isSeq(rules)) return [];
    // The parser attaches the comment above the first item to the list.
    const commentOf = (rule: { commentBefore?: string | null }, at: number) =>
      (at === 0 ? rules : rule).commentBefore ?? "";
    const ownSections = rules.items
      .filter(isMap)
      .map((rule, at) => sectionOf(rule.toJSON() as Rule, commentOf(rule, at), link));
    return [`## ${heading}`, ...ownSections.flat()];
  });
  return [
    "# Alerts",
    generatedMark,
    "This page lists the Prometheus alerts. To install the rules, see [Monitoring](monitoring.md). Critical alerts require immediate action, and warnings can wait until working hours. For any alert, start with `keelson status` and `keelson doctor`.",
    "The rules apply to jobs whose name contains `keelson`. Targets with the same `job` and `namespace` labels are treated as one cluster.",
    ...sections,
  ];
}
