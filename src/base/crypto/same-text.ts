import { timingSafeEqual } from "node:crypto";

/** Compares secrets. The time that it takes reveals only whether their lengths differ. */
export function sameText(one: string, other: string): boolean {
  const [a, b] = [Buffer.from(one), Buffer.from(other)];
  return a.length === b.length && timingSafeEqual(a, b);
}
