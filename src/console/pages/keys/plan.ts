/** Keeps the planned writes of an import, copy, rename or undo until the user confirms them. */
import { Problem } from "../../../api/http/problem";
import { storedPlanBytesMax } from "../../../base/limits";
import { bytesOf, written } from "../../../base/text/format";
import { remember } from "../../../service/auth/remember";
import { KeptItems } from "../../kept-items";
import type { ConsoleServices } from "../../page";
import type { PlannedWrites } from "../../../bulk/planned-objects";
import type { WritePlan } from "../../../bulk/write-plan";
import type { Command } from "../../components/values";
import type { Html } from "../../html";

const storedPlansMax = 256;
/** How many IDs of evicted plans are remembered, so that their users can be told what happened. */
const evictedIdsMax = 4_096;
const useCommand = "Select fewer keys, or use the keelson command or the REST API, which store no previews.";

/** The writes to perform, and how to report their result. */
export interface Work extends PlannedWrites {
  /** The title of the job, such as "Import". */
  readonly title: string;
  /** The text for the success message, such as "renamed from a/ to b/". */
  readonly done: string;
  /**
   * Where to redirect if the writes ran as a single transaction. If this is absent, the writes always run as a
   * background job.
   */
  readonly to?: string;
  /** The equivalent command. Without it, the individual writes are shown. */
  readonly command?: Command | undefined;
  /** A fallback command. If set, the command history lists the individual writes, or this if they are too large. */
  readonly script?: string | undefined;
}

/** The details shown on a plan's confirmation page. */
export interface About extends Omit<Work, keyof PlannedWrites> {
  readonly verb: string;
  readonly fresh: boolean;
  readonly warnings?: readonly string[];
  /** Whether the first keys are listed with their new values. */
  readonly showsValues?: boolean;
  readonly facts: Html;
  /** The protected prefixes from which keys would be deleted. */
  readonly guards?: readonly string[];
}

type StoredPlan = WritePlan & About;

function heldBytesOf({ writes, first, firstMerged, objects }: WritePlan): number {
  const listedBytes = [...first, ...firstMerged]
    .flatMap(({ key, value, source }) => [key, value, source])
    .reduce((sum, bytes) => sum + (bytes?.length ?? 0), 0);
  return writes.bytes + (objects?.unwritten.bytes ?? 0) + listedBytes;
}

/**
 * Plans that wait for confirmation. They are kept in memory, so only this member has
 * them, and a restart loses them.
 */
export class Plans {
  readonly #kept: KeptItems<StoredPlan>;
  readonly #evicted = new Map<string, true>();

  constructor(
    ownPrefix: string,
    private readonly bytesMax = storedPlanBytesMax,
  ) {
    const onEvicted = (id: string) => remember(this.#evicted, evictedIdsMax, id, true);
    this.#kept = new KeptItems(
      ownPrefix,
      { itemsMax: storedPlansMax, bytesMax, keptMs: 15 * 60_000 },
      onEvicted,
    );
  }

  /** Returns the plan's ID. Throws a Problem if the plan does not fit, so that no preview is shown that cannot be applied. */
  keep(plan: StoredPlan, nowMs: number, user: string): string {
    if (heldBytesOf(plan) > this.bytesMax) {
      const [needed, limit] = [heldBytesOf(plan), this.bytesMax].map((bytes) => written(bytesOf(bytes)));
      throw new Problem(
        "too-large",
        `The preview needs ${needed} of memory, but this member's limit for previews is ${limit}.`,
        { fix: useCommand },
      );
    }
    const id = this.#kept.keep(plan, heldBytesOf(plan), user, nowMs);
    if (id !== undefined) return id;
    throw new Problem(
      "unprocessable",
      "The previews of other users occupy the memory that this preview needs.",
      { fix: `${useCommand} Unconfirmed previews expire after 15 minutes.` },
    );
  }

  /**
   * Removes and returns a plan, so that it is only carried out once. Throws a Problem
   * when it does not exist any more. If `check` throws, the plan stays.
   */
  take(id: string | undefined, nowMs: number, check?: (plan: StoredPlan) => void): StoredPlan {
    if (id !== undefined && this.#evicted.has(id)) {
      throw new Problem(
        "not-found",
        "This preview was discarded to free memory for newer previews. Nothing was written.",
        { fix: "Create a new preview." },
      );
    }
    const kept = this.#kept.find(id, nowMs);
    if (id === undefined || kept === undefined) {
      throw new Problem("not-found", "This preview has expired or was already applied.", {
        fix:
          "Create a new preview. A preview can be applied only once. It expires after 15 minutes, when " +
          "the member that created it restarts, or when newer previews need its memory.",
      });
    }
    check?.(kept.item);
    this.#kept.delete(id);
    return kept.item;
  }
}

const plansByServices = new WeakMap<ConsoleServices, Plans>();

export function plansOf(services: ConsoleServices): Plans {
  return plansByServices.getOrInsertComputed(services, () => new Plans(services.relay.ownPrefix));
}
