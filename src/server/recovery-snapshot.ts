/** Stores the history of a member as a snapshot, before a forced recovery compacts it. */
import { GrpcCode, messageOf, StoreError } from "../base/errors";
import type { Logger } from "../base/log";
import { systemClock, systemRng } from "../base/system";
import type { HistoryToStore } from "../member/options";
import { SnapshotFolder } from "../service/snapshots/snapshot-folder";
import { describeSnapshot } from "../service/snapshots/snapshot-info";
import { saysFull } from "../storage/disk-full";
import { beginSnapshot } from "../storage/jobs/pinned-snapshot";

/** Returns the snapshot's name, or undefined if the disk has no space for it. */
export async function storeRecoverySnapshot(
  dataDirectory: string,
  { memberId, databasePath, appliedIndex, keys }: HistoryToStore,
  log: Logger,
  progressed: () => void,
): Promise<string | undefined> {
  const folder = new SnapshotFolder({
    options: { dataDirectory },
    storage: { encryption: { keys }, housekeeping: { checkpointBytes: 0 } },
    stopping: false,
    randomId: () => systemRng.bits64(),
    yield: () => new Promise((resolve) => systemClock.defer(resolve)),
  });
  // Otherwise each start that fails after this step would leave another copy.
  const stored = (await folder.list()).find((info) => info.appliedIndex === appliedIndex);
  if (stored !== undefined) return stored.name;
  try {
    const { name } = await folder.take(
      () => beginSnapshot(databasePath, () => {}, undefined, keys).ready,
      describeSnapshot(memberId, systemClock.wallMs(), (wanted) => folder.has(wanted)),
      { progress: progressed },
    );
    return name;
  } catch (error) {
    const isRefused = error instanceof StoreError && error.code === GrpcCode.resourceExhausted;
    if (!isRefused && !saysFull(error)) throw error;
    // The snapshot only preserves the history. That is no reason to leave the cluster down.
    log.warn("the forced recovery continues without a snapshot of the history", { error: messageOf(error) });
    return undefined;
  }
}
