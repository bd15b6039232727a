/** A standby of etcd, as its events and endings see it. */
import type { SeededRng } from "../../../../src/base/rng";
import type { Operator } from "../operator";
import type { FollowedEtcd } from "./etcd";
import { expectOutcome, type Observed } from "./expectations";

export interface Scene extends Observed {
  readonly etcd: FollowedEtcd;
  readonly rng: SeededRng;
  readonly operator: Operator;
  /** With these flags, empty members recover from the standby's backups. */
  readonly restoreFlags: readonly string[];
}

export type Step = (scene: Scene) => Promise<void>;

/** Waits until the running members have a new write, and checks everything that they have served so far. */
export async function catchUp(scene: Scene): Promise<void> {
  await scene.etcd.write();
  await expectOutcome(scene, ["follows"]);
  await scene.observer.compare([scene.etcd]);
}
