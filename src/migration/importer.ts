/** Sends a source's keys and leases to a Keelson cluster as numbered steps, with their revisions (`state/migration.ts`). */
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { toBinaryString } from "../base/bytes";
import type { ClusterId, LeaseId, Revision } from "../base/ids";
import { leaseTtlSecondsMax } from "../base/limits";
import { MoveBatchSchema, type MoveInResponse } from "../proto/gen/keelson/move_pb";
import type { RequestOf } from "../client/grpc-client";
import { encodeInt64 } from "../proto/wire";
import { encodeRecord, encodeTombstone, parseRecord } from "../state/mvcc/record";
import type { Changes } from "./follower";
import type { LeaseTtls } from "./source";
import { mayBeMark } from "./marks";
import { isTooLarge } from "./store";
import type { Display, SourceSnapshot } from "./target";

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

/** The cluster that is being filled. */
export interface ImportStore {
  step(request: RequestOf<"moveIn">): Promise<Pick<MoveInResponse, "keepsGenerations">>;
  keys(revision: Revision): AsyncIterable<{ readonly key: Uint8Array }>;
  leaseIds(): Promise<Set<LeaseId>>;
}

export class Importer {
  revision: Revision;
  protected step: bigint;
  protected keepsGenerations = false;

  constructor(
    private readonly cluster: ImportStore,
    readonly source: ClusterId,
    found: Pick<MoveInResponse, "revision" | "step">,
    readonly display: Display,
    protected limits = batchLimits,
  ) {
    this.revision = Number(found.revision);
    this.step = found.step;
  }

  /** With `keepsHistory`, the source's compaction is not applied. The snapshot must then have all later revisions. */
  async copy(snapshot: () => Promise<SourceSnapshot>, { keepsHistory = false } = {}): Promise<void> {
    const database = await snapshot();
    const { bolt } = database;
    const compactedRevision = keepsHistory ? 0 : database.compactedRevision;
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
    await this.send({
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
    for await (const { key } of this.cluster.keys(this.revision)) {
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
    while (leases.length > 0) await this.send({ leases: leases.splice(0, batchLeases) });
  }

  async keepLeases(ids: ReadonlySet<LeaseId>): Promise<void> {
    const ended = (await this.cluster.leaseIds()).difference(ids);
    await this.grant(new Map(Array.from(ended, (id) => [id, 0n])));
  }

  async #sendRows(rows: Iterable<Row>, compactedRevision: Revision, sent: () => void): Promise<void> {
    for (const batch of batchesOf(rows, this.limits.batchBytes)) {
      const revision = batch.at(-1)!.main;
      const withKeys = batch.filter(({ record }) => record.length > 0);
      await this.send({
        revision: BigInt(revision),
        compactedRevision: BigInt(Math.min(revision, compactedRevision)),
        records: withKeys.map(({ record }) => record),
        subs: withKeys.map(({ sub }) => sub),
        bumps: batch.filter(({ record }) => record.length === 0).map(({ main }) => BigInt(main)),
      });
      sent();
    }
  }

  protected async send(fields: Batch): Promise<void> {
    const fromRevision = BigInt(this.revision);
    const batch = create(MoveBatchSchema, { fromRevision, revision: fromRevision, ...fields });
    const bytes = toBinary(MoveBatchSchema, batch);
    for (let part = 0, at = 0; at < bytes.length; part++, this.step++) {
      const data = bytes.subarray(at, (at += this.limits.partBytes));
      const response = await this.cluster
        .step({
          source: this.source,
          step: this.step,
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
        return this.send(fields);
      }
      this.keepsGenerations = response.keepsGenerations;
    }
    this.revision = Number(batch.revision);
  }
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
