/** Writes the automatic steps of managed mode to the audit log of the leader that took them. */
import type { Audit } from "../../api/audit";
import { ownCall } from "../../api/plain-call";
import type { ManagedCluster } from "../../member/managed/managed-cluster";

export function auditSteps(managed: ManagedCluster, audit: Audit): void {
  managed.onStep(({ kind, member, memberId, reason }) => {
    const fields = [member && `name=${JSON.stringify(member)}`, memberId && `ID=${memberId}`];
    const detail = [...fields, `reason=${JSON.stringify(reason)}`].filter(Boolean).join(" ");
    audit.record(ownCall, { action: `Managed/${kind}`, detail });
  });
}
