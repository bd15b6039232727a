/**
 * A condition is the result of one check of `condition-table.ts`. Status, doctor, the console and the metric all show
 * the same list of conditions.
 */
import { type ConditionName, conditionTable } from "./condition-table";

export interface Condition {
  readonly name: string;
  /** The id of the member that has reported it. Absent if it concerns the whole cluster. */
  readonly member?: string;
  readonly memberName?: string;
  readonly state: "verified" | "failed" | "not-checked";
  /** One sentence: what was verified, what has failed, or why there is no evidence. */
  readonly text: string;
  readonly remedy?: string;
  /** Replaces the text and the remedy in the verdict. */
  readonly summary?: string;
  /** A machine-readable cause, such as "master-key". */
  readonly reason?: string;
  /** The master keys that the condition concerns. */
  readonly keyIds?: string[];
  /** The age of the last successful check. Members report this instead of a time, because their clocks may differ. */
  readonly ageMs?: number;
  readonly verifiedAt?: string;
  /** Set if a check should have produced evidence by now. Otherwise "not-checked" does not change the verdict. */
  readonly overdue?: boolean;
  /** Set if a failure is only a warning: it is listed everywhere, but does not change the verdict. */
  readonly advisory?: boolean;
  /** Set if doctor reports a failure rather than a warning. */
  readonly critical?: boolean;
  /** What root sees instead. Only this may name users, roles, issuers, keys or backup destinations. */
  readonly forRoot?: Pick<Condition, "text" | "remedy" | "keyIds">;
}

/** A condition as a caller sees it: `verifiedAt` replaces `ageMs`, and `forRoot` is either applied or removed. */
export type ListedCondition = Omit<Condition, "ageMs" | "forRoot">;

export function verified(name: ConditionName, text: string, ageMs = 0): Condition {
  return { name, state: "verified", text, ageMs };
}

export function failed(name: ConditionName, text: string, remedy?: string): Condition {
  return { name, state: "failed", text, remedy: remedy ?? conditionTable[name].remedy };
}

/** For a failure that puts neither data nor availability at risk yet. */
export function warning(name: ConditionName, text: string, remedy?: string): Condition {
  return { ...failed(name, text, remedy), advisory: true };
}

/** For a failure that makes doctor exit with code 2. */
export function critical(name: ConditionName, text: string, remedy?: string): Condition {
  return { ...failed(name, text, remedy), critical: true };
}

/** For a check that is not due yet, or that the configuration rules out. */
export function notChecked(name: ConditionName, text: string): Condition {
  return { name, state: "not-checked", text };
}

/** For a check whose evidence is missing or too old. `ageMs` is the age of that evidence. */
export function overdue(name: ConditionName, text: string, ageMs?: number, remedy?: string): Condition {
  return {
    ...failed(name, text, remedy),
    state: "not-checked",
    overdue: true,
    ...(ageMs !== undefined && { ageMs }),
  };
}

/** The conditions of one member. */
export class Conditions {
  readonly #sources: (() => Condition | undefined)[] = [];
  readonly #checks: (() => Promise<void>)[] = [];

  /**
   * `source` is called for every status, so it must not do I/O. It returns undefined if another member reports.
   * `recheck` renews the evidence when somebody asks whether a member can be stopped.
   */
  add(source: () => Condition | undefined, recheck?: () => Promise<void>): void {
    this.#sources.push(source);
    if (recheck !== undefined) this.#checks.push(recheck);
  }

  /** Does not resolve while a disk hangs, so the caller needs a timeout. */
  async recheck(): Promise<void> {
    await Promise.all(this.#checks.map((check) => check()));
  }

  list(): Condition[] {
    return this.#sources.flatMap((source) => source() ?? []);
  }
}
