/**
 * Leases and the keys attached to them. TTLs are only stored here. The leader decides when a lease has
 * expired.
 */
import type { Statement } from "bun:sqlite";
import type { LeaseId } from "../../base/ids";
import { DamagedStateError } from "../database/damage";
import { encodeInt64 } from "../../proto/wire";
import type { Journal } from "../database/position";
import { type RowSum, rowChecksum } from "../../base/row-sum";

/** A lease as callers see it. */
export interface LeaseInfo {
  readonly id: LeaseId;
  readonly grantedTtlSeconds: number;
  /** The remaining TTL as of the last lease checkpoint. Without a lease checkpoint, this is the granted TTL. */
  readonly remainingTtlSeconds: number;
  /**
   * The attached keys as binary strings, in key order. They are sorted at each access, which takes 30 ms for
   * 100,000 keys.
   */
  readonly keys: readonly string[];
}

/** A lease in memory. The key index refers to it. */
export class Lease {
  /** Keys whose newest version is attached to this lease. */
  readonly keys = new Set<string>();
  /** The id as a protobuf varint, ready to be copied into an encoded mvccpb.KeyValue. */
  readonly encodedId: Uint8Array;

  constructor(
    readonly id: LeaseId,
    public grantedTtlSeconds: number,
    public remainingTtlSeconds: number,
  ) {
    this.encodedId = encodeInt64(id);
  }
}

/** Number of leases that are read in one slice. */
const loadPageRows = 500;

type LeaseRow = [id: Uint8Array, granted: number, remaining: number, checksum: number];

export class LeaseTable {
  readonly #leases = new Map<LeaseId, Lease>();
  readonly #journal: Journal;
  readonly #save: Statement;
  readonly #remove: Statement;

  constructor(journal: Journal) {
    this.#journal = journal;
    this.#save = journal.database.prepare(
      `INSERT INTO leases VALUES (?1, ?2, ?3, ?4)
        ON CONFLICT (id) DO UPDATE SET granted_ttl_seconds = ?2, remaining_ttl_seconds = ?3, checksum = ?4`,
    );
    this.#remove = journal.database.prepare("DELETE FROM leases WHERE id = ?1");
  }

  /**
   * Loads the leases in the order of their grants, and adds their checksums to `sum`. Yields after every `loadPageRows`
   * leases.
   */
  *load(sum: RowSum): Generator<void, void> {
    const page = this.#journal.database.prepare(
      `SELECT rowid, * FROM leases WHERE rowid > ?1 ORDER BY rowid LIMIT ${loadPageRows}`,
    );
    for (let last = 0; ;) {
      const rows = page.values(last) as [rowid: number, ...LeaseRow][];
      for (const [rowid, id, granted, remaining, checksum] of rows) {
        const lease = new Lease(Buffer.from(id).readBigInt64BE(), granted, remaining);
        if (id.length !== 8 || checksumOf(lease) !== checksum) {
          throw new DamagedStateError(`the row of lease ${lease.id} does not match its checksum`);
        }
        sum.add(checksum);
        this.#leases.set(lease.id, lease);
        last = rowid;
      }
      if (rows.length === 0) return;
      yield;
    }
  }

  get(id: LeaseId): Lease | undefined {
    return this.#leases.get(id);
  }

  get size(): number {
    return this.#leases.size;
  }

  grant(id: LeaseId, ttlSeconds: number): void {
    const lease = new Lease(id, ttlSeconds, ttlSeconds);
    this.#leases.set(id, lease);
    this.#write(lease);
  }

  /** Grants a lease. If the lease already exists, its TTL is reset and its keys stay attached. */
  grantAgain(id: LeaseId, ttlSeconds: number): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return this.grant(id, ttlSeconds);
    this.#journal.position.rows.subtract(checksumOf(lease));
    lease.grantedTtlSeconds = lease.remainingTtlSeconds = ttlSeconds;
    this.#write(lease);
  }

  checkpoint(lease: Lease, remainingTtlSeconds: number): void {
    if (lease.remainingTtlSeconds === remainingTtlSeconds) return;
    this.#journal.position.rows.subtract(checksumOf(lease));
    lease.remainingTtlSeconds = remainingTtlSeconds;
    this.#write(lease);
  }

  /** Removes a lease. The caller must delete the lease's keys first. */
  remove(lease: Lease): void {
    this.#journal.write(64);
    const id = idBytes(lease.id);
    this.#remove.run(id);
    this.#journal.kept?.wrote(() => this.#remove.run(id));
    this.#journal.position.rows.subtract(checksumOf(lease));
    this.#leases.delete(lease.id);
  }

  #write(lease: Lease): void {
    this.#journal.write(64);
    const checksum = checksumOf(lease);
    const row = [idBytes(lease.id), lease.grantedTtlSeconds, lease.remainingTtlSeconds, checksum] as const;
    this.#save.run(...row);
    this.#journal.kept?.wrote(() => this.#save.run(...row));
    this.#journal.position.rows.add(checksum);
  }

  info(lease: Lease): LeaseInfo {
    return describe(lease);
  }

  /** The keys of a lease in any order; empty for an unknown lease. Takes a millisecond for 100,000 keys. */
  keysOf(id: LeaseId): string[] {
    return [...(this.#leases.get(id)?.keys ?? [])];
  }

  /** Iterates over all leases. It is safe to grant or revoke leases meanwhile. */
  each(): IteratorObject<LeaseInfo, undefined> {
    return this.#leases.values().map(describe);
  }

  /** All leases, in the order of their grants. */
  list(): LeaseInfo[] {
    return Array.from(this.#leases.values(), describe);
  }
}

function describe(lease: Lease): LeaseInfo {
  const { id, grantedTtlSeconds, remainingTtlSeconds } = lease;
  return {
    id,
    grantedTtlSeconds,
    remainingTtlSeconds,
    get keys() {
      return [...lease.keys].sort();
    },
  };
}

function idBytes(id: LeaseId): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64BE(id);
  return bytes;
}

function checksumOf(lease: Lease): number {
  return rowChecksum(idBytes(lease.id), lease.grantedTtlSeconds, lease.remainingTtlSeconds);
}
