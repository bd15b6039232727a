/**
 * Reports members that are rejected because of their feature level. The status would otherwise show them as stopped or
 * lost.
 */
import { type Condition, failed } from "../../base/domain/condition";
import { floorLevel } from "../../base/feature-level";
import { hexId } from "../../base/ids";
import type { StateMachine } from "../../state/state-machine";
import type { Peers } from "../ports";

/** Returns undefined if no peer is incompatible. */
export function incompatiblePeersCondition(
  state: Pick<StateMachine, "cluster" | "featureLevel">,
  peers: Pick<Peers, "isIncompatible">,
): Condition | undefined {
  const refused = state.cluster.members().filter(({ ID }) => peers.isIncompatible?.(ID) === true);
  if (refused.length === 0) return undefined;
  const names = refused
    .map(({ ID, name }) => name || hexId(ID))
    .sort()
    .join(", ");
  const level = Math.max(state.featureLevel, floorLevel);
  const text = `Running, but rejected because the release or --hold-feature-level does not allow feature level ${level}: ${names}.`;
  const remedy =
    state.featureLevel >= floorLevel
      ? `Upgrade ${names} to this release.`
      : `If the cluster holds a level below ${floorLevel}, start this member with release 0.8.0 and finish that upgrade ` +
        "first. Otherwise stop all members, and start them with this release.";
  return failed("peers", text, remedy);
}
