/**
 * Stores the baseline in the records 0, 1, and so on, and a bounded history of the values that setups have listed in -1,
 * -2, and so on. Release 0.5.0 rewrites only the former, and reads them last, so they take precedence there.
 */
import { type NamedRecord, recordLimits } from "../../state/database/named-records";
import { type BaselineEntry, baselineKind } from "../../state/setup";
import { type Baseline, valuesOf } from "./rules/baseline";
import { withHistory } from "./rules/history";
import type { Plan } from "./section";

/** For all objects that the file does not list. */
const unlistedBytesMax = 512 * 1_024;

export type BaselineRecords = readonly NamedRecord<readonly BaselineEntry[]>[];

/** The entries by id, each with its history. What release 0.5.0 has removed from the baseline becomes history too. */
export function readBaseline(records: BaselineRecords): Baseline {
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
    bytes += size;
    if (bytes >= recordLimits.valueBytes) {
      parts.push([]);
      bytes = size;
    }
    parts.at(-1)!.push(entry);
  }
  return parts;
}

/** Drops entries of objects that the file does not list, oldest first, until the rest fit in `unlistedBytesMax`. */
function withinLimit(entries: readonly BaselineEntry[]): BaselineEntry[] {
  const kept: BaselineEntry[] = [];
  let unlistedBytes = 0;
  for (const entry of entries.toReversed()) {
    const isListed = entry.grants !== undefined;
    if (!isListed) unlistedBytes += JSON.stringify(entry).length;
    if (isListed || unlistedBytes <= unlistedBytesMax) kept.push(entry);
  }
  return kept.toReversed();
}

/** A history entry includes a copy of the file's values, so that {@link readBaseline} can detect changes by a 0.5.0 member. */
function historyEntryOf({ former, applied, ...listed }: BaselineEntry): BaselineEntry {
  return { id: listed.id, former, applied, ...(valuesOf(listed).size > 0 && { listed }) } as BaselineEntry;
}

/** Plans to replace `records` with `entries`, unless the contents are equal. */
export function recordBaseline(
  plan: Plan,
  records: BaselineRecords,
  entries: readonly BaselineEntry[],
): void {
  const history = withinLimit(entries).map(historyEntryOf);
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
