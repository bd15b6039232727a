/** A Keelson cluster as a migration target. The source's revisions and history are preserved (`state/migration.ts`). */
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { toBinaryString } from "../base/bytes";
import type { ClusterId, LeaseId, Revision } from "../base/ids";
import { leaseTtlSecondsMax } from "../base/limits";
import { MoveBatchSchema, type MoveInResponse } from "../proto/gen/keelson/move_pb";
import type { AuthContents } from "../state/auth/auth-table";
import { encodeInt64 } from "../proto/wire";
import { encodeRecord, encodeTombstone, parseRecord } from "../state/mvcc/record";
import type { Changes } from "./follower";
import type { LeaseTtls } from "./source";
import { mayBeMark } from "./marks";
import { isTooLarge, type Store } from "./store";
import type { Display, SourceSnapshot, Target } from "./target";

type Batch = Omit<MessageInitShape<typeof MoveBatchSchema>, "$typeName">;

interface Row {
  readonly main: Revision;
  readonly sub: number;
  readonly record: Uint8Array;
}

/** How key versions are sent. */
export interface BatchLimits {
  /** A batch ends at the first revision boundary after this many bytes. */
  readonly batchBytes: number;
  /** A larger batch is split into several requests. */
  readonly partBytes: number;
}

const batchLimits: BatchLimits = { batchBytes: 512 * 1024, partBytes: 768 * 1024 };
const partBytesMin = 1024;
const rowOverheadBytes = 64;
const batchLeases = 2_000;
/** `#missedDeletes` numbers its tombstones from this sub revision. Real transactions have lower sub revisions. */
const firstAddedSub = 2 ** 31;

export class KeelsonTarget implements Target {
  readonly isExact = true;
  revision: Revision;
  #step: bigint;
  #keepsGenerations = false;

  constructor(
    readonly store: Store,
    readonly source: ClusterId,
    found: Pick<MoveInResponse, "revision" | "step">,
    readonly display: Display,
    private limits = batchLimits,
  ) {
    this.revision = Number(found.revision);
    this.#step = found.step;
  }

  [Symbol.dispose](): void {}

  begin(): Promise<void> {
    return this.#send({});
  }

