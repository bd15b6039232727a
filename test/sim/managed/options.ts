/** What a seed determines for a run in managed mode. */
import { SeededRng } from "../../../src/base/rng";
import type { LinkOptions } from "../links";

export const managedFaults = [
  "crash",
  "powerCut",
  /** A process dies at one of its next disk operations. */
  "diskStep",
  "freeze",
  "partition",
  /** DNS answers are partial or stale, or lookups fail. */
  "dns",
  "wipe",
  "damage",
  "rollBack",
  /** The size changes, or a member is added, replaced or removed by name. */
  "scale",
  "pause",
  "transfer",
  /** No client writes, a member's disk hangs, and the operator takes another member away. */
  "stall",
  /** A machine reboots with another host name. */
  "rename",
  /** A member restarts with `--force-new-cluster-on` beside a working majority. */
  "force",
] as const;
export type ManagedFault = (typeof managedFaults)[number];

export interface ManagedRunOptions {
  readonly seed: number;
  /** The virtual seconds before all faults end. */
  readonly seconds: number;
  readonly size: number;
  /** `--cluster-size`, if it does not follow the replicas. */
  readonly flag?: number;
  /** Whether `--peers` is a DNS name instead of a list. */
  readonly usesDns: boolean;
  readonly restores: boolean;
  /** Whether the cluster starts without managed mode, and is converted by restarts. */
  readonly converts: boolean;
  /** Whether the operator changes members by name instead of scaling. All machines then keep their first flags. */
  readonly changesByName: boolean;
  /** Whether the machines start with a release without receipts, and are upgraded at their restarts. */
  readonly upgrades: boolean;
  readonly link: LinkOptions;
  /** How many of 1,000 requests to peer URLs are lost, and how many arrive again much later. */
  readonly requestLossPermille: number;
  readonly requestReplayPermille: number;
  readonly syncMeanMs: number;
  readonly checkpointEntries: number;
  readonly putsPerSecond: number;
  readonly faults: readonly ManagedFault[];
  readonly faultGapMs: number;
  /** How many of 100 automatic steps are followed by a fault at once. */
  readonly stepFaultPercent: number;
}

export function drawManagedOptions(seed: number, seconds: number): ManagedRunOptions {
  const rng = new SeededRng(seed).fork(25);
  const pick = <Item>(items: readonly Item[]): Item => items[rng.below(items.length)]!;
  const isNoisy = rng.below(2) === 0;
  const noise = (permilles: readonly number[]) => (isNoisy ? pick(permilles) : 0);
  const isCentral = (fault: ManagedFault) =>
    ["wipe", "damage", "rollBack", "scale", "stall", "force"].includes(fault);
  const converts = rng.below(8) === 0;
  const changesByName = !converts && new SeededRng(seed).fork(27).below(5) < 2;
  return {
    seed,
    seconds,
    size: pick([1, 2, 3, 3, 3, 3, 3, 4, 5, 5]),
    usesDns: rng.below(3) > 0 && !changesByName,
    restores: !converts && rng.below(5) === 0,
    converts,
    changesByName,
    upgrades: new SeededRng(seed).fork(28).below(4) === 0,
    link: {
      delayMinMs: pick([0.2, 1, 3]),
      delayMeanMs: pick([0, 1, 5, 15]),
      lossPermille: noise([0, 1, 5, 20]),
      repeatPermille: noise([0, 10, 100]),
      overtakePermille: noise([0, 10, 100]),
      capacity: 500,
      pieceBytes: pick([30_000, 1_000_000]),
    },
    requestLossPermille: noise([0, 10, 50]),
    requestReplayPermille: pick([0, 100, 500]),
    syncMeanMs: pick([0.5, 3, 10, 40]),
    checkpointEntries: pick([30, 100, 10_000]),
    putsPerSecond: pick([2, 4, 8]),
    faults: managedFaults.filter(
      (fault) => rng.below(isCentral(fault) ? 4 : 2) > 0 || (changesByName && fault === "scale"),
    ),
    faultGapMs: pick([2_000, 3_000, 5_000]),
    stepFaultPercent: pick([0, 10, 30]),
  };
}
