/**
 * Finds the acknowledged writes that a repeated or resumed migration would discard. Whatever cannot be traced to the
 * source counts as such a write.
 */
import { toBinaryString } from "../base/bytes";
import { hexId, type LeaseId, type Revision } from "../base/ids";
import { plural, shortened } from "../base/text/format";
import { differences } from "./etcd-target";
import { readHistory } from "./follower";
import { markedValues } from "./marks";
import { ttlsOf } from "./source";
import type { Store } from "./store";

export interface Loss {
  readonly text: string;
  /** The value of `--discard` that confirms it. */
  readonly code: string;
}

/** `state` must change with every further write that would be lost, so that a code in a script confirms nothing later. */
export function lossOf(text: string, ...state: readonly unknown[]): Loss {
  return { text, code: Bun.SHA256.hash([text, ...state].join(), "hex").slice(0, 12) };
}

export function refusalOf(loss: Loss | undefined, codes: readonly string[] = []): string | undefined {
  if (loss === undefined || codes.includes(loss.code)) return undefined;
  return `${loss.text}. To discard these changes, add --discard ${loss.code}`;
}

export const keyText = (key: Uint8Array): string =>
  JSON.stringify(shortened(Buffer.from(key).toString(), 200));

/** Describes the keys in which the target differs from the source, apart from what the `marks` of a running migration explain. */
export async function lostKeys(source: Store, store: Store, marks?: ReadonlySet<LeaseId>): Promise<string[]> {
  const [revision, leases] = [await store.revision(), await store.leaseIds()];
  const [start] = markedValues(marks ?? [], "copying");
  const touched = new Set<string>();
  const isPartial =
    start !== undefined &&
    (await readHistory(store, start, revision, ({ key }) => touched.add(toBinaryString(key))));
  let lost = isPartial ? touched : undefined;
  for (const copied of [...markedValues(marks ?? [], "copied"), await source.revision()]) {
    if (lost?.size === 0 || !(await source.canRead(copied))) continue;
    const differing = new Set<string>();
    for await (const { key, lease } of differences(source.keys(copied), store.keys(revision))) {
      // Nobody renews the target's leases while the command is not running.
      const isExpired =
        marks &&
        lease !== 0n &&
        !leases.has(lease) &&
        (await store.call("range", { key, countOnly: true })).count === 0n;
      if (!isExpired) differing.add(toBinaryString(key));
    }
    lost = lost?.intersection(differing) ?? differing;
  }
  if (lost === undefined) return ["all keys"];
  const [first] = lost;
  return first === undefined
    ? []
    : [`${plural(lost.size, "key")}, such as ${keyText(Buffer.from(first, "latin1"))}`];
}

/** The leases that clients of the target may have granted, revoked or renewed. `mark` is that of a resumed migration. */
export async function lostLeases(source: Store, store: Store, mark: LeaseId): Promise<string[]> {
  const [theirs, own] = [await source.leaseIds(), await store.leaseIds()];
  const isResumed = own.delete(mark);
  let ids = isResumed ? own.difference(theirs) : theirs.difference(own);
  // A comparison of keys covers those that have keys.
  await ttlsOf(isResumed ? store : source, ids, (_key, id) => ids.delete(id));
  // After a cut-over, clients renew only on the target. Following the source would replay its expiries there.
  if (!isResumed) ids = ids.union((await source.isFrozen()) ? own.difference(theirs) : own);
  return [...ids].map((id) => `lease ${hexId(id)}`).sort();
}

/** Whether a target that preserves revisions was filled from `source`, and not from another cluster with the same id. */
export async function isCopyOf(source: Store, store: Store, revision: Revision): Promise<boolean> {
  const current = await source.revision();
  if (revision > current) return false;
  // After a compaction, only the keys that have not changed since `revision` can be compared.
  const at = (await source.canRead(revision)) ? revision : current;
  for await (const { version, modRevision } of differences(source.keys(at), store.keys(revision)))
    if (at === revision || (version > 0n && modRevision <= revision)) return false;
  return true;
}
