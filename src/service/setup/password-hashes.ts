/** Compares and hashes the passwords of one apply. Results are kept, because a conflict repeats the planning. */
import type { Call } from "../../api/call";
import { refuse } from "../../base/errors";
import { hashPassword, isPassword } from "../auth/passwords";

export class PasswordHashes {
  readonly #matches = new Map<string, boolean>();
  readonly #hashes = new Map<string, string>();

  constructor(
    private readonly cost: number,
    private readonly call: Pick<Call, "canceled">,
  ) {}

  /** This is not a login, so it is neither throttled nor audited as one. */
  matches(password: string, hash: Uint8Array): Promise<boolean> {
    return this.#once(this.#matches, [password, hash.toBase64()], () => isPassword(password, hash));
  }

  /** Users with the same password get different hashes. */
  hash(user: string, password: string): Promise<string> {
    return this.#once(this.#hashes, [user, password], () => hashPassword(password, this.cost));
  }

  async #once<Value>(
    known: Map<string, Value>,
    parts: readonly string[],
    compute: () => Promise<Value>,
  ): Promise<Value> {
    if (this.call.canceled) throw refuse("canceled");
    const key = JSON.stringify(parts);
    const value = known.get(key) ?? (await compute());
    known.set(key, value);
    return value;
  }
}
