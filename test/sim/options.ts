/**
 * The options that a seed determines: the size of the cluster, the properties of its network and disks,
 * the load, and the kinds of faults. Each kind of fault is off in about half of the runs, so that runs
 * with few kinds are tested too.
 */
import { firstLevel, floorLevel, recordsLevel } from "../../src/base/feature-level";
import { SeededRng } from "../../src/base/rng";
import type { MemberBounds } from "../../src/member/options";
import type { LinkOptions } from "./links";
import { mixesRowForms } from "./row-forms";

/** The kinds of faults. */
export const faultFamilies = [
  /** A process is killed and started again. */
  "crash",
  /** The power fails for one member, for several or for all. */
  "powerCut",
  /** A process is paused while time passes. */
  "pause",
  /** Some members cannot reach each other. There are several forms of this. */
  "partition",
  /** Single links fail for a short time. */
  "flap",
  /** Links hold all messages back and then deliver them together. */
  "clog",
  /** Syncs take long. */
  "slowDisk",
  /** The disk of the log is full for a while. Sometimes only a sync shows it. */
  "fullDisk",
  /** The disk of the database is full for a while. */
  "fullData",
  /** Members are added and removed. */
  "membership",
  /** Leadership is transferred on request. */
  "transfer",
  /** Wall clocks jump. */
  "wallClock",
  /** Processes are stopped normally and started again. */
  "stop",
  /** Members start on an earlier release ({@link olderLevelOf}), and are upgraded to this one. */
  "upgrade",
  /** A leader is replaced, and it is cut off with some followers or learners before they hear of that. */
  "staleLeader",
  /** Snapshots are restored into the running cluster, and members crash in the middle of that. */
  "restore",
  /** Encryption at rest is turned on and off, its keys change, and members crash meanwhile. */
  "encryption",
] as const;
export type FaultFamily = (typeof faultFamilies)[number];

/** Parses a list with commas. */
export function parseFamilies(text: string | undefined): FaultFamily[] | undefined {
  if (text === undefined) return undefined;
  const names = text.split(",").filter((name) => name !== "");
  for (const name of names) {
    if (!faultFamilies.some((family) => family === name))
      throw new Error(`there are no faults called ${name}; there are ${faultFamilies.join(", ")}`);
  }
  return names as FaultFamily[];
}

export interface WorkloadOptions {
  /** The number of requests per virtual second. */
  readonly operationsPerSecond: number;
  readonly clients: number;
  /** True if each client always uses the same member. Otherwise it uses another one for each request. */
  readonly fixedMembers: boolean;
  readonly keys: number;
  /** How many of 1,000 requests use one of the first three keys. */
  readonly hotPermille: number;
  /** The relative frequency of each kind of request. */
  readonly weights: Readonly<Record<OperationKind, number>>;
  readonly watchStreams: number;
  readonly watchersPerStream: number;
  /** After this many messages a slow reader pauses. Infinity if no reader is slow. */
  readonly watchCapacity: number;
  readonly leases: number;
  readonly leaseTtlSecondsMax: number;
  /** Whether half of the values are large enough to be compressed. */
  readonly objects?: boolean;
  /** Whether members also revoke leases on the condition that they have no keys. */
  readonly revokesUnused?: boolean;
}

export const operationKinds = [
  "put",
  "get",
  "getSerializable",
  "range",
  "rangePast",
  "delete",
  "deleteRange",
  "compareAndSet",
  "txn",
  "txnRead",
  "compact",
  "leaseGrant",
  "leaseRevoke",
  "leaseKeepAlive",
  "leaseTimeToLive",
] as const;
export type OperationKind = (typeof operationKinds)[number];

export interface SimulationOptions {
  readonly seed: number;
  /** The virtual seconds before all faults end, including the start of the cluster. */
  readonly seconds: number;
  readonly voters: number;
  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
  readonly preVote: boolean;
  /** By how many per cent the speed of monotonic clocks may differ from virtual time. */
  readonly clockRateSpreadPercent: number;
  readonly link: LinkOptions;
  readonly syncMeanMs: number;
  /** The length of one turn of the event loop. Everything that arrives in this time is handled together. */
  readonly turnMs: number;
  readonly logSegmentBytes: number;
  readonly bounds: Omit<MemberBounds, "costFactor" | "dataKeyUsesMax">;
  readonly checkpointEntries: number;
  readonly catchupEntries: number;
  readonly compactionBatchRows: number;
  readonly applyCommitIntervalMs: number;
  readonly watchProgressIntervalMs: number;
  readonly leaseCheckpoints: boolean;
  /** The mean time between two faults of a kind, in milliseconds. Absent if the kind is off. */
  readonly faults: Partial<Readonly<Record<FaultFamily, number>>>;
  /** Whether there are users, and authentication is turned on and off. */
  readonly users: boolean;
  /** Whether some changes of users are made as `keelson apply` makes them. Only counts in runs with users. */
  readonly setups: boolean;
  /** Whether there are protected prefixes, moments and rollbacks. Only counts in runs without users. */
  readonly safeguards: boolean;
  /** Whether quotas are set and removed on the prefixes of the keys. */
  readonly quotas: boolean;
  /** Whether the leader checks the members' hashes often, and compactions overtake these checks. */
  readonly hashChecks: boolean;
  /** Whether backups are taken and the log is archived, to a destination with faults of its own. */
  readonly backups: boolean;
  /** Whether the run begins with a live migration into the cluster. */
  readonly migration: boolean;
  /** Whether the cluster starts as a standby. */
  readonly standby: boolean;
  /** The leader priorities of the hosts, in turn. Empty if all are 0. */
  readonly priorities: readonly number[];
  readonly workload: WorkloadOptions;
}

