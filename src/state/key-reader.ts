/** Reads the keys of one generation. A partly applied entry is not visible. */
import { assert } from "../base/assert";
import { toBinaryString } from "../base/bytes";
import { type RefusalName, refuse } from "../base/errors";
import type { Revision } from "../base/ids";
import type { RangeRequest, TxnRequest } from "../proto/gen/etcd/rpc_pb";
import type { Generation } from "./database/generation";
import { StoredScan } from "./database/stored-hashes";
import type { Writer } from "./history/writers";
import { HashRun, type SlicedHash } from "./mvcc/hash-kv";
import { keyRange } from "./mvcc/key-range";
import { type ListingQuery, ListingRun, type SlicedListing } from "./mvcc/listing";
import { type RangeAnswer, RangeRun, readRevision, type SlicedRange } from "./mvcc/range";
import { type KeyVersions, versionsOf } from "./mvcc/versions";
import { txnLimits } from "./txn/response-limits";
import { ResponseRecords } from "./txn/response-records";
import { oldestRevisionOf, type SlicedTxn, TxnRun } from "./txn/txn";
import type { Pin } from "./mvcc/pins";
import type { Steps } from "./slices";
import type { TxnLimits } from "./txn/txn-cost";

export class KeyReader {
  /** `isApplying` tells whether an entry is only partly applied. */
  constructor(
    private readonly generation: Generation,
    private readonly sliceKeys: number,
    private readonly isApplying: () => boolean,
    private readonly store = generation.store,
    private readonly position = generation.journal.position,
  ) {}

  /** Answers a range request in one synchronous call. Throws the refusals `compacted` and `futureRev`. */
  range(request: RangeRequest): RangeAnswer {
    const { revision } = this.position;
    const at = readRevision(this.store, request.revision, revision);
    if (isPlainGet(request)) {
      const record = this.store.record(toBinaryString(request.key), at);
      return record === undefined
        ? { revision, count: 0, more: false, records: [] }
        : { revision, count: 1, more: false, records: [record] };
    }
    const { count, more, records } = new RangeRun(this.store, request, revision, at).all();
    return { revision, count, more, records };
  }

  /** Estimates quickly how many keys a range visits. Above about a thousand, use {@link rangeSliced}. */
  rangeCost(request: RangeRequest): number {
    const { low, high, single } = keyRange(request.key, request.rangeEnd);
    if (single) return 1;
    const keys = this.store.index.countEntries(low, high);
    const limited =
      request.limit > 0n &&
      request.sortOrder === 0 &&
      request.sortTarget === 0 &&
      request.revision <= 0n &&
      !this.isApplying() &&
      request.minModRevision === 0n &&
      request.maxModRevision === 0n &&
      request.minCreateRevision === 0n &&
      request.maxCreateRevision === 0n;
    if (request.countOnly && limited) return 1;
    return limited ? Math.min(keys, Number(request.limit)) : keys;
  }

  /** Answers a range in slices, at a pinned revision. Throws the refusals `compacted` and `futureRev`. */
  rangeSliced(request: RangeRequest): SlicedRange {
    const at = readRevision(this.store, request.revision, this.position.revision);
    const pin = this.pin(at);
    return new RangeRun(this.store, request, this.position.revision, at, pin.release);
  }

  /**
   * Lists keys without their values. The work is done in slices. `revision` 0 means the newest revision. Throws the
   * refusals `compacted` and `futureRev`.
   */
  listing(query: ListingQuery, revision: Revision): SlicedListing {
    const at = readRevision(this.store, BigInt(revision), this.position.revision);
    const pin = this.pin(at);
    const run = new ListingRun(this.store, query, at);
    return {
      revision: this.position.revision,
      at,
      next: (visitsMax) => run.next(visitsMax),
      close: pin.release,
    };
  }

