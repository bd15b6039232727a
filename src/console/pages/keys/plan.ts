/** Keeps the planned writes of an import, copy, rename or undo until the user confirms them. */
import { randomBytes } from "node:crypto";
import { Problem } from "../../../api/http/problem";
import { storedPlanBytesMax } from "../../../base/limits";
import { bytesOf, written } from "../../../base/text/format";
import { remember } from "../../../service/auth/remember";
import type { ConsoleServices } from "../../page";
import type { PlannedWrites } from "../../../bulk/planned-objects";
import type { WritePlan } from "../../../bulk/write-plan";
import type { Command } from "../../components/values";
import type { Html } from "../../html";

const storedPlansMax = 256;
const keptMs = 15 * 60_000;
/** How many IDs of evicted plans are remembered, so that their users can be told what happened. */
const evictedIdsMax = 4_096;
const useCommand = "Select fewer keys, or use the keelson command or the REST API, which store no previews.";

/** The writes to perform, and how to report their result. */
export interface Work extends PlannedWrites {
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

function heldBytesOf({ writes, first, objects }: WritePlan): number {
  const listedBytes = first.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0);
  return writes.bytes + (objects?.unwritten.bytes ?? 0) + listedBytes;
}

interface Kept {
  readonly plan: StoredPlan;
  readonly untilMs: number;
  readonly user: string;
}

/**
 * Plans that wait for confirmation. They are kept in memory, so only this member has
 * them, and a restart loses them.
 */
export class Plans {
  readonly #kept = new Map<string, Kept>();
  readonly #evicted = new Map<string, true>();

  constructor(
    private readonly ownPrefix: string,
    private readonly bytesMax = storedPlanBytesMax,
  ) {}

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
    const id = `${this.ownPrefix}-${randomBytes(18).toString("base64url")}`;
    this.#kept.set(id, { plan, untilMs: nowMs + keptMs, user });
    for (const [other, { untilMs }] of this.#kept) if (untilMs < nowMs) this.#kept.delete(other);
    this.#evictAbove(storedPlansMax, () => 1);
    this.#evictAbove(this.bytesMax, heldBytesOf);
    if (this.#kept.has(id)) return id;
    throw new Problem(
      "unprocessable",
      "The previews of other users occupy the memory that this preview needs.",
      { fix: `${useCommand} Unconfirmed previews expire after 15 minutes.` },
    );
  }

  /** Drops the oldest plans of the user with the most, so that one user cannot push out the plans of others. */
  #evictAbove(totalMax: number, sizeOfPlan: (plan: StoredPlan) => number): void {
    const sum = (plans: readonly [string, Kept][]) =>
      plans.reduce((total, [, { plan }]) => total + sizeOfPlan(plan), 0);
    while (sum([...this.#kept]) > totalMax) {
      const byUser = [...Map.groupBy(this.#kept, ([, { user }]) => user).values()];
      const [largest] = byUser.sort((a, b) => sum(b) - sum(a));
      const [id] = largest![0]!;
      this.#kept.delete(id);
      remember(this.#evicted, evictedIdsMax, id, true);
    }
  }

  /**
   * Removes and returns a plan, so that it is only carried out once. Throws a Problem
   * when it does not exist any more.
   */
  take(id: string | undefined, nowMs: number): StoredPlan {
    if (id !== undefined && this.#evicted.has(id)) {
      throw new Problem(
        "not-found",
        "This preview was discarded to free memory for newer previews. Nothing was written.",
        { fix: "Create a new preview." },
      );
    }
    const kept = id === undefined ? undefined : this.#kept.get(id);
    if (id === undefined || kept === undefined || kept.untilMs < nowMs) {
      throw new Problem("not-found", "This preview has expired or was already applied.", {
        fix:
          "Create a new preview. A preview can be applied only once. It expires after 15 minutes, when " +
          "the member that created it restarts, or when newer previews need its memory.",
      });
    }
    this.#kept.delete(id);
    return kept.plan;
  }
}

const plansByServices = new WeakMap<ConsoleServices, Plans>();

export function plansOf(services: ConsoleServices): Plans {
  return plansByServices.getOrInsertComputed(services, () => new Plans(services.relay.ownPrefix));
}
