/**
 * A live migration imports another store's history with its original revisions. Until it ends, this
 * store refuses all other writes, because they would use up those revisions.
 */
import { fromBinary } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import { attempt } from "../base/attempt";
import { emptyBytes } from "../base/bytes";
import type { RefusalName } from "../base/errors";
import { revocationLevel, standbyLevel } from "../base/feature-level";
import type { ClusterId, LogIndex, Revision } from "../base/ids";
import { leaseTtlSecondsMax } from "../base/limits";
import {
  type MoveBatch,
  type MoveBatch_Auth,
  MoveBatchSchema,
  type MoveInRequest,
} from "../proto/gen/keelson/move_pb";
import type { AuthTable } from "./auth/auth-table";
import type { ClusterTable } from "./cluster-table";
import { bigintCodec, bytesCodec, fieldsOf, jsonCodec, numberCodec } from "./database/codecs";
import {
  clusterFates,
  declareMap,
  declareRecords,
  declareValue,
  historyFates,
  transientFates,
} from "./database/kinds";
import type { NamedRecords } from "./database/named-records";
import { kindOfRecord } from "./mvcc/foreign-record";
import { parseRecord, RecordFields } from "./mvcc/record";
import type { MvccStore } from "./mvcc/store";
import type { ApplyResult } from "./results";
import type { SettingsTable, StoredMap, StoredValue } from "./database/settings-table";
import { noteImportedUsers } from "./setup";
import { type Slice, spend, type Steps } from "./slices";
import type { Standby } from "./standby/standby";
import { standbySourceId } from "./standby/record";
import type { TimeMarks } from "./history/time-marks";
import type { Command } from "../proto/gen/keelson/command_pb";

export interface MigrationContext {
  readonly standby: Standby;
  readonly times: TimeMarks;
  readonly store: MvccStore;
  readonly cluster: ClusterTable;
  readonly auth: AuthTable;
  readonly migration: Migration;
  readonly namedRecords: NamedRecords;
  readonly bumps: StoredValue<readonly Revision[]>;
  readonly slice: Slice;
}

interface Progress {
  /** The number of applied requests. */
  readonly step: number;
  /** The checksum of the last request. It detects retries. */
  readonly checksum: number;
  /** `parts` and `bytes` say how much has arrived of a batch that spans several requests. */
  readonly parts: number;
  readonly bytes: number;
}

const fates = { scope: "replicated", ...historyFates } as const;

/** The id of the source cluster. The row exists only during a migration. */
export const migrationSourceKind = declareValue({ name: "move source", codec: bigintCodec, ...fates });

export const migrationProgressKind = declareValue<Progress>({
  name: "move steps",
  codec: {
    encode: ({ step, checksum, parts, bytes }) =>
      [step, checksum, ...(parts > 0 ? [parts, bytes] : [])].join(" "),
    decode(text) {
      const [step, checksum, parts = 0, bytes = 0] = fieldsOf(text, /^(\d+) (\d+)(?: (\d+) (\d+))?$/);
      return { step: Number(step), checksum: Number(checksum), parts: Number(parts), bytes: Number(bytes) };
    },
  },
  ...fates,
});

/** The parts of an incomplete batch, by their number. */
export const migrationPartKind = declareMap({
  prefix: "move part ",
  key: numberCodec,
  codec: bytesCodec,
  ...fates,
});

/**
 * The source of a migration that only blocks writes, while the store is saved before a reset. It is "reset" in ASCII. No
 * cluster has this id, so no release of `keelson migrate` mistakes the store's own data for a partial copy.
 */
export const resetSourceId: ClusterId = 0x7265736574n;

/** The log index of the last reset. From feature level 7. */
export const resetIndexKind = declareValue({
  name: "reset index",
  codec: numberCodec,
  scope: "replicated",
  ...transientFates,
});

/**
 * `MoveInResponse.Last`, with the source in hex. Its fates are those that older releases apply to a record that they do
 * not know, so it needs no feature level.
 */
export const lastMigrationKind = declareRecords({
  id: "migration",
  isHashedAsUnknown: true,
  codec: jsonCodec(
    Type.Object({ source: Type.String(), authRevision: Type.Integer(), hasSourceUsers: Type.Boolean() }),
  ),
  ...clusterFates,
});

