/** Exports a state database as an etcd bbolt file. The member may keep writing to the database during the export. */
import type { Database } from "bun:sqlite";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import { assert } from "../../base/assert";
import { emptyBytes } from "../../base/bytes";
import type { Revision } from "../../base/ids";
import { RoleSchema, UserSchema } from "../../proto/gen/etcd/auth_pb";
import { type AlarmMember, AlarmMemberSchema, MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import { rowChecksum } from "../../base/row-sum";
import { authStateKind, initialAuthState, roleKind, userKind } from "../../state/auth/auth-table";
import { type Setting, SettingRows, type StoredSetting } from "../../state/database/setting-rows";
import { decodeResultRow, type ResultRow } from "../../state/idempotency/result-rows";
import { DamagedStateError } from "../../state/database/damage";
import { decodeStored, type KeyedKind, keyOf, owns, type ValueKind } from "../../state/database/kinds";
import type { LeaseRow } from "../../state/lease/lease-table";
import { bumpsKind } from "../../state/mvcc/bumps";
import { encodeInt64 } from "../../proto/wire";
import { Journal } from "../../state/database/position";
import type { StoredHashes } from "../../state/database/stored-hashes";
import { refuse } from "../../base/errors";
import { mayHaveOldPasswords } from "../../state/standby/outdated-passwords";
import { lacksCopy, standbyKind } from "../../state/standby/record";
import { storedKinds } from "../../state/stored-kinds";
import { bucketOf, type BucketSource, type Entry, type FilePart, planBoltFile } from "./bolt-writer";
import { authKeys, buckets, metaKeys } from "./buckets";
import { exportedHashes } from "./exported-hashes";
import { KeyBucket, revisionKey } from "./key-bucket";
import { ownBucket, type OwnFacts } from "./own-bucket";

/**
 * All tables except `revisions` and `position`. The tables `members` and `alarms` are not exported, but are needed to
 * verify the database's total row count and checksum.
 */
export const otherTables = ["alarms", "kept_results", "leases", "members", "settings", "time_marks"] as const;
const timePageRows = 5_000;

export interface ExportFacts extends OwnFacts {
  /**
   * The alarms that are active at the applied index. The exported file does not contain them. They are returned because
   * they affect how later log entries are applied.
   */
  readonly alarms: readonly AlarmMember[];
  /** See `exported-hashes.ts`. */
  readonly tables?: StoredHashes;
}

/** Entries that etcd's buckets have in a data directory, but not in a snapshot. */
export interface MemberEntries {
  readonly meta: readonly Entry[];
  readonly members: readonly Entry[];
}

/**
 * Plans the export of the committed state as a bbolt file. Only the layout is computed here. The caller builds the
 * bytes later, one `FilePart` at a time, and must prevent physical compaction until it has built them all.
 * `step` is called regularly, outside of transactions. It may block to slow the export down, or throw to cancel it.
 * @throws {DamagedStateError} when rows are missing or altered. Building a part may throw this error too.
 */
export function planExport(
  database: Database,
  step: () => void,
  added: MemberEntries = { meta: [], members: [] },
): { readonly facts: ExportFacts; readonly parts: readonly FilePart[] } {
  const { journal, leases, settings, results, members, alarms, sums, tables } =
    database.transaction(copyChangingRows)(database);
  journal.endsTransactionAfterRead = true;
  const { appliedIndex, appliedTerm, revision, compactedRevision, sweptRevision, rows } = journal.position;
  const facts = { appliedIndex, appliedTerm, revision, compactedRevision, members };
  const settingRows = new SettingRows(journal, storedKinds);
  const decoded = settings.map((row) => settingRows.decode(row));
  const standbyRow = decoded.find(({ name }) => name === standbyKind.name);
  const standby = standbyRow && standbyKind.codec.decode(standbyRow.value);
  if (lacksCopy(standby, revision)) throw refuse("standbyCopying");
  const exported = new ExportedSettings(decoded);
  const keys = new KeyBucket(journal, exported.takeValue(bumpsKind) ?? [], step);
  const authState = exported.takeValue(authStateKind) ?? initialAuthState;
  const isStandby = standby?.role === "standby";
  const hasOwnAuth = authState.enabled && isStandby && standby.access?.isEnabled === false;
  const auth = authBuckets({ ...authState, enabled: authState.enabled && !hasOwnAuth }, exported);
  let missingMarks = sums[otherTables.indexOf("time_marks")]![0];
  const parts = planBoltFile([
    keys,
    metaBucket(compactedRevision, sweptRevision, added.meta),
    bucketOf(buckets.lease, leases.map(leaseEntry)),
    ...auth,
    bucketOf(buckets.members, added.members),
    ...[buckets.alarm, buckets.cluster, buckets.removedMembers].map((name) => bucketOf(name, [])),
    ownBucket({
      facts: {
        ...facts,
        ...(hasOwnAuth && { hasOwnAuth }),
        ...(mayHaveOldPasswords(standby) && { hasOutdatedPasswords: true }),
        versions: sums.reduce((left, table) => left - table[0], rows.count),
      },
      isStandby,
      results: results.map((row) => decodeResultRow(row, journal.sealer)),
      settings: exported.kept(),
      times: timesUpTo(database, revision, step).map((mark) => (missingMarks--, mark)),
    }),
  ]);
  const count = sums.reduce((total, table) => total + table[0], keys.found.count);
  if (count !== rows.count) throw new DamagedStateError(`found ${count} rows, expected ${rows.count}`);
  if (sums.reduce((total, table) => total + table[1], keys.found.sum) >>> 0 !== rows.sum) {
    throw new DamagedStateError("the rows do not match their checksum");
  }
  // Time marks are read after the transaction, and the member may have pruned some by then.
  const { time_marks: _, ...withoutMarks } = tables;
  return { facts: { ...facts, alarms, tables: missingMarks === 0 ? tables : withoutMarks }, parts };
}

/**
 * Reads the tables whose rows are updated in place. Call this inside a transaction, so that all tables are read at the
 * same applied index.
 */
function copyChangingRows(database: Database) {
  const all = <Row>(sql: string) => database.query(sql).values() as Row[];
  const journal = new Journal(database);
  return {
    journal,
    tables: exportedHashes(journal),
    leases: all<LeaseRow>("SELECT * FROM leases"),
    settings: database.query<StoredSetting, []>("SELECT * FROM settings").all(),
    results: all<ResultRow>("SELECT * FROM kept_results"),
    members: all<[Uint8Array]>("SELECT member FROM members WHERE removed = 0 ORDER BY id").map(
      ([member]) => fromBinary(MemberSchema, member).name,
    ),
    alarms: all<[Uint8Array]>("SELECT alarm FROM alarms").map(([alarm]) =>
      fromBinary(AlarmMemberSchema, alarm),
    ),
    sums: otherTables.flatMap((table) =>
      all<[count: number, sum: number]>(
        `SELECT count(*), coalesce(sum(checksum), 0) & 0xffffffff FROM ${table}`,
      ),
    ),
  };
}

/** Divides the settings by the `export` fate of their kinds. Rows of unknown kinds are kept. */
class ExportedSettings {
  readonly #kept: Setting[] = [];
  readonly #untranslated = new Map<string, string>();

  constructor(rows: readonly Setting[]) {
    for (const row of rows) {
      const fate = storedKinds.kindOf(row.name)?.export;
      if (fate === "translate") this.#untranslated.set(row.name, row.value);
      else if (fate !== "drop") this.#kept.push(row);
    }
  }

  takeValue<Value>({ name, codec }: ValueKind<Value>): Value | undefined {
    const text = this.#untranslated.get(name);
    this.#untranslated.delete(name);
    return text === undefined ? undefined : decodeStored(codec, name, text);
  }

  takeEntries<Value>(kind: KeyedKind<string, Value>, encode: (value: Value) => Uint8Array): Entry[] {
    return [...this.#untranslated]
      .filter(([name]) => owns(kind, name))
      .map(([name, text]) => {
        this.#untranslated.delete(name);
        return [Buffer.from(keyOf(kind, name)), encode(decodeStored(kind.codec, name, text))];
      });
  }

  /** The rows for the bucket "keelson". Call this after all rows with the fate "translate" have been taken. */
  kept(): [name: string, value: string][] {
    const [forgotten] = this.#untranslated.keys();
    assert(forgotten === undefined, `the export does not handle the setting ${forgotten}`);
    return this.#kept.map(({ name, value }) => [name, value]);
  }
}

/** etcd 3.4 and 3.5 ignore the storage version, 3.7 upgrades this one, and 3.6 would refuse any later one. */
const snapshotStorageVersion = "3.6.0";

/**
 * Builds etcd's `meta` bucket from the compaction revisions. `finished` is below `scheduled` if physical compaction was
 * still running. etcd then resumes the compaction when it starts.
 */
function metaBucket(scheduled: Revision, finished: Revision, added: readonly Entry[]): BucketSource {
  const known = Object.entries({
    [metaKeys.scheduledCompaction]: scheduled,
    [metaKeys.finishedCompaction]: finished,
  }).filter(([, main]) => main >= 0);
  return bucketOf(buckets.meta, [
    ...known.map(([name, main]): Entry => [Buffer.from(name), revisionKey(main)]),
    [Buffer.from(metaKeys.storageVersion), Buffer.from(snapshotStorageVersion)],
    ...added,
  ]);
}

/** Encodes a row as a leasepb.Lease: the id, the TTL and, after a lease checkpoint, the remaining TTL. */
function leaseEntry([id, granted, remaining, checksum]: LeaseRow): Entry {
  if (rowChecksum(id, granted, remaining) !== checksum) {
    throw new DamagedStateError(`the row of lease ${id.toHex()} does not match its checksum`);
  }
  const fields = [Buffer.from(id).readBigInt64BE(), granted, ...(remaining === granted ? [] : [remaining])];
  return [id, Uint8Array.from(fields.flatMap((value, at) => [(at + 1) << 3, ...encodeInt64(BigInt(value))]))];
}

/** Translates users, roles and the auth state into etcd's buckets. */
function authBuckets(state: typeof initialAuthState, settings: ExportedSettings): BucketSource[] {
  const revision = Buffer.alloc(8);
  revision.writeBigUInt64BE(state.revision);
  return [
    bucketOf(buckets.auth, [
      [Buffer.from(authKeys.enabled), Uint8Array.of(state.enabled ? 1 : 0)],
      [Buffer.from(authKeys.revision), revision],
    ]),
    bucketOf(
      buckets.users,
      settings.takeEntries(userKind, (user) => toBinary(UserSchema, user)),
    ),
    bucketOf(
      buckets.roles,
      settings.takeEntries(roleKind, (role) => toBinary(RoleSchema, role)),
    ),
  ];
}

/**
 * Yields the (revision, write time) pairs of the `time_marks` table, up to `revision`. The table can grow by one row
 * per second, so it is read in pages.
 */
function* timesUpTo(database: Database, revision: Revision, step: () => void): Generator<[Revision, number]> {
  const page = database.query(
    `SELECT * FROM time_marks WHERE revision > ?1 AND revision <= ?2 ORDER BY revision LIMIT ${timePageRows}`,
  );
  for (let last = 0; ; step()) {
    const rows = page.values(last, revision) as [Revision, number, number][];
    for (const [marked, timeMs, checksum] of rows) {
      if (rowChecksum(emptyBytes, marked, timeMs) !== checksum) {
        throw new DamagedStateError(`the timestamp of revision ${marked} does not match its checksum`);
      }
      last = marked;
      yield [marked, timeMs];
    }
    if (rows.length < timePageRows) return;
  }
}
