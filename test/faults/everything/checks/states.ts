/** Compares the keys of a store with what the history says about that revision. */
import type { KvTimeline, KvVersion } from "../../../check/kv-state";

export type StoredKey = Pick<KvVersion, "key" | "value" | "mod">;

/** Describes how `found` differs from the state at `revision`. Undefined if it does not. */
export function differenceAt(
  timeline: KvTimeline,
  revision: number,
  found: readonly StoredKey[],
): string | undefined {
  if (revision < timeline.start || revision > timeline.revision)
    return `revision ${revision} is not in the history from ${timeline.start} to ${timeline.revision}`;
  const byKey = (keys: readonly StoredKey[]) =>
    new Map(keys.map(({ key, value, mod }) => [key, `${mod} ${value}`]));
  const [wanted, actual] = [byKey(timeline.live("", "\0", revision)), byKey(found)];
  const differing = [...new Set([...wanted.keys(), ...actual.keys()])].filter(
    (key) => wanted.get(key) !== actual.get(key),
  );
  if (differing.length === 0) return undefined;
  return `${differing.length} keys differ from revision ${revision}, such as ${differing.slice(0, 3).join(", ")}`;
}
