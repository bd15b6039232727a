/** `keelson migrate --release`. */
import { lacksCopy, standbySourceId } from "../state/standby/record";
import { KeelsonTarget } from "./keelson-target";
import { sleep } from "./ports";
import { type OldPasswords, type Promotion, standbyRecordIn, StandbyTarget } from "./standby/cut-over";
import type { Store } from "./store";
import type { Display } from "./target";

const pollMs = 200;
/** A standby that is in sync confirms that once a second. */
const observationMs = 3_000;

/**
 * A release cannot freeze the source, so it is refused while a standby still follows one that accepts writes. The age of
 * the last confirmation would not do: it would also refuse in the first seconds of a real loss.
 */
export async function requireLostSource(store: Store): Promise<void> {
  const { clock, signal } = store;
  const confirmations = new Set<number>();
  for (const untilMs = clock.monotonicMs() + observationMs; clock.monotonicMs() < untilMs;) {
    const record = standbyRecordIn(await store.callIfKnown("moveIn", {}));
    if (record?.role !== "standby" || record.confirmed === undefined) return;
    // The first new confirmation may have been under way when the source was lost.
    if (confirmations.add(record.confirmed.untilMs).size > 2)
      throw new Error(
        "--release: the standby's source is still running, so both clusters would accept writes. Stop the source, or cut over " +
          "with --from instead of --release. To promote the standby and leave the source writable, add --freeze-source=false",
      );
    await sleep(clock, pollMs, signal);
  }
}

/** Ends a migration or a standby whose source is lost, so that the target accepts writes with the data that it has. */
export async function releaseTarget(
  store: Store,
  display: Display,
  oldPasswords?: OldPasswords,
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
    return await standby.release(oldPasswords);
  }
  const keys = await store.count();
  await new KeelsonTarget(store, found.source, found, display).finish();
  return { revision: Number(found.revision), keys };
}
