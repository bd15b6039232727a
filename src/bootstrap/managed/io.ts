/** What managed mode needs from the process around it. The simulator provides the same. */
import type { Waiting } from "../../member/managed/protocol";
import type { Founding } from "../../member/membership/bootstrap";
import type { Rng } from "../../base/rng";
import type { Clock, Disk } from "../../base/ports";

export interface NodeOptions {
  readonly name: string;
  /** True if `name` comes from the data directory, and the machine has another one. */
  readonly isRenamed?: boolean | undefined;
  readonly hostName?: string | undefined;
  /** The advertised peer URLs. */
  readonly peerUrls: readonly string[];
  /** `--cluster-size`. */
  readonly size: number;
  /** `--peers` as given. What a volume has learned through other peers is forgotten when it changes. */
  readonly peers: string;
  /** Whether `--peers` is a fixed list with fewer members than `size`. Such a list need not include this member. */
  readonly hasPartialList?: boolean;
  /** How long discovery must give the same founders before they form a cluster. 0 for a fixed list. */
  readonly settleMs: number;
  readonly dataDirectory: string;
  readonly walDirectory?: string | undefined;
  readonly forceNewCluster?: boolean | undefined;
  readonly isOutsideKubernetes?: boolean | undefined;
  /** True if `--force-new-cluster-on` names any member. */
  readonly isRecovering?: boolean | undefined;
  readonly lacksMasterKey?: boolean | undefined;
  readonly logSegmentBytes?: number | undefined;
}

/** Shows how far a restore has got, as the reason for waiting. */
export type RestoreProgress = (message: string) => void;

/** `--restore-from`. Each error is shown as the reason for waiting, and the call is repeated. */
export interface RestoreHook {
  /** Names the destination, without credentials. All founders must have the same. */
  readonly source: string;
  /** Returns the point from which all founders restore, as text. Only one of them is asked. */
  choose(progress: RestoreProgress): Promise<string>;
  /**
   * Creates this founder's log and database. The database must appear last. After a crash before that, this is called
   * again with the same arguments.
   */
  build(point: string, founding: Founding, progress: RestoreProgress): Promise<void>;
}

export interface NodeIo {
  readonly clock: Clock;
  readonly rng: Rng;
  readonly disk: Disk;
  /** May change while the member waits. */
  readonly restore?: RestoreHook | undefined;
  /** The database that `snapshot restore` has created. See `firstRevisions` and `refound` in `bootstrap/first-state.ts`. */
  readonly firstState?: {
    revisions(): string | undefined;
    refound(founding: Founding, sha256: string): Promise<void>;
  };
  /** Resolves with the reason why no cluster may form without a restore, if there is one. */
  readonly checkEmptyStart?: (() => Promise<Waiting | undefined>) | undefined;
  /**
   * The peer URLs that `--peers` stands for now, including this member's. Rejects if any lookup fails. If `--peers` has no
   * entry for this member, discovery looks for its address in `voterUrls`, the peer URLs of the cluster to join.
   */
  discover(voterUrls: readonly string[] | undefined): Promise<readonly string[]>;
  /** Delivers `body` to `ManagedNode.answer` at `url`. The message of a rejection is shown to the operator. */
  request(url: string, body: Uint8Array, timeoutMs: number): Promise<Uint8Array>;
  log(level: "info" | "warn", message: string, fields: Record<string, unknown>): void;
  /** Called when the reason for waiting changes, and with undefined when the member can start. */
  waiting?(waiting: Waiting | undefined): void;
}
