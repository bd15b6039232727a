/** The table of all operations. */
import type { Operation } from "../operation";
import { getActivity } from "./activity";
import { listAudit } from "./access/audit";
import { authenticationOperations } from "./access/authentication";
import { roleOperations } from "./access/roles";
import { revokeCredentials } from "./access/revocation";
import { userOperations } from "./access/users";
import { applySetup } from "./apply";
import { backupOperations } from "./backups";
import { clusterOperations } from "./cluster";
import { getDoctor } from "./doctor";
import { historyOperations } from "./history";
import { importExportOperations } from "./import-export";
import { keysOperations } from "./keys";
import { browseOperations } from "./browse";
import { rewriteOperations } from "./rewrites";
import { listLocks } from "./lock-list";
import { kvOperations } from "./kv";
import { labelOperations } from "./label";
import { leaseOperations } from "./leases";
import { lockOperations } from "./locks";
import { maintenanceOperations } from "./maintenance";
import { managedOperations } from "./managed";
import { getMember } from "./member";
import { getOverview } from "./overview";
import { momentOperations } from "./moments";
import { protectionOperations } from "./protection";
import { quotaOperations } from "./quotas";
import { getRevision } from "./revision";
import { rollbackOperations } from "./rollbacks";
import { getSafeToStop } from "./safe-to-stop";
import { getSeries } from "./series";
import { spaceOperations } from "./space";
import { watcherOperations } from "./watchers";
import { restoreOperations } from "./restore";
import { txnOperations } from "./txn";
import { undeleteOperations } from "./undelete";
import { watchOperations } from "./watch";

type Group = Operation | readonly Operation[];
type MemberOf<Some> = Some extends readonly (infer One)[] ? One : Some;

function tagged<Groups extends Group[]>(tag: string, ...groups: Groups): MemberOf<Groups[number]>[] {
  return groups.flat().map((operation) => ({ ...operation, tag }) as MemberOf<Groups[number]>);
}

const table = [
  ...tagged("keys", kvOperations),
  ...tagged(
    "lists",
    keysOperations,
    importExportOperations,
    browseOperations,
    rewriteOperations,
    historyOperations,
    getRevision,
  ),
  ...tagged("transactions", txnOperations),
  ...tagged("watch", watchOperations),
  ...tagged("leases", leaseOperations, listLocks, lockOperations),
  ...tagged("cluster", clusterOperations, labelOperations, getMember, getSafeToStop, managedOperations),
  ...tagged("cluster", getOverview, getDoctor, getActivity, getSeries),
  ...tagged("maintenance", maintenanceOperations),
  ...tagged("safety", momentOperations, protectionOperations, quotaOperations, rollbackOperations),
  ...tagged("maintenance", spaceOperations),
  ...tagged("watch", watcherOperations),
  ...tagged("access", roleOperations, userOperations, revokeCredentials, authenticationOperations, listAudit),
  ...tagged("maintenance", applySetup, backupOperations, restoreOperations, undeleteOperations),
];

export const operations: readonly Operation[] = table;

/** The union of all operations, each with the types of its own method, path and responses. */
export type DeclaredOperation = (typeof table)[number];