const batchBytesMax = 256 * 1024 ** 2;
const revisionMax = 2n ** 52n;
/** The TTL of a lease that no longer exists on the source, but whose keys are not deleted on the target yet. */
export const endedLeaseTtlSeconds = 60;

/** The stored state of a live migration. */
export class Migration {
  readonly source: StoredValue<ClusterId>;
  readonly progress: StoredValue<Progress>;
  readonly parts: StoredMap<number, Uint8Array>;
  readonly resetIndex: StoredValue<LogIndex>;

  constructor(settings: SettingsTable) {
    this.source = settings.value(migrationSourceKind);
    this.progress = settings.value(migrationProgressKind);
    this.parts = settings.map(migrationPartKind);
    this.resetIndex = settings.value(resetIndexKind);
  }

  /** Whether the request would complete a batch that disables authentication. */
  disablesAuth({ data, part, hasMore }: MoveInRequest): boolean {
    if (hasMore || part > this.status().parts) return false;
    return batchOf(this, part, data)?.auth?.enabled === false;
  }

  get isRunning(): boolean {
    return this.source.exists();
  }

  /** Makes the next step of the current sender fail, and drops its incomplete batch. */
  skipStep(): void {
    const { step, parts } = this.status();
    for (let at = 0; at < parts; at++) this.parts.remove(at);
    this.progress.set({ step: step + 1, checksum: 0, parts: 0, bytes: 0 });
  }

  /** `source` is 0 when no migration is running. */
  status(): Progress & { readonly source: ClusterId } {
    const progress = this.progress.get() ?? { step: 0, checksum: 0, parts: 0, bytes: 0 };
    return { source: this.source.get() ?? 0n, ...progress };
  }
}

export function* applyMigrationStep(
  context: MigrationContext,
  request: MoveInRequest,
  { version: level, proposedAtMs }: Command,
): Steps<ApplyResult> {
  const { store, migration } = context;
  const { data, part, hasMore } = request;
  const refused = (name: RefusalName): ApplyResult => ({ kind: "refused", name, revision: store.revision });
  const stored = migration.status();
  const checksum = Bun.hash.crc32(data, Bun.hash.crc32(`${request.source} ${part}`));
  const step = Number(request.step) + 1;
  if (step === stored.step && checksum === stored.checksum)
    return { kind: "migration", revision: store.revision, batch: undefined };
  if (
    !maySend(request.source, stored.source) ||
    step !== stored.step + 1 ||
    (part > 0 && part !== stored.parts)
  )
    return refused("moveOutOfStep");
  const bytes = data.length + (part > 0 ? stored.bytes : 0);
  if (bytes > batchBytesMax) return refused("requestTooLarge");
  let batch: MoveBatch | undefined;
  if (!hasMore) {
    batch = batchOf(migration, part, data);
    if (batch === undefined || !(yield* isValid(batch, context.slice))) return refused("badMove");
    if (batch.fromRevision !== BigInt(store.revision)) return refused("moveOutOfStep");
    yield* take(context, batch, level);
    updateStandby(context, batch, Number(proposedAtMs));
  }
  if (!hasMore || part === 0) for (let at = 0; at < stored.parts; at++) migration.parts.remove(at);
  if (hasMore) migration.parts.set(part, data);
  migration.progress.set({ step, checksum, parts: hasMore ? part + 1 : 0, bytes: hasMore ? bytes : 0 });
  if (batch?.isLast === true) migration.source.remove();
  else if (stored.source === 0n) migration.source.set(request.source);
  return { kind: "migration", revision: store.revision, batch };
}

/** Whether a step from `source` may continue the migration from `running`, or start one if that is 0. */
function maySend(source: ClusterId, running: ClusterId): boolean {
  return running === 0n ? source !== 0n && source !== standbySourceId : source === running;
}

/** A standby dates the revisions that it receives. The last batch of a cut-over promotes it. */
function updateStandby({ standby, times, store }: MigrationContext, batch: MoveBatch, nowMs: number): void {
  if (standby.active === undefined) return;
  if (batch.revision > batch.fromRevision)
    times.written(Number(batch.fromRevision) + 1, nowMs, store.compactedRevision);
  if (!batch.isLast) return;
  standby.confirm(nowMs, nowMs);
  standby.end("promoted", nowMs);
}

