/** The services that REST and the console use. */
import type { Audit } from "../api/audit";
import type { Backups } from "./backups/backups";
import type { ClusterService } from "./rpc/cluster";
import type { DataKeyRotation } from "./data-key-rotation";
import type { HistoryService } from "./browse/history";
import type { Issuers } from "./auth/oidc/issuers";
import type { Jobs } from "./jobs";
import type { KeyBrowser } from "./browse/key-browser";
import type { KvService } from "./kv/kv";
import type { LabelService } from "./label";
import type { LeaseService } from "./rpc/lease";
import type { LockService } from "./locks/lock";
import type { MaintenanceService } from "./rpc/maintenance";
import type { ManagedService } from "./managed/managed";
import type { Activity } from "./status/activity/activity";
import type { ClusterStatus } from "./status/cluster-status";
import type { Overview } from "./status/overview";
import type { MemberLogs } from "./status/recent-log";
import type { StopCheck } from "./status/stop-check";
import type { Previews } from "./restore/previews";
import type { QuotaService } from "./quotas/quotas";
import type { Relay } from "./relay";
import type { Restores } from "./restore/restores";
import type { RevocationService } from "./auth/revocation";
import type { RightsService } from "./auth/rights";
import type { AuthService } from "./auth/auth";
import type { AuditReader } from "./audit/audit-reader";
import type { TtlLeases } from "./ttl-leases";
import type { StateMachine } from "../state/state-machine";
import type { StoredSnapshots } from "./snapshots/stored-snapshots";
import type { MomentService } from "./safeguards/moments";
import type { ProtectionService } from "./safeguards/protection";
import type { RollbackService } from "./safeguards/rollbacks";
import type { SetupService } from "./setup/setup-service";
import type { SpaceService } from "./browse/space";
import type { Undeletes } from "./undelete/undeletes";
import type { WatcherService } from "./watch/watchers";
import type { WatchService } from "./watch/watch";

/** The properties of the store that REST shows. */
interface StoreView {
  readonly revision: number;
  /** Reads at older revisions are refused. -1 before the first compaction. */
  readonly compactedRevision: number;
  /** Reads the local state. The caller must check permissions. */
  readonly keys: Pick<StateMachine["keys"], "range">;
  /** An upper bound for the size of any key with its value. */
  readonly longestRecordBytes: number;
}

export interface ApiServices {
  readonly store: StoreView;
  readonly audit: Audit;
  readonly issuers: Issuers;
  readonly kv: KvService;
  readonly lease: LeaseService;
  readonly lock: LockService;
  readonly watch: WatchService;
  readonly cluster: ClusterService;
  readonly maintenance: MaintenanceService;
  readonly rotation: DataKeyRotation;
  readonly label: LabelService;
  readonly managed: ManagedService;
  readonly history: HistoryService;
  readonly moments: MomentService;
  readonly protection: ProtectionService;
  readonly quotas: QuotaService;
  readonly rollbacks: RollbackService;
  readonly space: SpaceService;
  readonly watchers: WatcherService;
  readonly browser: KeyBrowser;
  readonly revocation: RevocationService;
  readonly rights: RightsService;
  readonly auth: AuthService;
  readonly auditReader: AuditReader;
  readonly ttlLeases: TtlLeases;
  readonly status: ClusterStatus;
  readonly activity: Activity;
  readonly overview: Overview;
  readonly stopCheck: StopCheck;
  readonly logs: MemberLogs;
  readonly snapshots: StoredSnapshots;
  readonly backups: Omit<Backups, "stop">;
  readonly previews: Previews;
  readonly restores: Restores;
  readonly undeletes: Undeletes;
  readonly setup: SetupService;
  readonly jobs: Jobs;
  readonly relay: Relay;
}
