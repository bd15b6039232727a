/**
 * Writes recovered keys into a store that Kubernetes may be watching. Kubernetes assumes one object per revision: an
 * interrupted watch resumes after the revision of its last event, and misses any remaining events of that revision.
 */
import { toBinaryString } from "../../base/bytes";
import { mayBeVolumeKey } from "../../values/kubernetes/key-paths";
import { storedObjectOf } from "../../values/kubernetes/stored-object";
import { inBatches, type Write } from "../kv/batches";

type Send = (batch: readonly Write[]) => Promise<void>;

/** Passes the writes to `send` in batches. Unrelated Kubernetes objects are sent in separate batches. */
export function writeBack(writes: Iterable<Write> | AsyncIterable<Write>, send: Send): Promise<void> {
  return inBatches(writes, async (batch) => {
    if (!batch.some(isOfKubernetes)) return send(batch);
    const { others = [], volumes = [] } = Object.groupBy(batch, ({ key }) =>
      mayBeVolumeKey(toBinaryString(key)) ? "volumes" : "others",
    );
    await sendConcurrently(familiesOf(others), send);
    // Write volumes only after their claims have been committed, because Kubernetes can erase a volume whose claim is missing.
    await sendConcurrently(familiesOf(volumes), send);
  });
}

/** A delete has no value to inspect. Every `--etcd-prefix` starts with a slash, so any such key may be an object. */
function isOfKubernetes({ key, value }: Write): boolean {
  const name = toBinaryString(key);
  return value === undefined ? name.startsWith("/") : storedObjectOf(name, value) !== undefined;
}

/**
 * Groups the objects of a batch that are connected by owner references. Each group gets one transaction, because the
 * garbage collector deletes a dependent that arrives before its owner, and a controller replaces one that arrives late.
 */
function familiesOf(writes: readonly Write[]): Write[][] {
  const objects = writes.map(({ key, value }) => value && storedObjectOf(toBinaryString(key), value));
  const indexByUid = new Map(objects.map((object, at) => [object?.uid, at]));
  let familyIds = writes.map((_, at) => at);
  for (const [at, object] of objects.entries())
    for (const { uid } of object?.owners ?? []) {
      const ownerAt = indexByUid.get(uid);
      if (ownerAt === undefined) continue;
      const [merged, kept] = [familyIds[at]!, familyIds[ownerAt]!];
      familyIds = familyIds.map((id) => (id === merged ? kept : id));
    }
  return [...Map.groupBy(writes, (_, at) => familyIds[at]).values()];
}

/** Sends concurrently so that the transactions share an fsync. Waits for all before throwing, so that the tally is complete. */
async function sendConcurrently(families: readonly Write[][], send: Send): Promise<void> {
  const results = await Promise.allSettled(families.map((family) => inBatches(family, send)));
  for (const result of results) if (result.status === "rejected") throw result.reason;
}
