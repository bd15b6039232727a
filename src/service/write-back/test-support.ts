/** Steps and stores for the tests of `WriteBack`. */
import { type ObjectFields, objectJson, type TestStore } from "../undelete/test-support";
import { currentOf } from "./member-store";
import type { Store } from "./store";
import type { Step } from "./step";

/** The steps that write these objects over the current ones. Undefined deletes a key. */
export const stepsFor = (
  store: TestStore,
  objects: Readonly<Record<string, ObjectFields | undefined>>,
): Step[] =>
  Object.entries(objects).map(([key, fields]) => ({
    key: Buffer.from(key),
    value: fields && Buffer.from(objectJson(key, fields)),
    base: currentOf(store.state, key, false)?.modRevision ?? 0n,
  }));

/** Records the keys of each committed transaction in `batches`. `before` runs ahead of each transaction. */
export function watched(
  store: TestStore,
  before: (keys: string[]) => unknown = () => {},
): { readonly target: Store; readonly batches: string[][] } {
  const [inner, batches] = [store.writable(), [] as string[][]];
  const commit: Store["commit"] = async (txn) => {
    const keys = txn.success.map(({ request }) =>
      Buffer.from((request.value as { key: Uint8Array }).key).toString(),
    );
    await before(keys);
    const revision = await inner.commit(txn);
    if (revision !== undefined) batches.push(keys);
    return revision;
  };
  return { target: { ...inner, commit }, batches };
}
