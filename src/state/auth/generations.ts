/** The credential generation of each user name. `transport/tls/README.md` explains how it revokes certificates. */
import { reservedGenerationsLevel } from "../../base/feature-level";
import { nameCodec, numberCodec } from "../database/codecs";
import { clusterFates, declareMap } from "../database/kinds";
import type { SettingsTable, StoredMap } from "../database/settings-table";

/** Written from feature level 7 on. A row outlives its user, so that reusing the name revives no certificate. */
export const generationKind = declareMap({
  prefix: "auth generation ",
  key: nameCodec,
  codec: numberCodec,
  scope: "replicated",
  ...clusterFates,
});

/** See {@link CredentialGenerations.reserve}. */
export const reservedGenerationKind = declareMap({
  prefix: "auth reserved generation ",
  key: nameCodec,
  codec: numberCodec,
  scope: "replicated",
  fromLevel: reservedGenerationsLevel,
  ...clusterFates,
});

export class CredentialGenerations {
  readonly #stored: StoredMap<string, number>;
  readonly #reserved: StoredMap<string, number>;
  readonly #byName = new Map<string, number>();

  constructor(settings: SettingsTable) {
    this.#stored = settings.map(generationKind);
    this.#reserved = settings.map(reservedGenerationKind);
  }

  load(): void {
    for (const name of this.#stored.keys()) this.#byName.set(name, this.#stored.get(name)!);
  }

  /** The names whose credentials were ever revoked. */
  get all(): ReadonlyMap<string, number> {
    return this.#byName;
  }

  /** The generations that new certificates must state, where these are not 0. */
  forIssuing(): Map<string, number> {
    const names = [...this.#byName.keys(), ...this.#reserved.keys()];
    return new Map(names.map((name) => [name, this.#latest(name)]));
  }

  #latest(name: string): number {
    return Math.max(this.#byName.get(name) ?? 0, this.#reserved.get(name) ?? 0);
  }

  /**
   * Starts a new generation. Its number is at least the time of the log entry, so that a cluster that was restored from
   * an older backup does not reuse the numbers of the revocations that it has lost.
   */
  advance(name: string, atMs: number): void {
    this.merge([[name, Math.max(this.#latest(name) + 1, atMs)]]);
  }

  /**
   * Prepares the certificate revocation for a user whom a restore or the setup file removes. The revocation is
   * deferred until the name is reused, because undoing the removal must bring the user back with working certificates.
   */
  reserve(name: string, atMs: number): void {
    this.#reserved.set(name, Math.max(this.#latest(name) + 1, atMs));
  }

  /** Call this when a user is created. */
  startReserved(name: string): void {
    this.merge([[name, this.#latest(name)]]);
  }

  /** Adds the revocations of another store. Never lowers a generation. */
  merge(others: Iterable<readonly [string, number]>): void {
    for (const [name, generation] of others) {
      if (generation <= (this.#byName.get(name) ?? 0)) continue;
      this.#byName.set(name, generation);
      this.#stored.set(name, generation);
    }
  }
}
