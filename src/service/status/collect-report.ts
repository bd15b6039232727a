/** Asks the members for what the report of `report.ts` needs. */
import type { Call } from "../../api/call";
import type { Backups } from "../backups/backups";
import type { ClusterStatus } from "./cluster-status";
import { type ClusterReport, reportOf } from "./report";

/** Polls all members. A thorough report also has their host details, and for root a new check of the backups. */
export async function clusterReport(
  { status, backups }: { readonly status: ClusterStatus; readonly backups: Pick<Backups, "check"> },
  call: Call,
  isThorough: boolean,
): Promise<ClusterReport> {
  const [isBackupChecked, machines] = await Promise.all([
    isThorough ? backups.check(call) : true,
    isThorough ? status.machines(call) : undefined,
  ]);
  const examination = { isBackupChecked, machines };
  return reportOf(await status.askedView(call, undefined, examination), Date.now(), examination);
}
