/**
 * Applies one committed command. Returns either the result or, if the work may take several slices, a generator that
 * produces the result.
 */
import { assert } from "../base/assert";
import { toBinaryString } from "../base/bytes";
import type { RefusalName } from "../base/errors";
import { quotasLevel } from "../base/feature-level";
import type { Term } from "../base/ids";
import { leaseTtlSecondsMax } from "../base/limits";
import {
  AlarmType,
  type CompactionRequest,
  type LeaseCheckpointRequest,
  type LeaseGrantRequest,
  type PutRequest,
} from "../proto/gen/etcd/rpc_pb";
import type {
  AuthChange,
  Command,
  LeaseRevoke,
  RecordChange,
  UpdateMember,
} from "../proto/gen/keelson/command_pb";
import { applyDeleteRange, applyTxn } from "./txn/apply-txn";
import { refusalOfOperation } from "./auth/authorize";
import { blockersOf } from "./commands";
import type { Generation } from "./database/generation";
import type { LeaseTable } from "./lease/lease-table";
import { applyMigrationStep } from "./migration";
import { SortedRuns } from "./mvcc/sorted-runs";
import type { MvccStore } from "./mvcc/store";
import { missingConfirmation } from "./safeguards/protected-prefixes";
import { dueRestore } from "./restore/restores";
import { growthCheckOf } from "./quotas/growth";
import { quotaKind } from "./quotas/quota-records";
import { type ApplyResult, refusedByQuota } from "./results";
import { applySetup } from "./setup";
import { type Slice, spend, type Steps } from "./slices";
import { applyStandbyChange } from "./standby/apply";
import { refusalOnStandby } from "./standby/rules";
import { resolvePut } from "./txn/txn";

/** A generation without its getters and methods, which a spread does not copy. */
type Subjects = Omit<Generation, "timeMs" | "pageBytes" | "proposedAt" | "pragma" | "load" | "loadMetadata">;

export interface ApplyContext extends Subjects {
  readonly slice: Slice;
  /** See `StateMachine.copiedBytes`. */
  readonly copied: { bytes: number };
  /** How much of the current command's response is built. 0 unless a client waits for it on this member. */
  builtBytesMax: number;
}

/** Applies a command. A command with an idempotency key is applied at most once; see `state/idempotency/stored-results.ts`. */
export function applyCommand(
  context: ApplyContext,
  term: Term,
  command: Command,
): ApplyResult | Steps<ApplyResult> {
  // Permissions are checked first, so that an unauthorized caller cannot get the stored result of an earlier
  // write.
  const denied = deniedTo(context, command);
  if (denied !== undefined) return refused(context.store, denied);
  if (command.idempotencyKey.length === 0) return applyOperation(context, term, command);
  const { kept, times, store } = context;
  const nowMs = kept.timeAt(command, times.lastMs);
  const known = kept.find(command, nowMs);
  if (typeof known === "string") return refused(store, known);
  if (known !== undefined && !("kind" in known)) return refusedByQuota(known, store.revision);
  return known ?? applyAndKeep(context, term, command, nowMs);
}

/**
 * Returns an error if the caller lacks permission. If an alarm also forbids the operation, the alarm's error is
 * returned instead, as in etcd.
 *
 * Commands with an old feature level (`command.version`) are checked too. Otherwise a lagging member, which still
 * proposes such commands after auth was enabled, would bypass the check.
 */
function deniedTo(context: ApplyContext, command: Command): RefusalName | undefined {
  if (!context.auth.enabled) return undefined;
  const refusal = refusalOfOperation(context, command, command.operation);
  return refusal && (forbiddenBy(context, command) ?? refusal);
}

function* applyAndKeep(
  context: ApplyContext,
  term: Term,
  command: Command,
  nowMs: number,
): Steps<ApplyResult> {
  const outcome = applyOperation(context, term, command);
  const result = "kind" in outcome ? outcome : yield* outcome;
  context.copied.bytes += context.kept.keep(command, nowMs, result);
  return result;
}

