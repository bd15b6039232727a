/**
 * Decides when the backup flags of one member may change the settings that all members share. Members restart one at a
 * time, and one of them may be a stray copy or have outdated flags, so a single member may only add protection.
 */
import { plural } from "../../base/text/format";
import type { BackupFlags, Voter } from "./voter-flags";

/** What storing the value of a flag would do. */
export type Effect =
  /** The cluster already has this value. */
  | "none"
  /** The cluster gets a schedule or recipients where it has none. */
  | "adds"
  /** The schedule or the recipients are replaced, or turned off. */
  | "replaces";

/** `stored` and `wanted` are undefined if backups, or their encryption, are off. */
export function effectOf<Value>(stored: Value | undefined, wanted: Value | undefined): Effect {
  if (wanted === undefined) return "replaces";
  if (stored === undefined) return "adds";
  return Bun.deepEquals(stored, wanted) ? "none" : "replaces";
}

/** The names of the voters that keep a flag from being stored. A voter that has not responded is one of them. */
export function objectorsOf(
  effect: Effect,
  flag: "schedule" | "recipients",
  value: BackupFlags[typeof flag],
  voters: readonly Voter[],
): string[] {
  if (effect !== "replaces") return [];
  return voters.flatMap(({ name, flags }) => (flags?.[flag] === value ? [] : name)).sort();
}

/** Such as "2 voting members (m1, m2) have other flags or have not reported them". */
export function objectionText(objectors: readonly string[]): string {
  const [has, have] = ["has other flags or has", "have other flags or have"];
  const verb = objectors.length === 1 ? has : have;
  return `${plural(objectors.length, "voting member")} (${objectors.join(", ")}) ${verb} not reported them`;
}