  /** See `MoveInRequest.reset_from_revision`. Returns the target for the migration from `source` that starts with it. */
  async reset(source: ClusterId): Promise<KeelsonTarget> {
    const request = { source, step: this.#step, resetFromRevision: BigInt(this.revision) };
    return new KeelsonTarget(
      this.store,
      source,
      await this.store.call("moveIn", request),
      this.display,
      this.limits,
    );
  }

  async copy(snapshot: () => Promise<SourceSnapshot>): Promise<void> {
    const database = await snapshot();
    const { bolt, compactedRevision } = database;
    // Marker leases record an earlier migration into the source, so they are not copied.
    const leases = database
      .leases()
      .filter(({ id, ttlSeconds }) => !mayBeMark(id) || ttlSeconds < leaseTtlSecondsMax);
    await this.grant(new Map(leases.map(({ id, ttlSeconds }) => [id, ttlSeconds])));
    const deletes =
      this.revision > 1 && compactedRevision > this.revision ? await this.#missedDeletes(database) : [];
    const before = bolt.readBytes;
    await this.display.during("copying the history", async (progress) => {
      const rows = rowsAfter(database, this.revision, deletes);
      await this.#sendRows(rows, compactedRevision, () => progress(bolt.readBytes - before, bolt.bytes));
      progress(bolt.bytes, bolt.bytes);
    });
    // The copied rows may end below the source's revision, because compaction can remove the newest rows. So set the
    // target's revision explicitly.
    await this.#send({
      revision: BigInt(Math.max(this.revision, compactedRevision)),
      compactedRevision: BigInt(compactedRevision),
    });
  }

  /**
   * Returns tombstones for keys that the target still has but the source has deleted. The source has compacted these
   * deletes away, so their real revisions are unknown. The tombstones get the target's next revision instead. That
   * revision becomes unreadable when `copy` compacts the target as far as the source.
   */
  async #missedDeletes(database: SourceSnapshot): Promise<Row[]> {
    const main = this.revision + 1;
    const kept = new Set<string>();
    for (const row of database.rows()) {
      if (row.main > main) break;
      if (row.record.length === 0) continue;
      const { keyStart, keyEnd } = parseRecord(row.record);
      kept.add(row.record.toString("latin1", keyStart, keyEnd));
    }
    const rows: Row[] = [];
    for await (const { key } of this.store.keys(this.revision, true)) {
      if (!kept.has(toBinaryString(key)))
        rows.push({ main, sub: firstAddedSub + rows.length, record: encodeTombstone(key, main) });
    }
    return rows;
  }

  apply(revisions: readonly Changes[]): Promise<void> {
    const rows = revisions.flatMap((changes) =>
      changes.map(({ key, value, createRevision, modRevision, version, lease }, sub) => {
        const main = Number(modRevision);
        if (version === 0n) return { main, sub, record: encodeTombstone(key, main) };
        const leaseId = lease === 0n ? undefined : encodeInt64(lease);
        return {
          main,
          sub,
          record: encodeRecord(key, Number(createRevision), main, Number(version), value, leaseId),
        };
      }),
    );
    return this.#sendRows(rows, 0, () => {});
  }

  async grant(ttls: LeaseTtls): Promise<void> {
    const leases = Array.from(ttls, ([id, ttlSeconds]) => ({ id, ttlSeconds }));
    while (leases.length > 0) await this.#send({ leases: leases.splice(0, batchLeases) });
  }

  async keepLeases(ids: ReadonlySet<LeaseId>): Promise<void> {
    const ended = (await this.store.leaseIds()).difference(ids);
    await this.grant(new Map(Array.from(ended, (id) => [id, 0n])));
  }

  async replaceAuth(auth: AuthContents, byUser: ReadonlyMap<string, number>): Promise<boolean> {
    const generations = Array.from(byUser, ([user, generation]) => ({
      user,
      generation: BigInt(generation),
    }));
    await this.#send({ auth: { ...auth, generations } });
    return this.#keepsGenerations;
  }

  compact(revision: Revision): Promise<void> {
    return this.#send({ compactedRevision: BigInt(revision) });
  }

  finish(): Promise<void> {
    return this.#send({ isLast: true });
  }

  async isSuperseded(): Promise<boolean> {
    const { source, step } = await this.store.call("moveIn", {});
    // The outcome of this run's last step may be unknown.
    return step > this.#step + (source === this.source ? 1n : 0n);
  }

  async #sendRows(rows: Iterable<Row>, compactedRevision: Revision, sent: () => void): Promise<void> {
    for (const batch of batchesOf(rows, this.limits.batchBytes)) {
      const revision = batch.at(-1)!.main;
      const withKeys = batch.filter(({ record }) => record.length > 0);
      await this.#send({
        revision: BigInt(revision),
        compactedRevision: BigInt(Math.min(revision, compactedRevision)),
        records: withKeys.map(({ record }) => record),
        subs: withKeys.map(({ sub }) => sub),
        bumps: batch.filter(({ record }) => record.length === 0).map(({ main }) => BigInt(main)),
      });
      sent();
    }
  }

  async #send(fields: Batch): Promise<void> {
    const fromRevision = BigInt(this.revision);
    const batch = create(MoveBatchSchema, { fromRevision, revision: fromRevision, ...fields });
    const bytes = toBinary(MoveBatchSchema, batch);
    for (let part = 0, at = 0; at < bytes.length; part++, this.#step++) {
      const data = bytes.subarray(at, (at += this.limits.partBytes));
      const response = await this.store
        .call("moveIn", {
          source: this.source,
          step: this.#step,
          data,
          part,
          hasMore: at < bytes.length,
        })
        .catch((error: unknown) => {
          if (!isTooLarge(error) || part > 0 || data.length < partBytesMin) throw error;
        });
      if (response === undefined) {
        // The target has a low --max-request-bytes.
        this.limits = { ...this.limits, partBytes: data.length >> 1 };
        return this.#send(fields);
      }
      this.#keepsGenerations = response.keepsGenerations;
    }
    this.revision = Number(batch.revision);
  }
}

/** Ends a migration whose source is lost, so that the target accepts writes with the data that it has. */
export async function releaseTarget(
  store: Store,
  display: Display,
): Promise<{ readonly revision: Revision; readonly keys: number }> {
  const found = await store.callIfKnown("moveIn", {});
  if (found === undefined) throw new Error("--to: an etcd target accepts writes without --release");
  if (!found.source) throw new Error("--to: the target has no migration in progress");
  const keys = await store.count();
  await new KeelsonTarget(store, found.source, found, display).finish();
  return { revision: Number(found.revision), keys };
}

/** Yields the database's key versions newer than `revision`. Inserts `added` as the last changes of `revision + 1`. */
function* rowsAfter(database: SourceSnapshot, revision: Revision, added: Row[]): Generator<Row, void> {
  for (const row of database.rows()) {
    if (row.main > revision + 1 && added.length > 0) yield* added.splice(0);
    if (row.main > revision) yield row;
  }
  yield* added;
}

function* batchesOf(rows: Iterable<Row>, batchBytes: number): Generator<Row[], void> {
  const batch: Row[] = [];
  let bytes = 0;
  for (const row of rows) {
    if (bytes >= batchBytes && row.main !== batch.at(-1)!.main) {
      yield batch.splice(0);
      bytes = 0;
    }
    batch.push(row);
    bytes += row.record.length + rowOverheadBytes;
  }
  if (batch.length > 0) yield batch;
}
