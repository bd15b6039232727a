/** What the parts of a simulated standby share. */
import type { SeededRng } from "../../../src/base/rng";
import type { SimulatedHost } from "../host";
import type { VirtualClock } from "../clock";
import type { LeaseJudge } from "../lease-judge";
import type { SimulationOptions } from "../options";
import type { Truth } from "../truth";

export interface StandbyContext {
  readonly options: SimulationOptions;
  readonly clock: VirtualClock;
  readonly truth: Truth;
  readonly leases: LeaseJudge;
  readonly rng: SeededRng;
  readonly serving: () => readonly SimulatedHost[];
  readonly hasFaults: () => boolean;
  readonly count: (what: string) => void;
  /** Counts and traces an event. */
  readonly note: (what: string) => void;
  readonly trace: (what: string) => void;
  readonly fail: (error: unknown) => void;
}

export function pick<const Item>(rng: SeededRng, ...items: Item[]): Item {
  return items[rng.below(items.length)]!;
}
