/**
 * All kinds of data in the `settings` table. Restore, rebase and export follow this list, in every thread. A kind that
 * is missing here cannot be read or written.
 */
import { authStateKind, issuersKind, passwordRevisionKind, roleKind, userKind } from "./auth/auth-table";
import { generationKind, reservedGenerationKind } from "./auth/generations";
import { sessionKeyKind, signOutsKind } from "./auth/session-records";
import { tokenKind, tokenSummaryKind } from "./auth/token-table";
import { backupProgressKind, backupScheduleKind, verificationsKind } from "./backup-records";
import { clusterVersionKind, featureLevelKind } from "./cluster-table";
import { Catalog } from "./database/kinds";
import { recordRowKind, recordVersionKind } from "./database/named-records";
import { keyTableKind } from "./database/sealer";
import { anchorsKind, digestKind } from "./digest";
import { fenceKind } from "./fence-record";
import { clockJumpsKind } from "./history/clock-jumps";
import { comparedFromKind, writerBlockKind } from "./history/writers";
import { labelKind } from "./label-record";
import { receiptsKind } from "./receipts-record";
import { lineageKind, startsKind } from "./lineage";
import { managedKind } from "./managed-record";
import {
  lastMigrationKind,
  migrationPartKind,
  migrationProgressKind,
  migrationSourceKind,
  resetIndexKind,
} from "./migration";
import { bumpsKind } from "./mvcc/bumps";
import { rowFormKind } from "./mvcc/conversion";
import { dictionaryKind } from "./mvcc/dictionaries";
import { leaseOwnerKind } from "./quotas/lease-owners";
import { quotaKind } from "./quotas/quota-records";
import { restoreKind } from "./restore/restores";
import { momentKind, momentUsageKind, momentVersionKind } from "./safeguards/moments";
import { protectedKind } from "./safeguards/protected-prefixes";
import { rollbackKind, rollbackVersionKind } from "./safeguards/rollback-records";
import {
  agreedSetupKind,
  appliedFilesKind,
  baselineKind,
  comparedSetupKind,
  grantedAccessKind,
  replacedUsersKind,
} from "./setup";
import { delaysKind } from "./standby/delays";
import { standbyKind } from "./standby/record";

export const storedKinds = new Catalog([
  agreedSetupKind,
  anchorsKind,
  appliedFilesKind,
  authStateKind,
  backupProgressKind,
  backupScheduleKind,
  baselineKind,
  bumpsKind,
  clockJumpsKind,
  clusterVersionKind,
  comparedFromKind,
  comparedSetupKind,
  delaysKind,
  dictionaryKind,
  digestKind,
  featureLevelKind,
  fenceKind,
  grantedAccessKind,
  issuersKind,
  labelKind,
  lastMigrationKind,
  leaseOwnerKind,
  keyTableKind,
  lineageKind,
  managedKind,
  migrationPartKind,
  migrationProgressKind,
  migrationSourceKind,
  momentKind,
  momentUsageKind,
  momentVersionKind,
  passwordRevisionKind,
  generationKind,
  protectedKind,
  quotaKind,
  recordRowKind,
  recordVersionKind,
  reservedGenerationKind,
  resetIndexKind,
  replacedUsersKind,
  restoreKind,
  roleKind,
  rollbackKind,
  rollbackVersionKind,
  rowFormKind,
  receiptsKind,
  sessionKeyKind,
  signOutsKind,
  standbyKind,
  startsKind,
  tokenKind,
  tokenSummaryKind,
  userKind,
  verificationsKind,
  writerBlockKind,
]);
