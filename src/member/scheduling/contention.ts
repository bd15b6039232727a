/** Detects whether several flows use the member. This code runs for every request, so it must not allocate. */
import { prefixLength } from "./flow";

export function prefixHashOf(key: Uint8Array): number {
  let hash = 0;
  for (let at = prefixLength(key) - 1; at >= 0; at--) hash = (Math.imul(hash, 31) + key[at]!) | 0;
  return hash;
}

/**
 * A score rises whenever a request belongs to another flow than the previous one, and falls by 1 per millisecond. The
 * member is contended above this score. One request amid another flow's load is two changes, so a single request is not
 * contention, but one every three seconds is. Contention ends at most 8 s after the last change of flow.
 */
const contendedScore = 6_000;
const scoreMax = 14_000;
const changeScore = 2_000;

export class Contention {
  isContended = false;
  #score = 0;
  #user = "";
  #address: number | string = 0;
  #prefixHash = 0;

  /** `address` identifies an anonymous caller. It is ignored if there is a `user`. `hash` is from {@link prefixHashOf}. */
  notice(user: string, address: number | string, hash: number): void {
    if (hash === this.#prefixHash && user === this.#user && (user !== "" || address === this.#address))
      return;
    this.#prefixHash = hash;
    this.#user = user;
    this.#address = address;
    this.#setScore(this.#score + changeScore);
  }

  elapsed(durationMs: number): void {
    this.#setScore(this.#score - durationMs);
  }

  #setScore(score: number): void {
    this.#score = Math.max(0, Math.min(scoreMax, score));
    this.isContended = this.#score > contendedScore;
  }
}