  /** Runs a read-only Txn in slices, at a pinned revision. `next` throws if the Txn is refused. */
  readTxnSliced(request: TxnRequest, limits = txnLimits): SlicedTxn {
    const keys = this.sliceKeys;
    const run = new TxnRun(this.store, request, this.position.revision, { keys, left: keys }, "read");
    const steps = run.run(new ResponseRecords(Infinity), limits);
    const pin = this.#pinFor(request);
    return {
      next() {
        const step = steps.next();
        if (!step.done) return undefined;
        pin.release();
        if (step.value.refused !== undefined) throw refuse(step.value.refused);
        return step.value.response;
      },
      close: pin.release,
    };
  }

  /** Predicts in slices whether a Txn would be refused at the newest revision. It may write, but nothing is executed. */
  *measureTxn(request: TxnRequest, limits: TxnLimits): Steps<RefusalName | undefined> {
    const keys = this.sliceKeys;
    const run = new TxnRun(this.store, request, this.position.revision, { keys, left: keys }, "read");
    const pin = this.#pinFor(request);
    try {
      return yield* run.measure(limits);
    } finally {
      pin.release();
    }
  }

  #pinFor(request: TxnRequest) {
    const { compactedRevision, revision } = this.position;
    return this.pin(Math.max(compactedRevision, oldestRevisionOf(request, revision)));
  }

  /** etcd's HashKV up to `revision` (0 = newest). Throws the refusals `compacted` and `futureRev`. */
  hashKV(revision: Revision): SlicedHash {
    if (revision > 0 && revision < this.position.compactedRevision) throw refuse("compacted");
    if (revision > this.position.revision) throw refuse("futureRev");
    const pin = this.pin(this.position.compactedRevision);
    return new HashRun(
      this.store,
      revision === 0 ? this.position.revision : revision,
      this.bumps,
      pin.release,
    );
  }

  /** Starts to hash all replicated data as of the applied index. This ends an earlier scan. */
  scanStored(): StoredScan {
    assert(!this.isApplying(), "cannot start a scan while an entry is being applied");
    return new StoredScan(this.generation);
  }

  get bumps(): readonly Revision[] {
    return this.generation.bumps.get() ?? [];
  }

  /**
   * Computes the HashKV at `revision` as it was just before the compaction at `revision`. etcd caches this hash when it
   * compacts. Here the hash is available only for the latest compaction, and only if the database has not been reopened
   * since. Otherwise the result is undefined.
   */
  hashBeforeCompaction(revision: Revision): SlicedHash | undefined {
    const { store } = this;
    const { trail } = store;
    if (revision <= 0 || trail?.revision !== revision) return undefined;
    // etcd's hash includes the marker records that --bump-revision writes (`state/mvcc/bumps.ts`), but the trail
    // does not. If such a marker lies in the compacted range, return no hash rather than a wrong one.
    if (this.bumps.some((bump) => bump > trail.before && bump <= revision)) return undefined;
    // The pin stops physical compaction until the hash is done.
    return new HashRun(store, revision, this.bumps, this.pin(trail.before).release, trail);
  }

  /** Keeps physical compaction from removing what a reader at `revision` needs. */
  pin(revision: Revision): Pin {
    return this.store.pins.hold(revision);
  }

  /**
   * Returns the stored versions of a key that are older than revision `before`, newest first, including tombstones.
   * `versionsMax` and `bytesMax` limit the result.
   */
  versions(key: string, before: Revision, versionsMax: number, bytesMax: number): KeyVersions {
    return versionsOf(this.store, key, before, versionsMax, bytesMax);
  }

  /** Who wrote a revision. Undefined when that is not known. */
  writerOf(revision: Revision): Writer | undefined {
    return this.generation.writers.of(revision);
  }

  /** Like {@link writerOf}, for many revisions in order. */
  writerReader(): (revision: Revision) => Writer | undefined {
    return this.generation.writers.reader();
  }
}

/** The most common read: one key, no options. */
function isPlainGet(request: RangeRequest): boolean {
  return request.rangeEnd.length === 0 && !request.keysOnly && !request.countOnly && !isFiltered(request);
}

export function isFiltered(request: RangeRequest): boolean {
  return (
    request.minModRevision !== 0n ||
    request.maxModRevision !== 0n ||
    request.minCreateRevision !== 0n ||
    request.maxCreateRevision !== 0n
  );
}
