/** `--reset-target`: blocks writes to a Keelson target, saves it, and replaces its store with an empty one. */
import { messageOf } from "../base/errors";
import type { ClusterId, Revision } from "../base/ids";
import { resetSourceId } from "../state/migration";
import type { BatchLimits } from "./importer";
import { KeelsonTarget } from "./keelson-target";
import { timeout } from "./ports";
import { callTimeoutMs } from "./cluster-reader";
import type { Store } from "./store";
import type { Display } from "./target";

/** Resolves when the target's state at `revision` is durable elsewhere. */
export type SaveTarget = (revision: Revision) => Promise<void>;

export async function resetTarget(
  store: Store,
  source: ClusterId,
  save: SaveTarget,
  display: Display,
  limits?: BatchLimits,
): Promise<KeelsonTarget> {
  const { step } = await store.call("moveIn", {});
  let blocked: KeelsonTarget | undefined;
  try {
    // Unlike a whole batch, a part of one names no revision. So this step succeeds although clients are writing.
    const found = await store.call("moveIn", { source: resetSourceId, step, hasMore: true });
    blocked = new KeelsonTarget(store, resetSourceId, found, display, limits);
    await save(blocked.revision);
    display.say("resetting the target");
    return await blocked.reset(source);
  } catch (error) {
    using deadline = timeout(store.clock, callTimeoutMs);
    store.signal = deadline.signal;
    // This step has the same number as the reset, so only one of them can take effect.
    const isReleased = await blocked?.finish().then(
      () => true,
      () => false,
    );
    const outcome = isReleased
      ? "The target was not reset, and accepts writes again"
      : "The target may be read-only; run the same command to continue";
    throw new Error(`${messageOf(error)}. ${outcome}`, { cause: error });
  }
}
