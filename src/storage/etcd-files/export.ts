/** Exports a state database as an etcd bbolt file. The member may keep writing to the database during the export. */
import type { Database } from "bun:sqlite";
import { fromBinary } from "@bufbuild/protobuf";
import { emptyBytes } from "../../base/bytes";
import type { Revision } from "../../base/ids";
import { type AlarmMember, AlarmMemberSchema, MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import { rowChecksum } from "../../base/row-sum";
import { DamagedStateError } from "../../state/database/damage";
import { bumpsOf, bumpsSetting } from "../../state/mvcc/bumps";
import { encodeInt64 } from "../../state/mvcc/record";
import { Journal } from "../../state/database/position";
import { bucketOf, type BucketSource, type Entry, type FilePart, planBoltFile } from "./bolt-writer";
import { authKeys, buckets, metaKeys } from "./buckets";
import { KeyBucket, revisionKey } from "./key-bucket";
import { ownBucket, type OwnFacts, type ResultRow } from "./own-bucket";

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
}

/** Entries that etcd's buckets have in a data directory, but not in a snapshot. */
export interface MemberEntries {
  readonly meta: readonly Entry[];
  readonly members: readonly Entry[];
}

type LeaseRow = [id: Uint8Array, granted: number, remaining: number, checksum: number];
type SettingRow = [name: string, value: string, checksum: number];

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
  const { journal, leases, settings, results, members, alarms, sums } =
    database.transaction(copyChangingRows)(database);
  journal.endsTransactionAfterRead = true;
  const { appliedIndex, appliedTerm, revision, compactedRevision, sweptRevision, rows } = journal.position;
  const facts = { appliedIndex, appliedTerm, revision, compactedRevision, members };
  const named = new Map(settings.map(checkedSetting));
  const keys = new KeyBucket(journal, bumpsOf(named.get(bumpsSetting)), step);
  named.delete(bumpsSetting);
  const auth = takeAuth(named);
  const parts = planBoltFile([
    keys,
    metaBucket(compactedRevision, sweptRevision, added.meta),
    bucketOf(buckets.lease, leases.map(leaseEntry)),
    ...auth,
    bucketOf(buckets.members, added.members),
    ...[buckets.alarm, buckets.cluster, buckets.removedMembers].map((name) => bucketOf(name, [])),
    ownBucket({
      facts: { ...facts, versions: sums.reduce((left, table) => left - table[0], rows.count) },
      results: results.map(checkedResult),
      settings: named,
      times: timesUpTo(database, revision, step),
    }),
  ]);
  const count = sums.reduce((total, table) => total + table[0], keys.found.count);
  if (count !== rows.count)
    throw new DamagedStateError(`${count} rows were found where ${rows.count} were written`);
  if (sums.reduce((total, table) => total + table[1], keys.found.sum) >>> 0 !== rows.sum) {
    throw new DamagedStateError("its rows are not those that were written");
  }
  return { facts: { ...facts, alarms }, parts };
}

/**
 * Reads the tables whose rows are updated in place. Call this inside a transaction, so that all tables are read at the
 * same applied index.
 */
function copyChangingRows(database: Database) {
  const all = <Row>(sql: string) => database.query(sql).values() as Row[];
  return {
    journal: new Journal(database),
    leases: all<LeaseRow>("SELECT * FROM leases"),
    settings: all<SettingRow>("SELECT * FROM settings"),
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

function checkedResult(row: ResultRow): ResultRow {
  const [key, timeMs, hash, result, checksum] = row;
  if (rowChecksum(Buffer.concat([key, hash, result]), timeMs, key.length) === checksum) return row;
  throw new DamagedStateError("a kept result does not match its checksum");
}

function checkedSetting([name, value, checksum]: SettingRow): [string, string] {
  if (rowChecksum(Buffer.from(`${name}\0${value}`), 0) === checksum) return [name, value];
  throw new DamagedStateError(`the row of the setting ${name} does not match its checksum`);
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

/**
 * Removes users, roles and the auth state from `settings`, and returns them as etcd's buckets. Users and roles are
 * already stored in etcd's protobuf encoding.
 */
function takeAuth(settings: Map<string, string>): BucketSource[] {
  const take = (prefix: string): Entry[] =>
    [...settings]
      .filter(([name]) => name.startsWith(prefix))
      .map(([name, value]) => {
        settings.delete(name);
        return [Buffer.from(name.slice(prefix.length), "base64url"), Buffer.from(value, "base64")];
      });
  const [state, number = "1"] = (settings.get("auth") ?? "off").split(" ");
  settings.delete("auth");
  const revision = Buffer.alloc(8);
  revision.writeBigUInt64BE(BigInt(number));
  return [
    bucketOf(buckets.auth, [
      [Buffer.from(authKeys.enabled), Uint8Array.of(state === "on" ? 1 : 0)],
      [Buffer.from(authKeys.revision), revision],
    ]),
    bucketOf(buckets.users, take("auth user ")),
    bucketOf(buckets.roles, take("auth role ")),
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
        throw new DamagedStateError(`the time of revision ${marked} is not what was written`);
      }
      last = marked;
      yield [marked, timeMs];
    }
    if (rows.length < timePageRows) return;
  }
}
