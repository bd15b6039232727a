/** Simple tokens: random text that every member remembers, until it was not used for a while. */
import type { Caller } from "../api/caller";
import type { LogIndex } from "../ids";

/** What is in use to prove a login: simple tokens, or signed ones (`jwt.ts`). */
export interface Tokens {
  /** Who holds this token. Undefined if it is not valid. */
  holderOf(token: string): Caller | undefined;
  /** The log entry that created the token, which this member may not have applied yet. 0 if it knows the token. */
  createdBy?(token: string): LogIndex;
}

interface Login {
  readonly caller: Caller;
  untilMs: number;
}

/** How much of a token's life must have passed before its use extends it. */
const extendAfterMs = 1_000;

export class SimpleTokens implements Tokens {
  /** In the order in which they expire. */
  readonly #logins = new Map<string, Login>();

  constructor(
    readonly ttlMs: number,
    readonly monotonicMs: () => number,
  ) {}

  holderOf(token: string): Caller | undefined {
    const login = this.#logins.get(token);
    if (login === undefined) return undefined;
    const nowMs = this.monotonicMs();
    if (nowMs >= login.untilMs) return undefined;
    if (nowMs + this.ttlMs - login.untilMs >= extendAfterMs) {
      login.untilMs = nowMs + this.ttlMs;
      this.#logins.delete(token);
      this.#logins.set(token, login);
    }
    return login.caller;
  }

  createdBy(token: string): LogIndex {
    if (this.#logins.has(token)) return 0;
    return Number(/^[A-Za-z]+\.(\d{1,15})$/.exec(token)?.[1] ?? 0);
  }

  add(token: string, caller: Caller): void {
    const nowMs = this.monotonicMs();
    for (const [expired, { untilMs }] of this.#logins) {
      if (untilMs > nowMs) break;
      this.#logins.delete(expired);
    }
    this.#logins.set(token, { caller, untilMs: nowMs + this.ttlMs });
  }

  /** Ends all logins of a user. */
  forget(user: string): void {
    for (const [token, { caller }] of this.#logins) if (caller.user === user) this.#logins.delete(token);
  }

  clear(): void {
    this.#logins.clear();
  }
}
