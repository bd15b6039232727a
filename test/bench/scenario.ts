/** What a scenario of the benchmark is given, and what it returns. */
import type { Cluster, ClusterOptions } from "../tools/cluster";
import type { ManagedCluster } from "../tools/managed-cluster";
import type { lastRelease } from "../tools/released";
import type { Server } from "../tools/server";

/** One number for one row of the table. */
export interface Measure {
  readonly value: number;
  readonly serverCpuMicroseconds?: number;
  readonly saturated?: boolean;
  /** The load was too light to test the goal. */
  readonly doesNotCount?: boolean;
}

export interface Outcome {
  /** By the row's key. */
  readonly measures: Readonly<Record<string, Measure>>;
  readonly stallMs: number;
  readonly failures: readonly string[];
}

/** The outcome of a scenario that throws if a check fails. */
export function outcomeOf(values: Readonly<Record<string, number>>): Outcome {
  const measures = Object.fromEntries(Object.entries(values).map(([key, value]) => [key, { value }]));
  return { measures, stallMs: 0, failures: [] };
}

export interface Row {
  readonly key: string;
  readonly title: string;
  readonly unit: string;
  readonly better: "higher" | "lower";
  /** The ratio ours : theirs that is asked for at first; undefined where the goal is our own value. */
  readonly ratioGoal?: number;
  /** The upper or lower bound for our own value. With `ratioGoal`, both must be met. */
  readonly ownGoal?: number;
}

export function lower(key: string, title: string, unit: string, ratioGoal?: number): Row {
  return { key, title, unit, better: "lower", ...(ratioGoal === undefined ? {} : { ratioGoal }) };
}

export function higher(key: string, title: string, unit: string, ratioGoal?: number): Row {
  return { ...lower(key, title, unit, ratioGoal), better: "higher" };
}

export const serversOf = (cluster: Cluster): Server[] => cluster.members.map(({ server }) => server!);

/** What a scenario may use: one kind of server on one data directory, started when it asks. */
export interface Bench {
  start(flags?: readonly string[], port?: number): Promise<Server>;
  /** Members side by side, each syncing its log. By default three. */
  startCluster(flags?: readonly string[], size?: number, options?: Partial<ClusterOptions>): Promise<Cluster>;
  /** The same in managed mode, with the default log level. */
  startManagedCluster(): Promise<ManagedCluster>;
  /** Time from the process's start until it serves, in milliseconds. */
  readonly lastStartMs: number;
  readonly scratch: string;
  readonly quick: boolean;
  /** The value of `--objects`. */
  readonly objects: number | undefined;
  /** Whether `--phases` selects this phase. */
  runs(phase: string): boolean;
}

export interface Scenario {
  readonly name: string;
  readonly rows: readonly Row[];
  /** Takes long. Beside etcd it runs only once, unless asked for more. */
  readonly heavy?: true;
  /** The default of `--pairs`, if it is not five. */
  readonly pairs?: number;
  /** What `--phases` can select. */
  readonly phases?: readonly string[];
  /** The baseline for the goals: the last release, or this build without `ownFlags`. Defaults to etcd. */
  readonly against?: typeof lastRelease | "self";
  /** Flags that only our side gets. */
  readonly ownFlags?: (scratch: string, executable: string) => readonly string[];
  /** Flags for every Keelson server, including a release that this build is compared with. etcd does not get them. */
  readonly keelsonFlags?: (scratch: string, executable: string) => readonly string[];
  /** The figures of a sample count even if one of its phases failed, because that phase has none. */
  readonly reportsPartialResults?: true;
  /**
   * `start` runs the server as systemd would: in its own scheduling group and, if the benchmark runs as root, as the
   * user `nobody`, who cannot raise priorities.
   */
  readonly runsAsService?: true;
  /** etcd has no such feature, or the goal does not refer to etcd. */
  readonly isKeelsonOnly?: true;
  run(bench: Bench): Promise<Outcome>;
}
