/**
 * A condition is what one background job or standing assumption reports about itself. Status, doctor, the console and
 * the alerts all derive from the list of conditions.
 */
import { type Static, Type } from "@sinclair/typebox";

export const ConditionShape = Type.Object({
  /** A stable identifier, such as "trial-restore". */
  name: Type.String(),
  state: Type.Union([Type.Literal("verified"), Type.Literal("failed"), Type.Literal("not-checked")]),
  /** One sentence: what was verified, what has failed, or why there is no evidence. */
  text: Type.String(),
  remedy: Type.Optional(Type.String()),
  /** The age of the last successful check. It is not a time, because the members' clocks may differ. */
  ageMs: Type.Optional(Type.Number()),
  /** Set if a check should have produced evidence by now. Otherwise "not-checked" does not change the verdict. */
  isOverdue: Type.Optional(Type.Boolean()),
  /** Set if a failure is only a warning: it is listed everywhere, but does not change the verdict. */
  isAdvisory: Type.Optional(Type.Boolean()),
  /** What root sees instead. Only these texts may name users, roles, issuers, keys or backup destinations. */
  forRoot: Type.Optional(Type.Object({ text: Type.String(), remedy: Type.Optional(Type.String()) })),
});
export type Condition = Readonly<Static<typeof ConditionShape>>;

export function verified(name: string, text: string, ageMs = 0): Condition {
  return { name, state: "verified", text, ageMs };
}

export function failed(name: string, text: string, remedy: string): Condition {
  return { name, state: "failed", text, remedy };
}

/** For a failure that puts neither data nor availability at risk yet. */
export function warning(name: string, text: string, remedy: string): Condition {
  return { ...failed(name, text, remedy), isAdvisory: true };
}

/** For a check that is not due yet, or that the configuration rules out. */
export function notChecked(name: string, text: string): Condition {
  return { name, state: "not-checked", text };
}

/** For a check whose evidence is missing or too old. `ageMs` is the age of that evidence. */
export function overdue(name: string, text: string, remedy: string, ageMs?: number): Condition {
  return { name, state: "not-checked", text, remedy, isOverdue: true, ...(ageMs !== undefined && { ageMs }) };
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
