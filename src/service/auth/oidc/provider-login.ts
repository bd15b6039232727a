/** The caller for a client that an identity provider has authenticated, and the timer that notices its end. */
import { type Static, Type } from "@sinclair/typebox";
import type { Caller } from "../../../api/caller";
import type { CancelTimer, Clock } from "../../../base/ports";
import type { AuthTable } from "../../../state/auth/auth-table";
import { IdentityShape, subjectOf } from "./identity";

/** What all logins of a member share. */
export interface LoginContext {
  readonly state: { readonly auth: AuthTable };
  readonly ends: LoginEnds;
  /** Rises whenever the auth revision or a provider's keys may have changed. */
  readonly epoch: number;
}

/** What a member needs in order to act for a login that another member has verified. */
export const GrantShape = Type.Object({ identity: IdentityShape, untilMs: Type.Number() });
export type Grant = Readonly<Static<typeof GrantShape>>;

/** Streams and jobs keep their caller, so its validity is computed on each read. Once it has ended, it stays so. */
export class ProviderLogin implements Caller {
  readonly kind = "user";
  readonly subject: string;
  readonly #context: LoginContext;
  readonly #isGranted: () => boolean;
  #checkedEpoch = -1;
  #checkedRevision = 0n;
  #end: "expired" | "revoked" | undefined;

  /** `isGranted` tells whether the current rules and keys still make this identity this user. */
  constructor(
    readonly user: string,
    readonly grant: Grant,
    context: LoginContext,
    isGranted: () => boolean,
  ) {
    this.subject = subjectOf(grant.identity);
    this.#context = context;
    this.#isGranted = isGranted;
  }

  get authRevision(): bigint {
    return this.#context.state.auth.revision;
  }

  get hasBadToken(): boolean {
    if (this.#end !== undefined) return true;
    const { epoch, state } = this.#context;
    if (epoch !== this.#checkedEpoch || state.auth.revision !== this.#checkedRevision) {
      this.#checkedEpoch = epoch;
      this.#checkedRevision = state.auth.revision;
      if (!this.#isGranted()) this.#end = "revoked";
    }
    if (Date.now() >= this.grant.untilMs) this.#end ??= "expired";
    return this.#end !== undefined;
  }

  get hasExpired(): boolean {
    return this.hasBadToken && this.#end === "expired";
  }

  onEnd(listener: () => void): () => void {
    return this.#context.ends.add(this, listener);
  }
}

/** The longest sleep, so that a jump of the wall clock is noticed. */
const sleepMsMax = 1_000;
const sleepMsMin = 10;

/** Tells open calls when their login ends. One timer serves all of them. */
export class LoginEnds {
  readonly #listeners = new Map<ProviderLogin, Set<() => void>>();
  #cancel: CancelTimer | undefined;
  #dueAtMs = Infinity;

  constructor(private readonly clock: Clock) {}

  /** Whether a call is open with this login. */
  has(login: ProviderLogin): boolean {
    return this.#listeners.has(login);
  }

  add(login: ProviderLogin, listener: () => void): () => void {
    const listeners = this.#listeners.getOrInsert(login, new Set()).add(listener);
    this.#wakeBy(login.grant.untilMs);
    return () => {
      listeners.delete(listener);
      if (this.#listeners.get(login)?.size === 0) this.#listeners.delete(login);
    };
  }

  /** Calls the listeners of the logins that have ended. */
  check(): void {
    this.#cancel?.();
    this.#dueAtMs = Infinity;
    let nextMs = Infinity;
    for (const [login, listeners] of this.#listeners) {
      if (!login.hasBadToken) nextMs = Math.min(nextMs, login.grant.untilMs);
      else if (this.#listeners.delete(login)) for (const listener of listeners) listener();
    }
    if (this.#listeners.size > 0) this.#wakeBy(nextMs);
  }

  #wakeBy(wallMs: number): void {
    const delayMs = Math.max(sleepMsMin, Math.min(wallMs - Date.now(), sleepMsMax));
    const dueAtMs = this.clock.monotonicMs() + delayMs;
    if (dueAtMs >= this.#dueAtMs) return;
    this.#cancel?.();
    this.#dueAtMs = dueAtMs;
    this.#cancel = this.clock.after(delayMs, () => this.check());
  }
}