function batchOf(migration: Migration, part: number, last: Uint8Array): MoveBatch | undefined {
  const before = Array.from({ length: part }, (_, at) => migration.parts.get(at) ?? emptyBytes);
  const bytes = Buffer.concat([...before, last]);
  return attempt(() => fromBinary(MoveBatchSchema, bytes));
}

/**
 * Validates a batch of imported history. Data that would fail the integrity checks at the next restart must be rejected
 * here.
 */
function* isValid(batch: MoveBatch, slice: Slice): Steps<boolean> {
  const { fromRevision, revision, records, subs, bumps, auth } = batch;
  if (revision < fromRevision || revision > revisionMax || batch.compactedRevision > revision) return false;
  if (bumps.some((bump, at) => bump <= (bumps[at - 1] ?? fromRevision) || bump > revision)) return false;
  if (batch.leases.some(({ id, ttlSeconds: ttl }) => id === 0n || ttl < 0n || ttl > leaseTtlSecondsMax))
    return false;
  if (auth !== undefined && !isValidAuth(auth)) return false;
  if (subs.length !== records.length) return false;
  const fields = new RecordFields();
  let lastMain = Number(fromRevision);
  let lastSub = Infinity;
  for (const [at, record] of records.entries()) {
    const kind = kindOfRecord(record);
    if (kind !== "put" && kind !== "tombstone") return false;
    const { mod, create, version } = parseRecord(record, fields);
    if (mod < lastMain || (mod === lastMain && subs[at]! <= lastSub) || create > mod || version > revisionMax)
      return false;
    lastMain = mod;
    lastSub = subs[at]!;
    if (at % 256 === 255) yield* spend(slice, 8);
  }
  return lastMain <= revision;
}

export function isValidAuth({ enabled, revision, users }: MoveBatch_Auth): boolean {
  const root = users.findLast(({ name }) => Buffer.from(name).toString() === "root");
  return revision <= revisionMax && (!enabled || root?.roles.includes("root") === true);
}

function* take(context: MigrationContext, batch: MoveBatch, level: number): Steps<void> {
  const { store, bumps, slice, standby } = context;
  const { leases } = store;
  // A standby may be promoted at any revision, and its placeholder leases must expire then.
  const placeholderTtlSeconds = standby.active ? endedLeaseTtlSeconds : leaseTtlSecondsMax;
  for (const { id, ttlSeconds } of batch.leases) {
    const lease = leases.get(id);
    if (ttlSeconds > 0n) leases.grantAgain(id, Number(ttlSeconds));
    else if (lease?.keys.size === 0) leases.remove(lease);
    yield* spend(slice, 1);
  }
  const fields = new RecordFields();
  for (const [at, record] of batch.records.entries()) {
    const { lease } = parseRecord(record, fields);
    // Old key versions may refer to leases that no longer exist. A placeholder lease is granted for them. A later batch
    // removes the placeholder once no key is attached to it.
    if (lease !== 0n && leases.get(lease) === undefined) leases.grant(lease, placeholderTtlSeconds);
    store.adopt(record, fields, batch.subs[at]!);
    if (at % 16 === 15) yield* spend(slice, 16);
  }
  store.publishAdopted(Number(batch.revision));
  if (batch.compactedRevision > Math.max(0, store.compactedRevision))
    store.compact(Number(batch.compactedRevision));
  if (batch.bumps.length > 0) bumps.set([...(bumps.get() ?? []), ...batch.bumps.map(Number)]);
  if (batch.auth === undefined) return;
  importAuth(context, batch.auth, level);
  if (level >= standbyLevel) noteImportedUsers(context.namedRecords);
}

export function importAuth(
  { auth, cluster }: MigrationContext,
  imported: MoveBatch_Auth,
  level: number,
): void {
  // The imported users replace the existing ones. The auth revision must increase, so that tokens issued to the old
  // users become invalid.
  const revision = imported.revision > auth.revision ? imported.revision : auth.revision + 1n;
  // The cluster's level is tied to its members, which backups omit. So a replay knows only the command's level.
  auth.replace({ ...imported, revision }, Math.max(level, cluster.featureLevel));
  if (level < revocationLevel) return;
  // The limit keeps a damaged batch from revoking the certificates of commands that have the cluster secret.
  const generations = imported.generations.filter(({ generation }) => generation <= revisionMax);
  auth.addRevocations(generations.map(({ user, generation }) => [user, Number(generation)]));
}
