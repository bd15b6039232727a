/** Audits and counts the leadership transfers that `--leader-priority` causes. The member logs them itself. */
import type { Audit } from "../api/audit";
import { ownCall } from "../api/plain-call";
import { hex16 } from "../base/ids";
import type { Member } from "../member/member";
import type { Metrics } from "../metrics/metrics";

export function reportPriorityTransfers(member: Member, audit: Audit, metrics: Metrics): void {
  member.priority.onTransfer(({ to, name, reason }) => {
    metrics.keelson.priorityTransfers.inc();
    const detail = `name=${JSON.stringify(name)} ID=${hex16(to)} reason=${JSON.stringify(reason)}`;
    audit.record(ownCall, { action: "Leader/priority-transfer", detail });
  });
}
