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
 * Groups each object with the dependents that follow it. These must stay in one transaction: the garbage collector
 * deletes a dependent that comes too early, and a controller creates its own if it comes too late.
 */
function familiesOf(writes: readonly Write[]): Write[][] {
  const families: Write[][] = [];
  const familyByUid = new Map<string, Write[]>();
  for (const write of writes) {
    const object = write.value && storedObjectOf(toBinaryString(write.key), write.value);
    const family =
      object?.owners.map(({ uid }) => familyByUid.get(uid)).find((one) => one !== undefined) ?? [];
    if (family.length === 0) families.push(family);
    family.push(write);
    if (object !== undefined && !object.isEncrypted) familyByUid.set(object.uid, family);
  }
  return families;
}

/** Sends concurrently so that the transactions share an fsync. Waits for all before throwing, so that the tally is complete. */
async function sendConcurrently(families: readonly Write[][], send: Send): Promise<void> {
  const results = await Promise.allSettled(families.map((family) => inBatches(family, send)));
  for (const result of results) if (result.status === "rejected") throw result.reason;
}