function applyOperation(
  context: ApplyContext,
  term: Term,
  command: Command,
): ApplyResult | Steps<ApplyResult> {
  const { operation } = command;
  assert(operation.case !== undefined, "unknown command at a supported feature level");
  const { store, leases, cluster } = context;
  const forbidden = forbiddenBy(context, command);
  if (forbidden !== undefined) return refused(store, forbidden);
  const detail = missingConfirmation(context.namedRecords, command);
  if (detail !== undefined)
    return { kind: "refused", name: "protectedPrefix", revision: store.revision, detail };
  switch (operation.case) {
    case "put":
      return put(context, command, operation.value);
    case "deleteRange":
      return applyDeleteRange(context, command, operation.value);
    case "txn":
      return applyTxn(context, command, operation.value);
    case "compaction":
      return compact(store, operation.value);
    case "leaseGrant":
      return grant(context, command, operation.value);
    case "leaseRevoke":
      if (isOutdated(store, command)) return ignoredRevoke(store, operation.value.id);
      return revoke(context, term, operation.value);
    case "leaseCheckpoint":
      if (isOutdated(store, command)) return { kind: "lease-checkpoint", revision: store.revision };
      return checkpoint(store, leases, operation.value);
    case "alarm":
      return { kind: "alarm", revision: store.revision, alarms: cluster.alarm(operation.value) };
    case "publishMember":
      cluster.publish(operation.value);
      return { kind: "publish", revision: store.revision, memberId: operation.value.memberId };
    case "updateMember":
      return updateMember(context, operation.value);
    case "clusterVersion":
      cluster.setVersion(operation.value.version);
      cluster.raiseLevel(operation.value.featureLevel);
      return { kind: "cluster-version", revision: store.revision, version: operation.value.version };
    case "auth":
      return changeAuth(context, operation.value, command);
    case "restore":
      assert(
        dueRestore(context, command) === undefined,
        "this entry cannot be replayed from the log alone, because a restore replaced the store at that point",
      );
      return refused(store, "recordChanged");
    case "moveIn":
      return applyMigrationStep(context, operation.value, command);
    case "standby":
      return applyStandbyChange(context, operation.value, command);
    case "record":
      return withQuotas(context, [operation.value], changeRecord(context, operation.value, command.version));
    case "setup":
      return withQuotas(
        context,
        operation.value.records,
        applySetup(context, operation.value, command.version, Number(command.proposedAtMs)),
      );
    case "nameMoment": {
      const refusal = context.moments.name(operation.value, command.user, Number(command.proposedAtMs));
      return orRefused(
        store,
        refusal ?? { kind: "record", revision: store.revision, version: context.namedRecords.version },
      );
    }
    case "putWithRollback":
      return orRefused(
        store,
        context.rollbacks.put(operation.value, command, growthCheckOf(context, command), context.copied),
      );
    case "endRollback":
      return orRefused(store, context.rollbacks.end(operation.value));
  }
}

function updateMember({ store, cluster }: ApplyContext, update: UpdateMember): ApplyResult {
  return orRefused(
    store,
    cluster.update(update) ?? { kind: "member-update", revision: store.revision, memberId: update.memberId },
  );
}

function changeRecord(
  { store, namedRecords }: ApplyContext,
  change: RecordChange,
  level: number,
): ApplyResult {
  const version = namedRecords.apply(change, level);
  return typeof version === "string"
    ? refused(store, version)
    : { kind: "record", revision: store.revision, version };
}

/**
 * Computes the usage of new quotas as part of applying this entry, so that the very next write is checked against them.
 */
function withQuotas(
  { quotas, slice }: ApplyContext,
  changes: readonly RecordChange[],
  result: ApplyResult,
): ApplyResult | Steps<ApplyResult> {
  if (result.kind === "refused" || !changes.some(({ kind }) => kind === quotaKind.id)) return result;
  return (function* () {
    yield* quotas.follow(changes, slice);
    return result;
  })();
}

function changeAuth(
  { store, auth, tokens, cluster, standby }: ApplyContext,
  request: AuthChange,
  command: Command,
): ApplyResult {
  const { revision } = store;
  const { change } = request;
  const isUpkeep = change.case === "login" && change.value.stored?.digest === "";
  const refusal = isUpkeep ? undefined : auth.change(request, command.version, Number(command.proposedAtMs));
  if (refusal !== undefined) return refused(store, refusal);
  if (change.case === "userAdd" || change.case === "userChangePassword")
    standby.endSuspension(change.value.name);
  if (change.case !== "login") return { kind: "auth", revision, change };
  const { name, tokenPrefix, stored } = change.value;
  const index = cluster.journal.position.appliedIndex + 1;
  if (stored !== undefined) tokens.apply(index, name, stored);
  return { kind: "login", revision, index, user: name, token: stored ? "" : `${tokenPrefix}.${index}` };
}

function orRefused(store: MvccStore, outcome: ApplyResult | RefusalName): ApplyResult {
  return typeof outcome === "string" ? refused(store, outcome) : outcome;
}

function refused(store: MvccStore, name: RefusalName): ApplyResult {
  return { kind: "refused", name, revision: store.revision };
}

/**
 * Returns the error if an alarm, a live migration or a standby forbids the operation. All members get the same result
 * (E15).
 */
function forbiddenBy(
  { cluster, migration, standby }: ApplyContext,
  command: Command,
): RefusalName | undefined {
  const isCorrupt = cluster.isRaised(AlarmType.CORRUPT);
  const isFull = cluster.isRaised(AlarmType.NOSPACE);
  if (!migration.isRunning && !isCorrupt && !isFull) return undefined;
  const blockers = blockersOf(command.operation);
  if (standby.active !== undefined) {
    const refusal = refusalOnStandby(standby.active, command);
    if (refusal !== undefined) return refusal;
  } else if (blockers.migration && migration.isRunning) return "movingIn";
  if (blockers.corruptAlarm && isCorrupt) return "corrupt";
  return blockers.noSpaceAlarm && isFull ? "noSpace" : undefined;
}

