/** `keelson migrate --release`. */
import { lacksCopy, standbySourceId } from "../state/standby/record";
import { KeelsonTarget } from "./keelson-target";
import { type Promotion, standbyRecordIn, StandbyTarget } from "./standby/cut-over";
import type { Store } from "./store";
import type { Display } from "./target";

/** Ends a migration or a standby whose source is lost, so that the target accepts writes with the data that it has. */
export async function releaseTarget(
  store: Store,
  display: Display,
  run?: string,
): Promise<Promotion | Pick<Promotion, "revision" | "keys">> {
  const found = await store.callIfKnown("moveIn", {});
  if (found === undefined) throw new Error("--to: an etcd target accepts writes without --release");
  if (!found.source) throw new Error("--to: the target has no migration in progress");
  if (found.source === standbySourceId) {
    // The server's error for this counts as temporary, and would be retried.
    const record = standbyRecordIn(found);
    if (lacksCopy(record, Number(found.revision))) {
      const advice = record?.gap?.snapshot
        ? `; restore its snapshot ${record.gap.snapshot} into a new cluster`
        : "";
      throw new Error(`--to: the standby does not have a complete copy of its source${advice}`);
    }
    using standby = new StandbyTarget(store, found, display, undefined, run);
    return await standby.release();
  }
  const keys = await store.count();
  await new KeelsonTarget(store, found.source, found, display).finish();
  return { revision: Number(found.revision), keys };
}
