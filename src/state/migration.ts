/**
 * A move (live migration) imports another store's history with its original revisions. Until it ends, this
 * store refuses all other writes, because they would use up those revisions.
 */
import { fromBinary } from "@bufbuild/protobuf";
import type { RefusalName } from "../base/errors";
import type { ClusterId } from "../base/ids";
import { leaseTtlSecondsMax } from "../base/limits";
import { type MoveBatch, MoveBatchSchema, type MoveInRequest } from "../proto/gen/keelson/move_pb";
import type { AuthTable } from "./auth/auth-table";
import type { ClusterTable } from "./cluster-table";
import { bumpsOf, bumpsSetting } from "./mvcc/bumps";
import { kindOfRecord } from "./mvcc/foreign-record";
import { parseRecord, RecordFields } from "./mvcc/record";
import type { MvccStore } from "./mvcc/store";
import type { ApplyResult } from "./results";
import type { SettingsTable } from "./database/settings-table";
import { type Slice, spend, type Steps } from "./slices";

interface MigrationContext {
  readonly store: MvccStore;
  readonly cluster: ClusterTable;
  readonly auth: AuthTable;
  readonly slice: Slice;
}

/** The name of the `settings` row that stores the source cluster's id. The row exists only during a migration. */
const sourceSetting = "move source";
/**
 * The setting that stores a migration's progress, as "step checksum [parts bytes]".
 * - `step` is the number of applied requests.
 * - `checksum` is the checksum of the last request. It detects retries.
 * - `parts` and `bytes` say how much has arrived of a batch that spans several requests.
 */
const stepsSetting = "move steps";
const partSetting = (part: number) => `move part ${part}`;

const batchBytesMax = 256 * 1024 ** 2;
const revisionMax = 2n ** 52n;

export function isMigrating(settings: SettingsTable): boolean {
  return settings.get(sourceSetting) !== undefined;
}

/** Reads the progress of a migration from the settings. `source` is 0 when none is running. */
export function migrationOf(settings: SettingsTable) {
  const [step = 0, checksum = 0, parts = 0, bytes = 0] =
    settings.get(stepsSetting)?.split(" ").map(Number) ?? [];
  const source: ClusterId = BigInt(settings.get(sourceSetting) ?? 0);
  return { source, step, checksum, parts, bytes };
}

export function* moveIn(context: MigrationContext, request: MoveInRequest): Steps<ApplyResult> {
  const {
    store,
    cluster: { settings },
  } = context;
  const { data, part, hasMore } = request;
  const refused = (name: RefusalName): ApplyResult => ({ kind: "refused", name, revision: store.revision });
  const move = migrationOf(settings);
  const checksum = Bun.hash.crc32(data, Bun.hash.crc32(`${request.source} ${part}`));
  const step = Number(request.step) + 1;
  if (step === move.step && checksum === move.checksum)
    return { kind: "move", revision: store.revision, batch: undefined };
  const isOtherSource = request.source === 0n || (move.source !== 0n && move.source !== request.source);
  if (isOtherSource || step !== move.step + 1 || (part > 0 && part !== move.parts))
    return refused("moveOutOfStep");
  const bytes = data.length + (part > 0 ? move.bytes : 0);
  if (bytes > batchBytesMax) return refused("requestTooLarge");
  let batch: MoveBatch | undefined;
  if (!hasMore) {
    const before = Array.from({ length: part }, (_, at) =>
      Buffer.from(settings.get(partSetting(at)) ?? "", "base64"),
    );
    batch = decode(Buffer.concat([...before, data]));
    if (batch === undefined || !(yield* isValid(batch, context.slice))) return refused("badMove");
    if (batch.fromRevision !== BigInt(store.revision)) return refused("moveOutOfStep");
    yield* take(context, batch);
  }
  if (!hasMore || part === 0) for (let at = 0; at < move.parts; at++) settings.remove(partSetting(at));
  if (hasMore) settings.set(partSetting(part), data.toBase64());
  settings.set(stepsSetting, [step, checksum, ...(hasMore ? [part + 1, bytes] : [])].join(" "));
  if (batch?.isLast === true) settings.remove(sourceSetting);
  else if (move.source === 0n) settings.set(sourceSetting, String(request.source));
  return { kind: "move", revision: store.revision, batch };
}

function decode(bytes: Uint8Array): MoveBatch | undefined {
  try {
    return fromBinary(MoveBatchSchema, bytes);
  } catch {
    return undefined;
  }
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
  if (auth !== undefined) {
    const root = auth.users.findLast(({ name }) => Buffer.from(name).toString() === "root");
    if (auth.revision > revisionMax || (auth.enabled && root?.roles.includes("root") !== true)) return false;
  }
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

function* take({ store, auth, cluster, slice }: MigrationContext, batch: MoveBatch): Steps<void> {
  const { leases } = store;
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
    if (lease !== 0n && leases.get(lease) === undefined) leases.grant(lease, leaseTtlSecondsMax);
    store.adopt(record, fields, batch.subs[at]!);
    if (at % 16 === 15) yield* spend(slice, 16);
  }
  store.publishAdopted(Number(batch.revision));
  if (batch.compactedRevision > Math.max(0, store.compactedRevision))
    store.compact(Number(batch.compactedRevision));
  if (batch.bumps.length > 0) {
    cluster.settings.set(
      bumpsSetting,
      [...bumpsOf(cluster.settings.get(bumpsSetting)), ...batch.bumps].join(" "),
    );
  }
  if (batch.auth === undefined) return;
  // The imported users replace the existing ones. The auth revision must increase, so that tokens issued to the old
  // users become invalid.
  const revision = batch.auth.revision > auth.revision ? batch.auth.revision : auth.revision + 1n;
  auth.replace({ ...batch.auth, revision }, cluster.featureLevel);
}
