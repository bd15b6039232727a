/** Keeps temporary credentials, and renews them before they expire. */
import type { Credentials } from "./source";

export interface TemporaryCredentials {
  readonly credentials: Credentials;
  /** Infinity if the source names no expiry time. */
  readonly expiresAtMs: number;
}

const renewalMarginMs = 5 * 60_000;
/** Credentials without an expiry time may still be rotated, so they are fetched again after this time. */
const unlimitedKeptMs = 15 * 60_000;
const retryMs = 10_000;

export class CredentialCache {
  #source = "";
  #current: (TemporaryCredentials & { readonly renewAtMs: number }) | undefined;
  #renewal: Promise<Credentials> | undefined;

  constructor(private readonly wallMs: () => number) {}

  /** `source` identifies where `fetchNew` gets its credentials. With `renew`, the cached ones are discarded. */
  async get(
    source: string,
    fetchNew: () => Promise<TemporaryCredentials>,
    renew: boolean,
  ): Promise<Credentials> {
    // Concurrent requests share one renewal.
    if (this.#renewal !== undefined) return this.#renewal;
    if (renew || source !== this.#source) this.#current = undefined;
    this.#source = source;
    if (this.#current !== undefined && this.wallMs() < this.#current.renewAtMs)
      return this.#current.credentials;
    this.#renewal = this.#renew(fetchNew);
    try {
      return await this.#renewal;
    } finally {
      this.#renewal = undefined;
    }
  }

  async #renew(fetchNew: () => Promise<TemporaryCredentials>): Promise<Credentials> {
    try {
      const fetched = await fetchNew();
      const leftMs = fetched.expiresAtMs - this.wallMs();
      const keptMs = leftMs === Infinity ? unlimitedKeptMs : Math.max(leftMs - renewalMarginMs, leftMs / 2);
      this.#current = { ...fetched, renewAtMs: this.wallMs() + keptMs };
    } catch (error) {
      // A short outage of the source need not fail a backup while the previous credentials are valid.
      const previous = this.#current;
      if (previous === undefined || this.wallMs() >= previous.expiresAtMs) throw error;
      this.#current = { ...previous, renewAtMs: Math.min(this.wallMs() + retryMs, previous.expiresAtMs) };
    }
    return this.#current.credentials;
  }
}