function put(context: ApplyContext, command: Command, request: PutRequest): ApplyResult {
  const { store } = context;
  const key = toBinaryString(request.key);
  const resolved = resolvePut(store, request, key);
  if (resolved.refused !== undefined) return refused(store, resolved.refused);
  const breach = growthCheckOf(context, command)?.ofPut(request, key);
  if (breach !== undefined) return refusedByQuota(breach, store.revision);
  const version = store.put(key, request.key, resolved.value, resolved.lease);
  return { kind: "put", revision: store.writingRevision, version, previous: resolved.previous };
}

function compact(store: MvccStore, { revision: asked }: CompactionRequest): ApplyResult {
  if (asked <= BigInt(store.compactedRevision)) return refused(store, "compacted");
  if (asked > BigInt(store.revision)) return refused(store, "futureRev");
  const compactedRevision = Number(asked);
  store.compact(compactedRevision);
  return { kind: "compaction", revision: store.revision, compactedRevision };
}

/** Grants a lease. The proposing member has already chosen the id and raised the TTL to its configured minimum. */
function grant(
  { store, leases, quotas, leaseOwners }: ApplyContext,
  { user, version }: Command,
  { ID: id, TTL: ttl }: LeaseGrantRequest,
): ApplyResult {
  if (id === 0n) return refused(store, "leaseNotFound");
  if (ttl > BigInt(leaseTtlSecondsMax)) return refused(store, "leaseTTLTooLarge");
  if (leases.get(id) !== undefined) return refused(store, "leaseExist");
  const ttlSeconds = Math.max(1, Number(ttl));
  leases.grant(id, ttlSeconds);
  const hasQuota = version >= quotasLevel && quotas.get({ kind: "user", name: user }) !== undefined;
  leaseOwners.granted(id, hasQuota ? user : undefined);
  return { kind: "lease-grant", revision: store.revision, id, ttlSeconds };
}

/**
 * Whether a restore may have reset all lease TTLs since the leader measured them for `command`. A restore is detected
 * by its compaction, which goes beyond every earlier revision. An ordinary compaction can look the same, but such a
 * false positive only delays an expiry until the leader retries it.
 */
function isOutdated(store: MvccStore, { measuredAtRevision }: Command): boolean {
  return measuredAtRevision !== undefined && measuredAtRevision < BigInt(store.compactedRevision);
}

function ignoredRevoke(store: MvccStore, id: bigint): ApplyResult {
  return { kind: "lease-revoke", revision: store.revision, id, ignored: true, deleted: 0 };
}

/**
 * Removes a lease and deletes its keys, in key order and in one revision. Works in slices, because there may
 * be a million keys.
 */
function* revoke(context: ApplyContext, term: Term, request: LeaseRevoke): Steps<ApplyResult> {
  const { id, expiredInTerm, ifUnused } = request;
  const { store, leases, slice } = context;
  if (expiredInTerm !== 0n && expiredInTerm !== BigInt(term)) {
    return ignoredRevoke(store, id);
  }
  const lease = leases.get(id);
  if (lease === undefined) return refused(store, "leaseNotFound");
  const deleted = lease.keys.size;
  if (ifUnused && deleted > 0) return ignoredRevoke(store, id);
  const { keys, sorted } = yield* inKeyOrder(lease.keys, slice);
  for (let left = deleted; left > 0;) {
    const places = sorted.take(Math.min(slice.keys, left));
    for (const place of places) store.delete(keys[place]!);
    left -= places.length;
    yield* spend(slice, places.length);
  }
  leases.remove(lease);
  context.leaseOwners.revoked(id);
  return { kind: "lease-revoke", revision: store.writingRevision, id, ignored: false, deleted };
}

/** Sorts many keys in slices. In the result, `keys` is unsorted, and `sorted` has indexes into it in key order. */
function* inKeyOrder(
  unordered: Iterable<string>,
  slice: Slice,
): Steps<{ readonly keys: readonly string[]; readonly sorted: SortedRuns }> {
  const keys = [...unordered];
  const sorted = new SortedRuns(false);
  for (let from = 0; from < keys.length; from += slice.keys) {
    const part = keys.slice(from, from + slice.keys);
    sorted.add(part.map((rank, at) => ({ sequence: from + at, position: from + at, rank })));
    // A slice's budget is counted in deleted keys. Sorting four keys costs about as much as deleting one.
    yield* spend(slice, Math.ceil(part.length / 4));
  }
  return { keys, sorted };
}

/**
 * Stores the remaining TTLs of leases, so that a new leader does not reset each lease to its full TTL. A remaining
 * TTL of 0 means the full TTL.
 */
function checkpoint(
  store: MvccStore,
  leases: LeaseTable,
  { checkpoints }: LeaseCheckpointRequest,
): ApplyResult {
  for (const { ID: id, remainingTTL: remaining } of checkpoints) {
    const lease = leases.get(id);
    if (lease === undefined) continue;
    leases.checkpoint(lease, remaining > 0n ? Number(remaining) : lease.grantedTtlSeconds);
  }
  return { kind: "lease-checkpoint", revision: store.revision };
}
