/** Choices that follow from the seed. */
import type { SeededRng } from "../../../src/base/rng";

export function pick<Item>(rng: SeededRng, items: readonly Item[]): Item {
  return items[rng.below(items.length)]!;
}

export function shuffled<Item>(rng: SeededRng, items: readonly Item[]): Item[] {
  const rest = [...items];
  return items.map(() => rest.splice(rng.below(rest.length), 1)[0]!);
}

/** The checks search files for this text. */
export const mark = "MarkedValue7f3aQx";

/** A value that is large and regular enough to be compressed. */
export function markedValue(label: string, bytes = 600): string {
  return `${label} `.padEnd(bytes, `${mark} `);
}
