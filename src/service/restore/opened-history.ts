/**
 * A preview of this member's own history. Its Worker has a copy of only those keys that were written after the restore
 * point. All other keys are the same in the store, and are read from there. So the work depends on the number of
 * changes, and not on the number of keys.
 *
 * The copy is complete up to the revision `#seen`, which is pinned. When a compaction passes that revision, the preview
 * first copies the keys that were written since, and then moves the pin.
 */
import { pacer } from "../../api/pacer";
import { toBinaryString } from "../../base/bytes";
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { ReportProgress } from "../../base/ports";
import type { MemberWith } from "../../member/member";
import { ListingRun, prefixEndOf } from "../../state/mvcc/listing";
import type { Pin } from "../../state/mvcc/pins";
import { parseRecord } from "../../state/mvcc/record";
import type { MvccStore } from "../../state/mvcc/store";
import type { Moment } from "../../state/safeguards/moments";
import type { Bounds, ChangedKey, Counts, Level, LevelQuery, LevelRow } from "../../storage/jobs/comparison";
import { OpenedSnapshot } from "../../storage/jobs/opened-snapshot";
import { changedKey, ChangedKeys, writtenLater } from "./changed-keys";
import { boundsOf } from "./copy-back";
import type { RetainedKeys } from "./preview";

type Host = MemberWith<"health" | "state" | "storage">;

/** How often the preview checks for a compaction, which cannot remove rows until then. */
const compactionCheckMs = 100;
const sliceKeys = 2_000;
const noDifferences: Counts = { same: 0, changed: 0, deleted: 0, added: 0 };

export class OpenedHistory extends OpenedSnapshot {
  readonly #resetIndex: number;
  readonly #pacer = pacer();
  #seen: Revision;
  #pinned: { readonly store: MvccStore; readonly pin: Pin } | undefined;
  #queue: Promise<unknown> = Promise.resolve();
  #isFilled = false;
  #isClosed = false;

  constructor(
    databasePath: string,
    private readonly member: Host,
    private readonly source: RetainedKeys,
  ) {
    super(databasePath, member.storage.encryption.keys);
    this.#resetIndex = member.state.resetIndex;
    // A moment has its own copy of the versions that a compaction removes.
    this.#seen = source.moment === undefined ? source.revision : member.state.revision;
  }

  /** Copies the keys that have changed since the restore point. */
  async fill(progress: ReportProgress): Promise<void> {
    const { moment, revision } = this.source;
    if (moment === undefined && revision < this.member.state.compactedRevision) throw refuse("compacted");
    const store = this.#pinnedStore();
    await this.openRecords([], 0, () => {});
    if (moment !== undefined) await this.#copyFromMoment(store, moment);
    await this.#copyChanges(revision, progress);
    this.#isFilled = true;
    void this.#followCompactions();
  }

  override follow(): Promise<void> {
    return this.#inTurn(() => this.#copyChanges(this.#seen));
  }

  override level(query: LevelQuery): Promise<Level> {
    return this.#inTurn(async () => {
      const store = this.#pinnedStore();
      // One more row tells where the next page starts.
      const longer = { ...query, onlyDiffering: true, rowsMax: query.rowsMax + 1 };
      const differing = await super.level(longer);
      const found = query.onlyDiffering
        ? differing.rows
        : await this.#withUnchanged(store, longer, differing);
      const rows: LevelRow[] = [];
      for (const { kind, name, counts } of found.slice(0, query.rowsMax)) {
        rows.push({ kind, name, counts: await this.#withSame(store, boundsOf({ kind, name }), counts) });
      }
      const counts = await this.#withSame(
        store,
        boundsOf({ kind: "prefix", name: query.prefix }),
        differing.counts,
      );
      return { revision: this.#seen, counts, rows, next: found[query.rowsMax]?.name };
    });
  }

