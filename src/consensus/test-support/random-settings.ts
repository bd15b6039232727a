/** What a seed determines for a run of the random network. */
import type { Rng } from "../../base/rng";
import type { CopyScenario } from "./old-copies";
import type { MemberOptions } from "./simulated-member";

const scenarios: readonly CopyScenario[] = [
  "none",
  "none",
  "none",
  "restored",
  "restored",
  "old-machine",
  "old-machine",
  "all-restored",
];

/**
 * The relative frequency of each random action. Each seed has its own weights and turns some actions off, so
 * that rare combinations occur too.
 */
export interface Weights {
  readonly deliver: number;
  readonly drop: number;
  readonly duplicate: number;
  readonly tick: number;
  readonly lapse: number;
  readonly overthrow: number;
  readonly take: number;
  readonly write: number;
  readonly apply: number;
  readonly propose: number;
  readonly read: number;
  readonly change: number;
  readonly transfer: number;
  readonly checkpoint: number;
  readonly crash: number;
  readonly restart: number;
  readonly partition: number;
  readonly install: number;
  readonly snapshotReport: number;
  readonly record: number;
  readonly copy: number;
}

export function drawSettings(rng: Rng): { scenario: CopyScenario; options: MemberOptions; weights: Weights } {
  const often = (weight: number): number => (rng.below(2) === 0 ? 0 : weight);
  // One run in four consists mostly of membership changes and leader changes.
  const storm = rng.below(4) === 0;
  const scenario = scenarios[rng.below(scenarios.length)]!;
  const electionTicks = 4 + rng.below(8);
  const options: MemberOptions = {
    electionTicks,
    heartbeatTicks: 1 + rng.below(2),
    preVote: rng.below(4) > 0,
    // Without it, a leader whose only follower is outdated would never let an election happen.
    checkQuorum: rng.below(4) > 0 || scenario === "restored",
    appendBytesMax: [40, 200, 4096][rng.below(3)]!,
    inflightBytesMax: 4096,
    inflightMessagesMax: 1 + rng.below(6),
    tailBytesMax: [1, 300, 100_000][rng.below(3)]!,
    uncommittedBytesMax: 800,
  };
  const weights: Weights = {
    deliver: 40,
    drop: often(4),
    duplicate: often(4),
    tick: 8 + rng.below(12),
    lapse: often(1),
    overthrow: storm ? 2 : often(1),
    take: 30,
    write: 20,
    apply: [2, 20][rng.below(2)]!,
    propose: storm ? 1 : 8,
    read: 3,
    change: scenario === "all-restored" ? 0 : storm ? 12 : [0, 0, 2][rng.below(3)]!,
    transfer: often(1),
    checkpoint: often(2),
    crash: often(1),
    restart: 2,
    partition: often(1),
    install: 6,
    snapshotReport: 3,
    record: 2,
    copy: scenario === "none" ? 0 : 4,
  };
  return { scenario, options, weights };
}
