/** What a run has done with each key, or what it would do. */
import { toBinaryString } from "../../base/bytes";
import { plural } from "../../base/text/format";
import { shown } from "../../values/kubernetes/write-rules";

const outcomes = [
  "created",
  "overwritten",
  "deleted",
  /** Another client has made the same change meanwhile. */
  "same",
  /** The user has asked to keep the key. */
  "kept",
  /** A Lease or an event of Kubernetes. Nobody wants an older state of these. */
  "live",
  /** Another client has changed the key. */
  "modified",
  /** The lease that the key needs is gone. */
  "expired",
  /** The key may belong to a lock or an election. */
  "lock",
  /** Writing it would do harm, for a reason in {@link Tally.reasons}. */
  "withheld",
] as const;
export type Outcome = (typeof outcomes)[number];

export interface KeyGroup {
  count: number;
  /** Binary strings. */
  readonly first: string[];
}

/** Equals the maximum number of rows in a comparison, so that a preview can mark every listed key that is skipped. */
const namedKeysMax = 1_000;
const namedInResultMax = 20;
const reasonsInNotesMax = 5;
const liveText = "the Leases and events of Kubernetes keep their current state";

export class Tally {
  readonly groups = Object.fromEntries(
    outcomes.map((outcome): [Outcome, KeyGroup] => [outcome, { count: 0, first: [] }]),
  ) as Readonly<Record<Outcome, KeyGroup>>;
  /** Why each key of the group "withheld" was not written. */
  readonly reasons = new Map<string, string>();
  readonly #liveKeys = new Set<string>();
  /** The number of keys with any outcome. */
  done = 0;
  /** The revision of the last write. */
  revision: bigint | undefined;
  /** Whether a key was written without its lease, which has expired. */
  dropsLease = false;
  /** Sentences on the controllers that are paused. */
  pauseNotes: readonly string[] = [];
  /** A sentence for each control plane whose controllers must be restarted, because they could not be paused. */
  unpaused: readonly string[] = [];

  get written(): number {
    const { created, overwritten, deleted } = this.groups;
    return created.count + overwritten.count + deleted.count;
  }

  /** The number of keys that were wanted, but not written. */
  get skipped(): number {
    const { modified, expired, lock, withheld } = this.groups;
    return modified.count + expired.count + lock.count + withheld.count;
  }

  count(outcome: Outcome, key: Uint8Array, reason?: string): void {
    const group = this.groups[outcome];
    this.done++;
    if (group.count++ < namedKeysMax) group.first.push(toBinaryString(key));
    if (outcome === "live") this.#liveKeys.add(toBinaryString(key));
    if (reason !== undefined) this.reasons.set(toBinaryString(key), reason);
  }

  /** Whether a rule for Kubernetes objects has skipped the key. */
  isWithheld(key: Uint8Array): boolean {
    return this.reasons.has(toBinaryString(key)) || this.#liveKeys.has(toBinaryString(key));
  }

  /** The first keys of a group as text, for the result of a job. */
  namesOf(outcome: Outcome): string[] {
    const keys = this.groups[outcome].first.slice(0, namedInResultMax);
    return keys.map((key) => Buffer.from(key, "latin1").toString());
  }

  /** What a preview says about Kubernetes. */
  get notes(): string[] {
    const reasons = this.reasons.entries().take(reasonsInNotesMax);
    const more = this.reasons.size - reasonsInNotesMax;
    return [
      ...reasons.map(([key, reason]) => `Skipping ${shown(key)}: ${reason}.`),
      ...(more > 0 ? [`Skipping ${plural(more, "more object")} for such reasons.`] : []),
      ...(this.groups.live.count > 0
        ? [`Skipping ${plural(this.groups.live.count, "key")}: ${liveText}.`]
        : []),
      ...this.pauseNotes,
      ...this.unpaused,
    ];
  }

  /** Why the only key of a run is not written, if a rule for Kubernetes objects is the cause. */
  get refusal(): string | undefined {
    return this.groups.live.count > 0 ? liveText : this.reasons.values().next().value;
  }

  get objectsResult(): ObjectsResult {
    const [key, reason] = this.reasons.entries().next().value ?? [];
    return {
      ...(key !== undefined && {
        dependents: this.reasons.size,
        firstDependents: this.namesOf("withheld"),
        firstDependentReason: reason!,
      }),
      ...(this.unpaused.length > 0 && { unpaused: this.unpaused }),
    };
  }
}

/** The fields of a job's result that concern Kubernetes. They are omitted if there is nothing to report. */
export interface ObjectsResult {
  /** The number of objects that were skipped because of their owner, claim or volume. */
  readonly dependents?: number;
  readonly firstDependents?: readonly string[];
  readonly firstDependentReason?: string;
  readonly unpaused?: readonly string[];
}

/** A result with any of these sentences is not a plain success. */
export function objectWarnings(result: ObjectsResult): string[] {
  const { dependents, firstDependents = [], firstDependentReason = "its owner or claim is missing" } = result;
  const skipped = `Skipped ${plural(dependents ?? 0, "Kubernetes object")}, such as ${firstDependents[0]}: ${firstDependentReason}.`;
  return [...(dependents === undefined ? [] : [skipped]), ...(result.unpaused ?? [])];
}