  override record(key: string): Promise<Uint8Array | undefined> {
    return this.#inTurn(async () => {
      const copied = await super.record(key);
      if (copied !== undefined) return copied;
      const isAdded = (await this.differences(boundsOf({ kind: "key", name: key }), 1, 0)).length > 0;
      return isAdded ? undefined : this.#pinnedStore().record(key, this.#seen);
    });
  }

  override close(): void {
    this.#isClosed = true;
    this.#unpin();
    super.close();
  }

  /** Copies the old versions from the moment, because the store may no longer have them, or even their keys. */
  async #copyFromMoment(store: MvccStore, moment: Moment): Promise<void> {
    const { prefix } = this.source;
    for (let from: string | undefined = prefix; from !== undefined; await this.#pace(store)) {
      const { records, next } = this.member.state.moments.read(moment, from, prefixEndOf(prefix), "changed");
      const changes: ChangedKey[] = [];
      for (const old of records) {
        const { keyStart, keyEnd } = parseRecord(old);
        await this.#pace(store);
        changes.push(changedKey(store, toBinaryString(old.subarray(keyStart, keyEnd)), old, this.#seen));
      }
      await this.#save(changes);
      from = next;
    }
  }

  /** Copies the keys that were written after `since`. A pass that fails can be repeated. */
  async #copyChanges(since: Revision, progress?: ReportProgress): Promise<void> {
    const store = this.#pinnedStore();
    const { prefix, undo, moment } = this.source;
    const until = moment === undefined || this.#isFilled ? store.revision : this.#seen;
    const scan = new ChangedKeys(
      boundsOf({ kind: "prefix", name: prefix }),
      since,
      until,
      this.#isFilled ? undefined : undo?.revisions,
    );
    while (!scan.done) {
      await this.#pace(store);
      scan.step(store);
      await this.#save(scan.takeBatch());
      progress?.(scan.share, 1);
    }
    this.#requireCurrent(store);
    this.#unpin();
    this.#seen = until;
    this.#pinned = { store, pin: store.pins.hold(until) };
  }

  async #save(changes: readonly ChangedKey[]): Promise<void> {
    if (changes.length === 0) return;
    const { checkpointBytes } = this.member.storage.housekeeping;
    if (this.source.undo === undefined || !this.#isFilled) return this.saveChanges(changes, checkpointBytes);
    // An undo never reverts a later write.
    const later = changes.map((change) => ({
      ...change,
      old: undefined,
      writtenAt: writtenLater,
    }));
    return this.saveChanges(later, checkpointBytes, "known");
  }

  async #followCompactions(): Promise<void> {
    for (; !this.#isClosed; await this.member.pause(compactionCheckMs)) {
      const { compactedRevision, store } = this.member.state;
      if (compactedRevision <= this.#seen && store === this.#pinned?.store) continue;
      // A preview must not hold up the compaction. Without the pin, its next use fails if a change was missed.
      await this.follow().catch(() => this.#inTurn(async () => this.#unpin()));
    }
  }

  /** Merges the rows that have differences with those of the store, in the order of their names. */
  async #withUnchanged(store: MvccStore, query: LevelQuery, differing: Level): Promise<LevelRow[]> {
    const byName = new Map(differing.rows.map((row) => [row.name, row]));
    const listing = new ListingRun(store, { ...query, delimiter: query.delimiter || undefined }, this.#seen);
    for (let isDone = false; !isDone;) {
      await this.#pace(store);
      const { rows, done } = listing.next(sliceKeys);
      for (const row of rows) {
        const name = row.kind === "key" ? row.key : row.prefix;
        // The page can start inside a folder, after its last difference.
        const whole =
          name < query.from ? await super.level({ ...query, prefix: name, rowsMax: 0 }) : undefined;
        byName.getOrInsert(name, { kind: row.kind, name, counts: whole?.counts ?? noDifferences });
      }
      isDone = done;
    }
    return [...byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** The Worker counts only its own keys. Every key of the store that is not changed or added is the same. */
  async #withSame(store: MvccStore, { low, high }: Bounds, counts: Counts): Promise<Counts> {
    let keys = 0;
    for (let from: string | undefined = low; from !== undefined;) {
      await this.#pace(store);
      const { count, next } = store.index.countAt(from, high, this.#seen, sliceKeys);
      keys += count;
      from = next;
    }
    return { ...counts, same: keys - counts.changed - counts.added };
  }

  /** Returns the store, with `#seen` pinned. A database that has replaced it is used if it has the same history. */
  #pinnedStore(): MvccStore {
    const { store, resetIndex } = this.member.state;
    this.#requireCurrent(store);
    if (store === this.#pinned?.store) return store;
    this.#unpin();
    if (
      resetIndex !== this.#resetIndex ||
      store.compactedRevision > this.#seen ||
      store.revision < this.#seen
    )
      throw new StoreError(
        GrpcCode.failedPrecondition,
        `the preview is out of date, because the history after revision ${this.#seen} was compacted or replaced; open a new preview`,
      );
    this.#pinned = { store, pin: store.pins.hold(this.#seen) };
    return store;
  }

  #unpin(): void {
    this.#pinned?.pin.release();
    this.#pinned = undefined;
  }

  async #pace(store: MvccStore): Promise<void> {
    await this.#pacer();
    this.#requireCurrent(store);
  }

  #requireCurrent(store: MvccStore): void {
    if (this.#isClosed) throw new StoreError(GrpcCode.unavailable, "the preview was closed");
    if (this.member.state.store !== store)
      throw new StoreError(GrpcCode.unavailable, "the member's database was replaced meanwhile; try again");
    this.member.health.consistency.requireReadable();
  }

  /** Runs one task at a time, so that the Worker's keys and `#seen` match. */
  #inTurn<Result>(task: () => Promise<Result>): Promise<Result> {
    const result = this.#queue.then(task, task);
    this.#queue = result;
    return result;
  }
}
