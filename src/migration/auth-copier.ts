/** Keeps the target's users and roles equal to the source's, as far as `auth-rules.ts` allows. */
import { assert } from "../base/assert";
import type { AuthContents } from "../state/auth/auth-table";
import { droppedRevocationsWarning, revocationsText } from "../state/auth/restored-access";
import { type AuthFacts, type AuthPlan, planAuth, type TargetAuthFacts } from "./auth-rules";
import { accessChanges, withAuthOf } from "./kept-auth";
import type { Generations } from "./revocations";
import { hasSameAuth } from "./source";
import type { Store } from "./store";
import type { Display, SourceSnapshot, Target } from "./target";

export interface AuthOptions {
  /** The codes of the losses that the user has confirmed. */
  readonly discards?: readonly string[] | undefined;
  /** The target's auth revision before the checks. */
  readonly checkedAuthRevision?: number | undefined;
  /** An interrupted run has copied users, which the source may have deleted since. */
  readonly hasSourceUsers?: boolean | undefined;
  readonly display: Display;
}

export class AuthCopier {
  #copied: AuthContents | undefined;
  /** The target's own users, if it has authentication enabled and the source does not. */
  #ownAuth: AuthContents | undefined;
  #expectedAuthRevision: number | undefined;

  constructor(
    private readonly source: Store,
    private readonly store: Store,
    private readonly target: Pick<Target, "replaceAuth">,
    private readonly options: AuthOptions,
    private readonly snapshotOf: (side: Store) => Promise<SourceSnapshot>,
  ) {
    this.#expectedAuthRevision = options.checkedAuthRevision;
  }

  /** The source's users and roles that were last copied to the target. */
  get copied(): AuthContents | undefined {
    return this.#copied;
  }

  /**
   * Copies users and roles if they have changed. If the source has none, the target keeps its own. The caller disposes
   * of the snapshot.
   */
  async copy(sourceSnapshot: () => Promise<SourceSnapshot>, hasWeakFreeze: boolean): Promise<void> {
    const { source, store, options } = this;
    const mayBeOutdated = this.#copied === undefined && options.hasSourceUsers;
    if (!mayBeOutdated && (await hasSameAuth(source, this.#copied))) return;
    const snapshot = await sourceSnapshot();
    const [auth, generations] = [snapshot.auth(), snapshot.generations()];
    const plan = await this.#plan({
      source: auth,
      copied: this.#copied,
      isSourceUnguarded: hasWeakFreeze && (await source.isFrozen()),
      hasCredentials: store.hasCredentials,
      expectedAuthRevision: this.#expectedAuthRevision,
      discards: options.discards,
    });
    if (plan.kind === "replace") {
      this.#ownAuth = plan.keepsRootOf ?? this.#ownAuth;
      await this.#replace(auth, generations);
    } else {
      this.#copied = plan.copied;
      if (plan.refusal !== undefined) throw new Error(plan.refusal);
    }
  }

  /**
   * Whether the source's access control changed since it was copied. Always false if authentication was disabled then.
   */
  async hasSourceChanged(): Promise<boolean> {
    const copied = this.#copied;
    if (!copied?.enabled || (await hasSameAuth(this.source, copied))) return false;
    const current = await this.#authOf(this.source);
    return !current.enabled || accessChanges(copied, current).length > 0;
  }

  async #plan(facts: AuthFacts): Promise<AuthPlan> {
    const decision = planAuth(facts);
    if (decision.kind !== "need") return decision;
    assert(facts[decision.fact] === undefined, "a rule requested a fact that was already read");
    return this.#plan({ ...facts, ...(await this.#read(decision.fact)) });
  }

  async #read(fact: keyof TargetAuthFacts): Promise<Partial<TargetAuthFacts>> {
    const { store } = this;
    switch (fact) {
      case "target":
        return { target: await this.#authOf(store) };
      case "targetAuthRevision":
        return { targetAuthRevision: await store.authRevision() };
      case "targetStatus": {
        const status = await store.callIfKnown("authStatus", {});
        if (status === undefined) return { targetStatus: "etcd 3.4" };
        return { targetStatus: status.enabled ? "enabled" : "disabled" };
      }
    }
  }

  async #authOf(side: Store): Promise<AuthContents> {
    using snapshot = await this.snapshotOf(side);
    return snapshot.auth();
  }

  async #replace(auth: AuthContents, generations: Generations): Promise<void> {
    const { display } = this.options;
    if (this.#copied === undefined)
      display.say(
        "replacing the target's users, passwords and roles: access that was removed only on the target is granted again. " +
          "Issuers are not copied, and the target's own rules admit clients as these users",
      );
    const hasGenerations = await this.target.replaceAuth(withAuthOf(this.#ownAuth, auth), generations);
    this.#copied = auth;
    this.#expectedAuthRevision = await this.store.authRevision();
    if (generations.size === 0) return;
    display.say(
      hasGenerations === true
        ? `copied ${revocationsText(generations)}; reissue any certificates that the target issued for them`
        : droppedRevocationsWarning(generations),
    );
  }
}
