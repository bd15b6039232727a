/** Applies a request to scale to the record. */
import type { ManagedRecord } from "../../state/managed-record";
import { type Facts, isExcluded, memberOf, placesOf, surplusOf } from "./facts";

/**
 * A StatefulSet deletes its pods by ordinal, also if a pod with a lower one has not joined yet. So if the members are
 * named like its pods, all ordinals from `size` on depart, whether they are members or still applicants.
 */
export function resized(
  size: number,
  facts: Pick<Facts, "record" | "members" | "isOutsideKubernetes">,
): ManagedRecord {
  const { record, members } = facts;
  const names = placesOf(facts).map(({ name }) => name);
  const prefix = names[0]?.replace(/\d+$/, "");
  // After a forced recovery, the first pod may not have rejoined yet.
  const everNamed = [...names, ...(record.addresses ?? []).map(({ name }) => name)];
  const pods = (count: number) => Array.from({ length: count }, (_, ordinal) => `${prefix}${ordinal}`);
  const known = [...new Set([...pods(record.size), ...record.departed])];
  const isStatefulSet =
    facts.isOutsideKubernetes !== true &&
    everNamed.includes(`${prefix}0`) &&
    names.every((name) => known.includes(name)) &&
    !pods(size).some((name) => isExcluded(record, name));
  // A departed name can return through a rename, a repair at another member's address, or etcd's MemberAdd.
  const gone = record.departed.filter((name) => record.isShrinking || !names.includes(name));
  const kept = size > record.size ? [] : gone;
  const departed = isStatefulSet ? known.filter((name) => !pods(size).includes(name)) : kept;
  // A pending replacement would change the new size again when it completes.
  const expected = size === record.size ? record.expected : undefined;
  return shrinkingIfNeeded({ record: { ...record, size, departed, expected }, members });
}

/** Starts the removal of the record's surplus, or calls it off if there is none. */
export function shrinkingIfNeeded({ record, members }: Pick<Facts, "record" | "members">): ManagedRecord {
  const next = { ...record, isShrinking: true, handover: undefined };
  if (surplusOf({ record: next, members }).length > 0) return next;
  // A removal that is called off must be forgotten, or a later repair of that member would be taken for it.
  const removing =
    memberOf({ members }, record.removing?.memberId) === undefined ? record.removing : undefined;
  return { ...next, isShrinking: false, removing };
}
