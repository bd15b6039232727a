/** Plans the writes that copy keys, rename them, or undo their changes. */
import { emptyBytes, fromBinaryString, toBinaryString } from "../base/bytes";
import { protectedAmong, type Write } from "../service/kv/batches";
import { type Change, planRevert } from "../service/write-back/revert";
import type { Step } from "../service/write-back/step";
import { copyProblemOf } from "../values/kubernetes/write-rules";
import { isLockKey } from "../base/domain/lock-key";
import { Problem } from "../api/http/problem";
import { differencesOf, keyAt, oldOf, type Sides } from "./comparison";
import { UniqueKeys } from "./packed-keys";
import { countSelected, selectedKeys, selectedKeysMax, type Selection, tooManyKeys } from "./selection";
import { prefixRange, type ServiceAccess } from "./store";
import { planWrites, type WritePlan } from "./write-plan";

export interface CopyOptions {
  /** Replaces the prefix of the selection. */
  readonly to: Uint8Array;
  /** Also moves the leases, and deletes the source keys. */
  readonly renames: boolean;
  readonly overwrite: boolean;
}

export interface CopyPlan extends WritePlan {
  /** The number of keys that are skipped because a copy would block a lock, and a rename would release it. */
  readonly locks: number;
}

/** Returns a Problem if the destination is not usable. */
export async function planCopy(
  access: ServiceAccess,
  selection: Selection,
  { to, renames, overwrite }: CopyOptions,
): Promise<CopyPlan | Problem> {
  const { prefix } = selection;
  if (to.length === 0) return new Problem("bad-body", "The destination must not be empty.");
  if (Buffer.compare(to, prefix) === 0)
    return new Problem("bad-body", "The destination must differ from the source.");
  const { revision } = access.services.store;
  if ((await countSelected(access, selection, revision)) > selectedKeysMax) throw tooManyKeys();
  // Collects the source and target keys of a rename. If a key is both a source and a target, the rename is refused,
  // because the result would depend on the order of the writes.
  const names = renames ? new UniqueKeys(2 * selectedKeysMax) : undefined;
  let overlaps = false;
  let locks = 0;
  async function* wanted() {
    for await (const { key, value, lease, modRevision } of selectedKeys(access, selection, revision)) {
      if (lease !== 0n && isLockKey(toBinaryString(key), lease)) {
        locks++;
        continue;
      }
      const copy = { key: Buffer.concat([to, key.subarray(prefix.length)]), value };
      const problem = copyProblemOf(toBinaryString(key), toBinaryString(copy.key), value);
      if (problem !== undefined) throw new Problem("unprocessable", `${problem}.`);
      if (names === undefined) yield copy;
      else {
        for (const name of [key, copy.key]) {
          const outcome = names.add(name, emptyBytes);
          if (outcome === "full") throw tooManyKeys();
          overlaps ||= outcome !== "added";
        }
        yield { ...copy, lease, source: { key, base: modRevision } };
      }
    }
  }
  const plan = await planWrites(access, wanted(), overwrite).finally(() => names?.list.records.clear());
  return !overlaps
    ? { ...plan, locks }
    : new Problem("unprocessable", "The source and destination keys overlap.", {
        fix: "Rename to a temporary prefix first.",
      });
}

/** Plans the writes that revert `keys`, or by default all keys that differ, to their state at `sides.before`. */
export async function planUndo(
  access: ServiceAccess,
  sides: Sides,
  keys?: readonly Uint8Array[],
): Promise<WritePlan> {
  const all =
    keys === undefined ? await differencesOf(access, sides, "", selectedKeysMax, Infinity) : undefined;
  if (all?.next !== undefined) throw tooManyKeys();
  async function* changes(): AsyncGenerator<Change> {
    for (const item of all?.items ?? keys!.map((key) => ({ key: toBinaryString(key) }))) {
      const key = fromBinaryString(item.key);
      const [old, after] = [await oldOf(access, sides.before, item), await keyAt(access, sides.after, key)];
      yield { key, old, base: after?.modRevision ?? 0n };
    }
  }
  const steps = planRevert(changes(), access.services.browser.storeOf(access.call));
  return planWrites(access, steps, true, { isUndo: true });
}

/** Builds a plan from the single step that `planVersion` returns. */
export const planStep = (access: ServiceAccess, step: Step): Promise<WritePlan> =>
  planWrites(access, [step], true, { isUndo: true });

/** Returns the protected prefixes under which `writes` would delete a key. All such keys must start with `prefix`. */
export function guardsOf(
  { services }: ServiceAccess,
  prefix: Uint8Array,
  writes: Iterable<Write>,
): Promise<string[]> {
  const { key, rangeEnd } = prefixRange(prefix);
  return protectedAmong(services.protection.covering(key, rangeEnd), writes);
}
