/**
 * Replays the entries of etcd's log that etcd had not yet applied to its database. The log also contains requests that
 * etcd refused, and Keelson's state machine refuses them too. etcd's files do not say which exact release wrote them.
 * So the replay fails if a request has different results in different releases.
 */
import { create, fromBinary, type MessageInitShape } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import type { DataKeys } from "../../base/crypto/data-keys";
import { usersLevel } from "../../base/feature-level";
import type { LeaseId } from "../../base/ids";
import { type LoggedRequest, LoggedRequestSchema } from "../../proto/gen/etcd/files_pb";
import {
  AlarmRequest_AlarmAction as AlarmAction,
  type RequestOp,
  type TxnRequest,
} from "../../proto/gen/etcd/rpc_pb";
import { type Command, CommandSchema } from "../../proto/gen/keelson/command_pb";
import { parseRecord } from "../../state/mvcc/record";
import type { Applied } from "../../state/results";
import { StateMachine } from "../../state/state-machine";
import { BadSnapshot } from "../bad-snapshot";
import { contentsOf, openUnfinishedDatabase } from "../snapshot-file";
import type { EtcdDirectory } from "./directory";
import { type Contents, importEtcdDatabase, type Progress } from "./import";
import { entryTypes, type EtcdEntry } from "./log";
import { askEtcd } from "./log-records";

type Operation = NonNullable<MessageInitShape<typeof CommandSchema>["operation"]>;
type Finished = Extract<Applied, { pending: false }>;

/** A protobuf field number that only requests of etcd's v2 API have. Replay skips these requests. */
const v2Field = 2;
/**
 * The replay skips requests with one of these field numbers of etcd's InternalRaftRequest. They are reads, logins, and
 * updates of member attributes or versions.
 */
const fieldsWithoutEffect = new Set([3, 1012, 1013, 1102, 1106, 1107, 1202, 1300, 1301, 1302, 9900]);
/** The minimum lease TTL and the bcrypt cost of an etcd with default flags. */
const leaseTtlSecondsMin = 2n;
const bcryptCost = 10;

/**
 * Builds a state database at `to` from etcd's database and WAL. The caller must sync the new database, or remove it
 * after an error.
 */
export function directoryToDatabase(
  directory: EtcdDirectory,
  to: string,
  progress: Progress,
  keys?: DataKeys,
): Contents {
  using database = openUnfinishedDatabase(to, keys);
  const isComplete = directory.unapplied.length === 0;
  // If entries must be replayed, Keelson's own settings are not imported. A setting such as a protected prefix could
  // make the replay refuse a write that etcd accepted.
  const contents = importEtcdDatabase(directory.database, database, progress, {
    withOwnBucket: isComplete,
    compression: "by-level",
  });
  if (isComplete) return contents;
  const state = StateMachine.open(database);
  const replay = new Replay(state, directory.path, directory.database.appliedIndexLags);
  for (const { memberID, alarm } of directory.database.alarms()) {
    applyWhole(state, commandOf({ case: "alarm", value: { action: AlarmAction.ACTIVATE, memberID, alarm } }));
  }
  for (const entry of directory.unapplied) replay.apply(entry);
  const replayed = contentsOf(state);
  state.close();
  return replayed;
}

export class Replay {
  /** The lease ids of all keys written during the replay. Includes 0 once a key without a lease was written. */
  readonly #usedLeases = new Set<LeaseId>();
  readonly #firstAuthRevision: bigint;

  constructor(
    readonly state: StateMachine,
    readonly path: string,
    /**
     * True if etcd's database may be ahead of its stored applied index. It may then already contain the lease, alarm
     * and user changes of later entries.
     */
    readonly appliedIndexLags: boolean,
  ) {
    this.#firstAuthRevision = state.auth.revision;
  }

  apply({ index, type, data }: Pick<EtcdEntry, "index" | "type" | "data">): void {
    if (type !== entryTypes.request || data.length === 0) return;
    if (fieldsOf(data).some((field) => field === v2Field || fieldsWithoutEffect.has(field))) return;
    const { header, request } = fromBinary(LoggedRequestSchema, data);
    const entry = `entry ${index} of the log of ${this.path}`;
    const operation = operationOf(request);
    if (operation === undefined)
      throw new BadSnapshot(`${entry} contains a request from a newer etcd version; ${askEtcd}`);
    const command = commandOf(operation, header);
    const applied = applyWhole(this.state, command);
    if (this.#dependsOnRelease(command, applied) || this.#databaseWasAhead(command, applied)) {
      throw new BadSnapshot(`cannot determine how etcd applied ${entry} or an earlier entry; ${askEtcd}`);
    }
    for (const { record } of applied.changes?.changes ?? []) this.#usedLeases.add(parseRecord(record).lease);
  }

