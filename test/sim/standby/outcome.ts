/** After the faults have ended, a standby must catch up, or its condition must name the true cause. */
import type { Condition } from "../../../src/base/domain/condition";
import type { Revision } from "../../../src/base/ids";
import type { Member } from "../../../src/member/member";
import { accessChanges } from "../../../src/migration/kept-auth";
import { snapshotWaitMs } from "../../../src/migration/standby/snapshot-pace";
import type { EventfulSource } from "./source";

export type Outcome = "in sync" | "source lost" | "diverged" | "other cluster" | "waits for a snapshot";

/** A run does not wait longer than this for a paced snapshot. */
const snapshotWaitMsMax = 60_000;

/** `goal` is the source's revision when the faults ended. Returns undefined while the standby has to make progress. */
export function outcomeOf(
  leader: Member,
  { text }: Condition,
  source: EventfulSource,
  goal: Revision,
): Outcome | undefined {
  const { standby, revision, auth } = leader.state;
  const { store, model } = source.current;
  if (source.isLost) return text.includes("connection reset") ? "source lost" : undefined;
  if (text.includes("has stopped following")) return "diverged";
  if (text.includes("the source was replaced") && store.clusterId !== source.original.store.clusterId)
    return "other cluster";
  if (text.includes("a snapshot of the source is required")) {
    const isRequired = standby.lacksCopy || model.compacted > revision;
    const waitMs = snapshotWaitMs(standby.record!.keySnapshotsAtMs, leader.logTimeMs());
    return isRequired && waitMs > snapshotWaitMsMax ? "waits for a snapshot" : undefined;
  }
  const isInSync =
    /is in sync|Password logins are suspended/.test(text) &&
    standby.record!.confirmed!.revision >= goal &&
    standby.record!.compared !== undefined &&
    accessChanges(auth.contents(), store.auth).length === 0;
  return isInSync ? "in sync" : undefined;
}
