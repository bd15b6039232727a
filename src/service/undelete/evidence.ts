/** Finds the latest deletion of a target in what the retained history and the backups show, newest first. */
import { messageOf } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { RestorePoint } from "../../backup/restore-plan";
import { type Instant, Period } from "./periods";
import type { Removal } from "./removals";
import type { Target } from "./target";

/** The last known state before a period for which there is no log. */
export interface Gap extends Instant {
  readonly point: RestorePoint;
}

export type Evidence =
  /** `series` is set if the removal is from the archived log. */
  | { readonly kind: "removal"; readonly removal: Removal; readonly series?: string }
  /** All later removals have been reported. The search continues with older data, which is more expensive. */
  | ({ readonly kind: "searched" } & Instant)
  /** Some of the target's keys that existed at `gap`. If one is gone now, it was deleted within the gap. */
  | { readonly kind: "gap"; readonly gap: Gap; readonly keys: readonly string[] };

export type Finding =
  | {
      readonly kind: "exact";
      readonly first: Removal;
      readonly series: string | undefined;
      /** True if the deletion began so close to the end of the evidence that it may have begun before. */
      readonly mayBeEarlier: boolean;
    }
  | { readonly kind: "gap"; readonly gap: Gap }
  | { readonly kind: "none" };

/** `hasSurvived` says whether a key that existed at a revision has not been deleted since. */
export async function findLatest(
  target: Target,
  evidence: AsyncIterable<Evidence>,
  hasSurvived: (key: string, revision: Revision) => boolean,
): Promise<Finding> {
  let period: Period | undefined;
  let series: string | undefined;
  const found = (mayBeEarlier: boolean): Finding => ({
    kind: "exact",
    first: period!.first,
    series,
    mayBeEarlier,
  });
  try {
    for await (const one of evidence) {
      if (one.kind === "searched") {
        if (period?.mayHaveBegunAt(one) === false) return found(false);
      } else if (one.kind === "gap") {
        const hasLoss = one.keys.some((key) => !hasSurvived(key, one.gap.revision));
        if (period === undefined && hasLoss) return { kind: "gap", gap: one.gap };
        if (period !== undefined) return found(true);
      } else {
        if (period === undefined) period = new Period(one.removal);
        else if (!period.offer(one.removal)) return found(false);
        if (period.first === one.removal) series = one.series;
        if (target.kind !== "prefix") return found(false);
      }
    }
  } catch (error) {
    throw period === undefined ? error : unknownStartError(period, error);
  }
  return period === undefined ? { kind: "none" } : found(true);
}

function unknownStartError({ first }: Period, cause: unknown): Error {
  return new Error(
    `the deletion may have begun before revision ${first.revision}, but the search has failed: ` +
      `${messageOf(cause)}; to undo only what was deleted from that revision on, pass --to-revision ${first.revision - 1}`,
    { cause },
  );
}