  #dependsOnRelease(command: Command, { result, changes }: Finished): boolean {
    const { operation, authRevision } = command;
    const { auth } = this.state;
    // The request has a higher auth revision than the replayed state. We cannot tell whether etcd accepted its token.
    if (auth.enabled && authRevision > auth.revision) return true;
    if (result.kind !== "refused") {
      // Keelson accepted the request. But older etcd releases refuse a LeaseRevoke with a stale auth revision, even
      // from root. They do so only if the lease has keys.
      return (
        auth.enabled &&
        operation.case === "leaseRevoke" &&
        changes !== undefined &&
        authRevision < auth.revision
      );
    }
    // Older etcd releases do not validate the range of a permission.
    if (operation.case === "auth")
      return operation.value.change.case === "roleGrantPermission" && result.name === "invalidAuthMgmt";
    if (operation.case !== "txn") return false;
    const value = asOlderReleasesCheck(operation.value);
    if (result.name === "noSpace")
      return ![...value.success, ...value.failure].some(({ request }) => request.case === "requestPut");
    return (
      this.state.refusalOf(command, operation) !== undefined &&
      this.state.refusalOf(command, { case: "txn", value }) === undefined
    );
  }

  /**
   * Whether the result shows that etcd's database was ahead of its stored applied index. If so, earlier entries were
   * replayed on a state that was too new, and their results may be wrong.
   */
  #databaseWasAhead({ operation }: Command, { result }: Finished): boolean {
    if (!this.appliedIndexLags) return false;
    if (result.kind === "refused") {
      if (operation.case === "leaseGrant")
        return result.name === "leaseExist" && this.#usedLeases.has(operation.value.ID);
      return result.name === "authOldRevision" && this.state.auth.revision > this.#firstAuthRevision;
    }
    const disarms = operation.case === "alarm" && operation.value.action === AlarmAction.DEACTIVATE;
    return disarms && result.kind === "alarm" && result.alarms.length === 0 && this.#usedLeases.size > 0;
  }
}

/**
 * Returns the parts of a transaction that older etcd releases check before they apply it. Those releases do not check
 * nested transactions, or the `lease` and `prev_kv` fields of puts.
 */
function asOlderReleasesCheck(txn: TxnRequest): TxnRequest {
  const checked = (op: RequestOp): RequestOp[] => {
    const { request } = op;
    if (request.case === "requestTxn") return [];
    if (request.case !== "requestPut") return [op];
    return [{ ...op, request: { ...request, value: { ...request.value, lease: 0n, prevKv: false } } }];
  };
  return { ...txn, success: txn.success.flatMap(checked), failure: txn.failure.flatMap(checked) };
}

function commandOf(operation: Operation, header?: LoggedRequest["header"]): Command {
  return create(CommandSchema, {
    version: usersLevel,
    user: header?.user ?? "",
    authRevision: header?.authRevision ?? 0n,
    operation,
  });
}

/** Applies a command as the next log entry. Runs it to completion, even if it takes several slices. */
function applyWhole(state: StateMachine, command: Command): Finished {
  let applied = state.apply(state.appliedIndex + 1, 1, command);
  while (applied.pending) applied = state.resume();
  return applied;
}

function fieldsOf(message: Uint8Array): number[] {
  const fields: number[] = [];
  for (const reader = new BinaryReader(message); reader.pos < reader.len;) {
    const [field, wireType] = reader.tag();
    reader.skip(wireType, field);
    fields.push(field);
  }
  return fields;
}

function operationOf(request: LoggedRequest["request"]): Operation | undefined {
  switch (request.case) {
    case undefined:
      return undefined;
    case "put":
    case "deleteRange":
    case "txn":
    case "compaction":
    case "alarm":
    case "leaseCheckpoint":
      return request;
    case "leaseGrant": {
      const { ID, TTL } = request.value;
      return { case: "leaseGrant", value: { ID, TTL: TTL < leaseTtlSecondsMin ? leaseTtlSecondsMin : TTL } };
    }
    case "leaseRevoke":
      return { case: "leaseRevoke", value: { id: request.value.ID } };
    case "userAdd":
    case "userChangePassword": {
      const { value } = request;
      // etcd 3.4 writes the plain password to its log, so it is hashed here.
      if (value.hashedPassword === "" && value.password !== "") {
        value.hashedPassword = btoa(
          Bun.password.hashSync(value.password, { algorithm: "bcrypt", cost: bcryptCost }),
        );
      }
      return { case: "auth", value: { change: request } };
    }
    default:
      return { case: "auth", value: { change: request } };
  }
}
