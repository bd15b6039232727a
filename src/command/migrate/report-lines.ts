/** Formats the preview of a live migration for a terminal. */
import type { Report } from "../../migration/report";
import { safe } from "../inspect/screen";

/** The lines are printed in this order. */
const labels: Readonly<Record<keyof Report, string>> = {
  notCopied: "Not copied",
  source: "Source",
  notCompared: "Not compared",
  target: "Target",
  discards: "Discards",
  space: "Space",
  requestLimit: "Request limit",
  quotas: "Quotas",
  freeze: "Freeze",
  tls: "TLS",
  logins: "Logins",
  rootPassword: "Root password",
  revocations: "Revocations",
  setupFile: "Setup file",
  backups: "Backups",
};

export function reportLines(report: Report): string[] {
  return Object.entries(labels).flatMap(([name, label]) => {
    const text = report[name as keyof Report];
    return text === undefined ? [] : safe(`${label}: ${text}`);
  });
}
