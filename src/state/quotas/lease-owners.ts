/** Who granted each lease, for the limit on a user's leases. Recorded only for users that have a quota. */
import type { LeaseId } from "../../base/ids";
import { type Codec, fieldsOf, textCodec } from "../database/codecs";
import { declareBulk, historyFates } from "../database/kinds";
import type { SettingsTable, StoredBulk } from "../database/settings-table";
import type { LeaseTable } from "../lease/lease-table";
import type { Steps } from "../slices";

const leaseIdCodec: Codec<LeaseId> = {
  encode: String,
  decode: (text) => BigInt(fieldsOf(text, /^(-?\d+)$/)[0]!),
};

/** An online restore drops all owners, also those of the leases that it keeps for locks. */
export const leaseOwnerKind = declareBulk({
  prefix: "~lease-owner:",
  encryption: "value-only",
  key: leaseIdCodec,
  codec: textCodec,
  scope: "replicated",
  ...historyFates,
});

const loadPageRows = 256;
const none: ReadonlySet<LeaseId> = new Set();

export class LeaseOwners {
  readonly #rows: StoredBulk<LeaseId, string>;
  readonly #owners = new Map<LeaseId, string>();
  readonly #byUser = new Map<string, Set<LeaseId>>();

  constructor(settings: SettingsTable) {
    this.#rows = settings.bulk(leaseOwnerKind);
  }

  *load(leases: Pick<LeaseTable, "get">): Steps<void> {
    for (let from = ""; ; yield) {
      const rows = this.#rows.page("", from, loadPageRows);
      if (rows.length === 0) return;
      for (const { key: id, value: user } of rows) {
        // The lease may no longer exist: etcd may have run on the snapshot that this state was restored from, and etcd
        // does not update these rows.
        if (leases.get(id) === undefined) this.#owners.set(id, user);
        else this.#remember(id, user);
      }
      from = `${rows.at(-1)!.key} `;
    }
  }

  of(user: string): ReadonlySet<LeaseId> {
    return this.#byUser.get(user) ?? none;
  }

  /** `user` is undefined if the owner is not to be recorded. */
  granted(id: LeaseId, user: string | undefined): void {
    this.revoked(id);
    if (user === undefined) return;
    this.#rows.set(id, user);
    this.#remember(id, user);
  }

  revoked(id: LeaseId): void {
    const user = this.#owners.size === 0 ? undefined : this.#owners.get(id);
    if (user === undefined) return;
    this.#rows.remove(id);
    this.#owners.delete(id);
    const ids = this.#byUser.get(user);
    if (ids?.delete(id) === true && ids.size === 0) this.#byUser.delete(user);
  }

  #remember(id: LeaseId, user: string): void {
    this.#owners.set(id, user);
    this.#byUser.set(user, (this.#byUser.get(user) ?? new Set<LeaseId>()).add(id));
  }
}
