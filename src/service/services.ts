/** The services that REST and the console use. */
import type { Audit } from "../api/audit";
import type { Backups } from "./backups/backups";
import type { ClusterService } from "./cluster";
import type { HistoryService } from "./history";
import type { Jobs } from "./jobs";
import type { KeyBrowser } from "./key-browser";
import type { KvService } from "./kv";
import type { LeaseService } from "./lease";
import type { LockService } from "./lock";
import type { MaintenanceService } from "./maintenance";
import type { Activity } from "./status/activity/activity";
import type { ClusterStatus } from "./status/cluster-status";
import type { Overview } from "./status/overview";
import type { Previews } from "./restore/previews";
import type { Restores } from "./restore/restores";
import type { Snapshots } from "./snapshots";
import type { MomentService } from "./moments";
import type { ProtectionService } from "./protection";
import type { RollbackService } from "./rollbacks";
import type { SpaceService } from "./space";
import type { WatcherService } from "./watchers";
import type { WatchService } from "./watch";

/** The properties of the store that REST shows. */
interface StoreView {
  readonly revision: number;
  /** Reads at older revisions are refused. -1 before the first compaction. */
  readonly compactedRevision: number;
}

export interface ApiServices {
  readonly store: StoreView;
  readonly audit: Audit;
  readonly kv: KvService;
  readonly lease: LeaseService;
  readonly lock: LockService;
  readonly watch: WatchService;
  readonly cluster: ClusterService;
  readonly maintenance: MaintenanceService;
  readonly history: HistoryService;
  readonly moments: MomentService;
  readonly protection: ProtectionService;
  readonly rollbacks: RollbackService;
  readonly space: SpaceService;
  readonly watchers: WatcherService;
  readonly browser: KeyBrowser;
  readonly status: ClusterStatus;
  readonly activity: Activity;
  readonly overview: Overview;
  readonly snapshots: Snapshots;
  readonly backups: Omit<Backups, "local" | "stop">;
  readonly previews: Previews;
  readonly restores: Restores;
  readonly jobs: Jobs;
}
