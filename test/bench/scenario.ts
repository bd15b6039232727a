/** What a scenario of the benchmark is given, and what it returns. */
import type { Cluster } from "../tools/cluster";
import type { ManagedCluster } from "../tools/managed-cluster";
import type { Server } from "../tools/server";

/** One number for one row of the table. */
export interface Measure {
  readonly value: number;
  readonly serverCpuMicroseconds?: number;
  readonly saturated?: boolean;
}

export interface Outcome {
  /** By the row's key. */
  readonly measures: Readonly<Record<string, Measure>>;
  readonly stallMs: number;
  readonly failures: readonly string[];
}

export interface Row {
  readonly key: string;
  readonly title: string;
  readonly unit: string;
  readonly better: "higher" | "lower";
  /** The ratio ours : theirs that is asked for at first; undefined where the goal is our own value. */
  readonly ratioGoal?: number;
  /** The bound for our own value. */
  readonly ownGoal?: number;
}

/** What a scenario may use: one kind of server on one data directory, started when it asks. */
export interface Bench {
  start(flags?: readonly string[], port?: number): Promise<Server>;
  /** Three members side by side, each syncing its log. */
  startCluster(flags?: readonly string[]): Promise<Cluster>;
  /** The same in managed mode, with the default log level. */
  startManagedCluster(): Promise<ManagedCluster>;
  /** Time from the process's start until it serves, in milliseconds. */
  readonly lastStartMs: number;
  readonly scratch: string;
  readonly quick: boolean;
}

export interface Scenario {
  readonly name: string;
  readonly rows: readonly Row[];
  /** Takes long. Beside etcd it runs only once, unless asked for more. */
  readonly heavy?: true;
  /** etcd has no such feature. */
  readonly isKeelsonOnly?: true;
  run(bench: Bench): Promise<Outcome>;
}
