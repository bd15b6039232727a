/** Summarizes a database in etcd's format, or imports it into a state database. Either takes one sequential pass. */
import type { Database } from "bun:sqlite";
import { compressedDataLevel, guardedFormat } from "../../base/feature-level";
import type { Revision } from "../../base/ids";
import { Generation } from "../../state/database/generation";
import { parseRecord } from "../../state/mvcc/record";
import { warningOf } from "../../state/standby/outdated-passwords";
import type { EtcdDatabase, EtcdRow } from "./database";
import { ownFacts, restoreOwnBucket, savedFeatureLevel } from "./own-bucket";

export type Progress = (doneBytes: number, totalBytes: number) => void;

/** What a database holds. */
export interface Contents {
  readonly revision: Revision;
  readonly compactedRevision: Revision;
  readonly appliedIndex: number;
  /** Number of existing keys; -1 if unknown. */
  readonly keys: number;
  readonly leases: number;
  /** Names of the members stored in the database. */
  readonly members: readonly string[];
  readonly users: number;
  readonly roles: number;
  readonly authEnabled: boolean;
  /** Number of raised alarms. A restore drops them, because they belong to the old members. */
  readonly alarms: number;
  /** Set if the data is from a standby whose passwords were suspended. */
  readonly warning?: string;
}

const progressBytes = 1024 ** 2;

/** Reads and validates an etcd database, and returns a summary. Calls `take` for each stored key version. */
export function describeEtcdDatabase(
  source: EtcdDatabase,
  progress: Progress,
  take: (row: EtcdRow) => void = () => {},
): Contents {
  const { bolt, compactedRevision } = source;
  const keys = new KeyCount(compactedRevision, source.sweptRevision);
  // Start from the compacted revision. The key versions that survived compaction may all be older than it.
  let revision = Math.max(1, compactedRevision);
  let written = 0;
  let reportedBytes = 0;
  for (const row of source.rows()) {
    revision = Math.max(revision, row.main);
    if (row.record.length > 0) written = row.main;
    keys.see(row);
    take(row);
    if (bolt.readBytes < reportedBytes + progressBytes) continue;
    reportedBytes = bolt.readBytes;
    progress(Math.min(reportedBytes, bolt.bytes), bolt.bytes);
  }
  progress(bolt.bytes, bolt.bytes);
  const { users, roles, enabled } = source.auth();
  // When Keelson writes a snapshot, it sets etcd's applied index to 0, and stores the real index and the members in the
  // bucket "keelson". If the index is not 0, etcd or etcdutl has written the file, so that bucket is not used here.
  const own = source.appliedIndex === 0 ? ownFacts(bolt, written) : undefined;
  return {
    revision,
    compactedRevision,
    appliedIndex: own?.appliedIndex ?? source.appliedIndex,
    keys: keys.total,
    leases: source.leases().length,
    members: own?.members ?? source.members().map(({ name }) => name),
    users: users.length,
    roles: roles.length,
    authEnabled: enabled,
    alarms: source.alarms().length,
    ...warningOf(source.hasOutdatedPasswords()),
  };
}

/**
 * Whether an import compresses rows. A restore uses "by-level", which
 * compresses if the cluster that saved the file had a feature level with compression. The result then fits that
 * cluster's quota and disks.
 */
export type ImportCompression = boolean | "by-level";

interface ImportOptions {
  readonly withOwnBucket?: boolean;
  readonly compression?: ImportCompression;
}

/** Fills an empty state database with history, leases, users and roles. Members and alarms are left out. */
export function importEtcdDatabase(
  source: EtcdDatabase,
  database: Database,
  progress: Progress,
  { withOwnBucket = true, compression = false }: ImportOptions = {},
): Contents {
  const state = new Generation(database);
  const { journal, store, leases, auth } = state;
  const { position } = journal;
  journal.write(0);
  if (compression === "by-level" ? savedFeatureLevel(source.bolt) >= compressedDataLevel : compression) {
    journal.raiseFormat(guardedFormat);
    state.conversion.want({ compression: true, nowMs: Date.now() });
  }
  let written = 0;
  const bumps: Revision[] = [];
  const contents = describeEtcdDatabase(source, progress, ({ main, sub, record }) => {
    if (record.length === 0) bumps.push(main);
    else {
      store.rows.append(main, sub, record);
      written = main;
    }
  });
  if (bumps.length > 0) state.bumps.set(bumps);
  for (const { id, ttlSeconds, remainingTtlSeconds } of source.leases()) {
    leases.grant(id, Math.max(1, Number(ttlSeconds)));
    if (remainingTtlSeconds > 0n) leases.checkpoint(leases.get(id)!, Number(remainingTtlSeconds));
  }
  auth.replace(source.auth());
  position.revision = contents.revision;
  position.compactedRevision = contents.compactedRevision;
  // If etcd had not finished its last physical compaction, this makes Keelson finish it.
  position.sweptRevision = source.sweptRevision;
  const own = ownFacts(source.bolt, written);
  if (own !== undefined && withOwnBucket) restoreOwnBucket(source.bolt, own, journal, state.settings);
  position.appliedIndex = contents.appliedIndex;
  journal.commit();
  return contents;
}

/**
 * Counts the live keys while reading all key versions in revision order. Normally a counter is enough: version 1 adds a
 * key, and a tombstone removes one. But an unfinished compaction may have removed only some of a key's old versions. In
 * that case, keys written up to the compacted revision are tracked by name in `#unswept`.
 */
class KeyCount {
  #count = 0;
  readonly #unswept = new Set<string>();

  constructor(
    readonly compactedRevision: Revision,
    readonly sweptRevision: Revision,
  ) {}

  get total(): number {
    return this.#count + this.#unswept.size;
  }

  see({ main, record, version }: EtcdRow): void {
    if (record.length === 0) return;
    if (main > this.compactedRevision) {
      if (version <= 1) this.#count += version === 1 ? 1 : -1;
    } else if (this.sweptRevision === this.compactedRevision) {
      // etcd has finished compacting, so each key has at most one version at or below the compacted revision.
      if (version > 0) this.#count++;
    } else {
      const { keyStart, keyEnd } = parseRecord(record);
      this.#unswept[version > 0 ? "add" : "delete"](record.toString("latin1", keyStart, keyEnd));
    }
  }
}