/** Options from the command line that replace those of the seed. */
export interface Overrides {
  readonly without?: readonly FaultFamily[];
  readonly only?: readonly FaultFamily[];
}

/** Some seeds have the default, with which a light load is committed only once a second. */
function commitIntervalMsOf(seed: number, drawnMs: number): number {
  return seed % 8 === 6 ? 1_000 : drawnMs;
}

export function drawOptions(seed: number, seconds: number, overrides: Overrides = {}): SimulationOptions {
  const options = drawPlainOptions(seed, seconds, overrides);
  if (!runsStandby(seed)) return options;
  // Older releases have no standby, and the judge of backups knows no delays.
  const { upgrade: _upgrade, ...faults } = options.faults;
  // A standby rejects writes, and its runs are long because they wait for paced snapshots.
  const workload = { ...options.workload, operationsPerSecond: 40 };
  return { ...options, faults, workload, standby: true, migration: false, backups: false };
}

/** These seeds are odd, so they do not record their whole history. No test of another feature pins one of them. */
export function runsStandby(seed: number): boolean {
  return seed > 200 && seed % 10 === 7;
}

function drawPlainOptions(seed: number, seconds: number, overrides: Overrides): SimulationOptions {
  const rng = new SeededRng(seed).fork(77);
  const pick = <Item>(items: readonly Item[]): Item => items[rng.below(items.length)]!;
  const electionTicks = pick([5, 8, 10, 10, 15]);
  const heartbeatIntervalMs = pick([50, 100, 100, 100, 150]);
  const delayMeanMs = pick([0, 0.5, 1, 2, 5, 15]);
  const noisy = rng.below(2) === 0;
  const link: LinkOptions = {
    delayMinMs: pick([0.1, 0.2, 1, 3]),
    delayMeanMs,
    lossPermille: noisy ? pick([0, 1, 5, 20, 100]) : 0,
    repeatPermille: noisy ? pick([0, 1, 10, 100]) : 0,
    overtakePermille: noisy ? pick([0, 0, 10, 100, 300]) : 0,
    capacity: pick([20, 500, 5_000]),
    pieceBytes: pick([4_096, 30_000, 1_000_000]),
  };
  const faults: Partial<Record<FaultFamily, number>> = {};
  // Options that were added later have their own random numbers. So the other
  // options of a seed stay the same.
  const added: Partial<Record<FaultFamily, SeededRng>> = {
    fullData: new SeededRng(seed).fork(79),
    upgrade: new SeededRng(seed).fork(80),
    staleLeader: new SeededRng(seed).fork(82),
    restore: new SeededRng(seed).fork(23_153),
    encryption: new SeededRng(seed).fork(27_512),
  };
  for (const family of faultFamilies) {
    // The numbers are drawn even if the kind is excluded, so that excluding it changes nothing else.
    const from = added[family] ?? rng;
    const off = from.below(2) === 0;
    const meanMs = [3_000, 6_000, 12_000, 24_000][from.below(4)]!;
    const wanted = overrides.only === undefined ? !off : overrides.only.includes(family);
    if (wanted && overrides.without?.includes(family) !== true) faults[family] = meanMs;
  }
  // Members of the first release cannot store a schedule.
  const backups = faults.upgrade === undefined && new SeededRng(seed).fork(216).below(5) === 0;
  // The check of the whole history needs a history without gaps.
  if (recordsHistory(seed)) delete faults.restore;
  // Older releases cannot read encrypted files. Encrypted runs are slower, so half of those without backups are spared.
  const isSpared = overrides.only === undefined && !backups && added.encryption!.below(2) === 0;
  if (faults.upgrade !== undefined || isSpared) delete faults.encryption;
  const often = (weight: number): number => (rng.below(3) === 0 ? 0 : 1 + rng.below(weight));
  const weights: Record<OperationKind, number> = {
    put: 20 + rng.below(30),
    get: 10 + rng.below(30),
    getSerializable: often(10),
    range: often(10),
    rangePast: often(5),
    delete: often(8),
    deleteRange: often(3),
    compareAndSet: often(20),
    txn: often(10),
    txnRead: often(5),
    compact: pick([0, 0, 1]),
    leaseGrant: often(2),
    leaseRevoke: often(1),
    leaseKeepAlive: often(8),
    leaseTimeToLive: often(2),
  };
  return {
    seed,
    seconds,
    voters: pick([1, 2, 3, 3, 3, 3, 3, 3, 4, 5]),
    heartbeatIntervalMs,
    electionTimeoutMs: heartbeatIntervalMs * electionTicks,
    preVote: rng.below(5) > 0,
    clockRateSpreadPercent: pick([0, 0, 1, 10, 20]),
    link,
    // This option was added later too, so it has its own random numbers.
    turnMs: [0.001, 0.1, 0.3, 0.5][new SeededRng(seed).fork(78).below(4)]!,
    syncMeanMs: pick([0.2, 0.5, 1, 3, 10]),
    logSegmentBytes: pick([8, 16, 64, 256]) * 1024,
    bounds: {
      startReserveBytes: 4_096,
      checkpointPauseMs: pick([500, 2_000, 5_000]),
      logTailBytes: pick([1, 2_000, 100_000, 4_000_000]),
      appendBytes: pick([600, 5_000, 1_000_000]),
      inflightMessages: pick([2, 8, 256]),
      conversionRows: [3, 20, 256][new SeededRng(seed).fork(26_101).below(3)]!,
      bulkEntryBytes: 0,
      compressedRunBytesMin: [150, 32_768][new SeededRng(seed).fork(26_001).below(2)]!,
      snapshotPieceBytes: seed > 200 && seed % 8 === 7 ? 512 : 131_072,
      receiptsIntervalMs: seed % 2 === 0 ? 1_000 : 10_000,
    },
    // A restore is only cleaned up after the logs were truncated, which must happen within the run.
    checkpointEntries: Math.min(
      pick([50, 200, 1_000, 10_000]),
      faults.restore === undefined ? Infinity : 200,
    ),
    catchupEntries: pick([0, 5, 50, 500]),
    compactionBatchRows: pick([10, 100, 1_000]),
    applyCommitIntervalMs: commitIntervalMsOf(seed, pick([5, 20, 100, 200])),
    watchProgressIntervalMs: pick([500, 2_000, 600_000]),
    leaseCheckpoints: rng.below(3) === 0,
    faults,
    // This option was added later too.
    users: new SeededRng(seed).fork(81).below(3) === 0,
    setups: new SeededRng(seed).fork(4_074).below(2) === 0,
    safeguards: new SeededRng(seed).fork(93).below(3) === 0,
    // The check of the whole history knows no quotas.
    quotas: !recordsHistory(seed) && new SeededRng(seed).fork(31_890).below(4) === 0,
    hashChecks: new SeededRng(seed).fork(195).below(4) === 0,
    backups,
    // The check of the whole history and the first release know no migration.
    migration:
      !recordsHistory(seed) &&
      (faults.upgrade === undefined || olderLevelOf({ seed }) >= recordsLevel) &&
      new SeededRng(seed).fork(9325).below(2) === 0,
    standby: false,
    priorities: drawPriorities(seed),
    workload: {
      operationsPerSecond: 320 + rng.below(60),
      clients: pick([16, 32, 64, 128]),
      fixedMembers: rng.below(3) > 0,
      keys: pick([5, 10, 20, 40]),
      hotPermille: pick([0, 300, 700]),
      weights,
      watchStreams: pick([0, 1, 2, 4]),
      watchersPerStream: pick([1, 2, 5]),
      watchCapacity: pick([1, 3, Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY]),
      leases: pick([0, 3, 10]),
      leaseTtlSecondsMax: pick([2, 5, 10]),
      objects: mixesRowForms(seed),
      revokesUnused: seed > 200 && seed % 8 === 5,
    },
  };
}

function drawPriorities(seed: number): number[] {
  const rng = new SeededRng(seed).fork(421);
  return rng.below(8) === 0 ? Array.from({ length: 5 }, () => [0, 0, 1, 5, 10][rng.below(5)]!) : [];
}

/** Whether the run records its whole history, for level 2 of the linearizability check. */
export function recordsHistory(seed: number): boolean {
  return seed % 8 === 0;
}

/** The saved index adds disk operations, which change a run. So seeds that are recorded for other reasons have none. */
export function savesIndex(seed: number): boolean {
  return seed > 100 && seed % 3 === 2;
}

/**
 * The feature level of the earlier release from which this seed upgrades. An upgrade from the previous release is a
 * rolling upgrade. An upgrade from 0.1.0 or 0.2.0 stops all members.
 */
export function olderLevelOf({ seed }: Pick<SimulationOptions, "seed">): number {
  return [floorLevel, floorLevel, floorLevel, firstLevel, floorLevel, floorLevel, floorLevel, recordsLevel][
    seed % 8
  ]!;
}
