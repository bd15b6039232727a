/** The options of `keelson bench`. */
import type { Target } from "../../client/connect";
import type { ProfileName } from "./profiles";

export const workloads = ["put", "range", "txn-put", "watch", "lease-keepalive"] as const;
export type Workload = (typeof workloads)[number] | ProfileName;

export interface BenchOptions {
  readonly workload: Workload;
  readonly targets: readonly Target[];
  /** Number of concurrent clients, distributed over the connections. */
  readonly clients: number;
  readonly connections: number;
  /** Number of calls that each client has open at the same time. */
  readonly inFlight: number;
  readonly keyPrefix: string;
  readonly keyBytes: number;
  readonly valueBytes: number;
  /** Number of different keys. With 1, the same key is always used. */
  readonly keySpace: number;
  readonly order: "sequential" | "random";
  readonly seed: number;
  /** The run ends after this many operations. Exactly one of `total` and `durationMs` is set. */
  readonly total: number | undefined;
  /** The run ends after this time. */
  readonly durationMs: number | undefined;
  /** Runs the same load for this time first, without measuring it. */
  readonly warmUpMs: number | undefined;
  /** Limit for all clients together. Undefined for no limit. */
  readonly ratePerSecond: number | undefined;
  /** Number of keys read by each range request. */
  readonly rangeKeys: number;
  readonly serializable: boolean;
  /** Whether to write all keys before ranges are measured. Otherwise they must already exist. */
  readonly prepare: boolean;
  readonly watchers: number;
  readonly leaseTtlSeconds: number;
  readonly probe: boolean;
  readonly revisionCheck: boolean;
  readonly json: boolean;
  readonly progress: boolean;
}
