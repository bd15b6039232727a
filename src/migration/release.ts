/** `keelson migrate --release`. */
import { standbySourceId } from "../state/standby/record";
import { KeelsonTarget } from "./keelson-target";
import { type Promotion, StandbyTarget } from "./standby/cut-over";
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
    using standby = new StandbyTarget(store, found, display, undefined, run);
    return await standby.release();
  }
  const keys = await store.count();
  await new KeelsonTarget(store, found.source, found, display).finish();
  return { revision: Number(found.revision), keys };
}
