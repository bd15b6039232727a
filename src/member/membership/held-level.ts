/**
 * `--hold-feature-level`: the member announces the held level as its newest, as an older release would. So the leader
 * does not raise the cluster's level above it (`feature-level.ts`), and all members can return to such a release.
 */
import { type Condition, notChecked, verified, warning } from "../../base/domain/condition";
import {
  type FeatureLevels,
  featuresByLevel,
  floorLevel,
  levelsAt,
  newestLevel,
} from "../../base/feature-level";
import type { MemberOptions } from "../options";

export type LevelOptions = Pick<MemberOptions, "newestLevel" | "heldLevel">;

const conditionName = "feature-level";

/** What a member announces while its cluster is at `level`. */
export function ownLevels(options: LevelOptions, level: number): FeatureLevels {
  const { newestLevel: supported = newestLevel } = options;
  // A hold below the floor is ignored, because the data has already reached the floor. Otherwise the member would have
  // refused to start (`server/low-hold.ts`).
  const heldLevel = Math.max(options.heldLevel ?? Infinity, floorLevel);
  if (heldLevel >= supported) return { oldest: level, newest: supported };
  return levelsAt(level, { oldest: level, newest: heldLevel, supported });
}

export function tooLateText(heldLevel: number, level: number): string {
  return (
    `--hold-feature-level is ${heldLevel}, but the cluster is already at feature level ${level}, so a rollback ` +
    `to a release of level ${heldLevel} is no longer possible`
  );
}

/** Undefined if no level is held. A member that is not in sync cannot tell whether the cluster is already above `level`. */
export function holdCondition(
  options: LevelOptions,
  level: number,
  isInSync: boolean,
): Condition | undefined {
  const { heldLevel } = options;
  if (heldLevel === undefined) return undefined;
  const { newest, supported = newest } = ownLevels(options, level);
  const features = [...featuresByLevel].flatMap(([at, name]) => (at > newest && at <= supported ? name : []));
  const waiting = features.length === 0 ? "No features are waiting." : `Waiting: ${features.join("; ")}.`;
  if (level > heldLevel)
    return warning(conditionName, `${tooLateText(heldLevel, level)}. ${waiting}`, "Remove the setting.");
  if (!isInSync)
    return notChecked(conditionName, `--hold-feature-level is ${heldLevel}, but the member is not in sync.`);
  const text = `Holding the feature level at ${heldLevel}. ${waiting}`;
  return (features.length === 0 ? verified : warning)(conditionName, text);
}
