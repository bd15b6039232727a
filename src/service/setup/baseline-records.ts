/**
 * Stores the baseline in the records 0, 1, and so on, and a bounded history of the values that setups have listed in -1,
 * -2, and so on. Release 0.5.0 rewrites only the former, and reads them last, so they take precedence there.
 */
import { type NamedRecord, recordLimits } from "../../state/database/named-records";
import { type BaselineEntry, baselineKind } from "../../state/setup";
import type { Plan } from "./section";

/** A new password costs a bcrypt comparison with each remembered one. */
const passwordsMax = 4;
/** Two such lists fit into a record beside the largest role. */
const valuesMax = 1_500;
/** For all objects that the file does not list. */
const unlistedBytesMax = 512 * 1_024;

/** The value that stands for the existence of an object. */
export const existence = "+";
export const isPasswordHash = (value: string): boolean => value.startsWith("$");

/** What the file lists for an object, in the form of `former` and `applied`. */
export function valuesOf({ grants, settings, password }: Partial<BaselineEntry> = {}): Set<string> {
  return new Set([
    ...(grants === undefined ? [] : [existence, ...(grants.match(/.{6}/g) ?? [])]),
    ...(settings?.split(",").map((id, at) => at + id) ?? []),
    ...(password === undefined ? [] : [password]),
  ]);
}

export function withHistory(
  entry: BaselineEntry,
  history: Partial<Record<"former" | "applied", readonly string[]>>,
): BaselineEntry {
  const listed = valuesOf(entry);
  const lists = Object.entries(history).flatMap(([name, all]) => {
    const values = [...new Set(all).difference(listed)];
    const others = values.filter((one) => !isPasswordHash(one)).slice(-valuesMax);
    return values.length === 0
      ? []
      : [[name, [...others, ...values.filter(isPasswordHash).slice(-passwordsMax)]]];
  });
  return { ...entry, ...Object.fromEntries(lists) };
}

/**
 * Allows later edits of the file to reuse passwords that `keelson apply` has set. Call it only when the user's password
 * matches the file, so that such an edit cannot undo a password change made outside the file.
 */
export function releasePasswords({ former = [], applied = [], ...entry }: BaselineEntry): BaselineEntry {
  return withHistory(entry, {
    former: [...former, ...applied.filter(isPasswordHash)],
    applied: applied.filter((one) => !isPasswordHash(one)),
  });
}

type Records = readonly NamedRecord<readonly BaselineEntry[]>[];

/** The entries by id, each with its history. What release 0.5.0 has removed from the baseline becomes history too. */
export function readBaseline(records: Records): Map<string, BaselineEntry> {
  const { history = [], latest = [] } = Object.groupBy(
    records.toSorted((a, b) => Math.abs(Number(a.name)) - Math.abs(Number(b.name))),
    ({ name }) => (Number(name) < 0 ? "history" : "latest"),
  );
  const entries = new Map(latest.flatMap(({ value }) => value.map((entry) => [entry.id, entry])));
  for (const { id, listed, ...lists } of history.flatMap(({ value }) => value)) {
    const entry = entries.get(id) ?? { id };
    // The order of the history decides what is forgotten first.
    entries.delete(id);
    if (Bun.deepEquals(listed, entry)) entries.set(id, { ...entry, ...lists });
    else
      entries.set(
        id,
        withHistory(entry, { ...lists, former: [...(lists.former ?? []), ...valuesOf(listed)] }),
      );
  }
  return entries;
}

/** A large file needs several records. */
function partsOf(entries: readonly BaselineEntry[]): BaselineEntry[][] {
  const parts: BaselineEntry[][] = [[]];
  let bytes = 0;
  for (const entry of entries) {
    const size = JSON.stringify(entry).length + 1;
    if ((bytes += size) >= recordLimits.valueBytes) {
      parts.push([]);
      bytes = size;
    }
    parts.at(-1)!.push(entry);
  }
  return parts;
}

/** Replaces `records`. Of the unlisted objects, the first ones are forgotten if necessary. */
export function recordBaseline(plan: Plan, records: Records, entries: readonly BaselineEntry[]): void {
  let bytes = 0;
  const history = entries
    .toReversed()
    .filter((one) => one.grants !== undefined || (bytes += JSON.stringify(one).length) <= unlistedBytesMax)
    .map(
      ({ former, applied, ...listed }) =>
        ({ id: listed.id, former, applied, ...(valuesOf(listed).size > 0 && { listed }) }) as BaselineEntry,
    )
    .toReversed();
  const parts = new Map([
    ...partsOf(history.flatMap(({ listed }) => listed ?? [])).entries(),
    ...partsOf(history).map((part, at) => [-1 - at, part] as const),
  ]);
  const stored = new Map(records.map((record) => [Number(record.name), record]));
  const numbers = [...new Set([...parts.keys(), ...stored.keys()])];
  if (numbers.every((at) => Bun.deepEquals(stored.get(at)?.value, parts.get(at)))) return;
  // Entries move between the parts, so a concurrent change of any part must cause a conflict.
  for (const at of numbers)
    plan.record(baselineKind, String(at), parts.get(at), stored.get(at)?.version ?? 0);
}
