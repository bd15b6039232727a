/**
 * The table of log commands: what blocks each one, and what it counts as for disk space, quotas and scheduling. A new
 * command does not compile until it has a row here, and a rule in `auth/authorize.ts`.
 */
import type { RequestOp, TxnRequest } from "../proto/gen/etcd/rpc_pb";
import type { Command } from "../proto/gen/keelson/command_pb";

type Operation = Command["operation"];
type Case = NonNullable<Operation["case"]>;
type OperationOf<Name extends Case> = Extract<Operation, { case: Name }>;

/** The operations of etcd's API that quotas and the scheduler can measure. */
export type Work = OperationOf<"put" | "deleteRange" | "txn" | "leaseGrant">;

/** The states of a cluster in which a command is refused when it is applied (E15). */
export interface Blockers {
  readonly migration: boolean;
  readonly corruptAlarm: boolean;
  readonly noSpaceAlarm: boolean;
}

interface Rules<Op> {
  readonly blockers: (operation: Op) => Blockers;
  /** What it counts as for quotas and fair scheduling. Undefined if it is never limited or delayed. */
  readonly work: (operation: Op) => Work | undefined;
  /** The bytes by which it may enlarge the store, as etcd estimates them. If 0, the database quota never refuses it. */
  readonly spaceBytes: (operation: Op) => number;
  /** Whether a member refuses it while a full disk keeps that member from applying entries. */
  readonly needsWritableLog: (operation: Op) => boolean;
  /** Whether it also stores a copy of the version that its put replaces. */
  readonly savesPrevious: boolean;
  /** Whether the leader can send its result to a follower (`idempotency/result-codec.ts`). */
  readonly hasPortableResult: boolean;
}

const putOverheadBytes = 256;
const leaseGrantBytes = 64;

const grows: Blockers = { migration: true, corruptAlarm: true, noSpaceAlarm: true };
const frees: Blockers = { migration: true, corruptAlarm: true, noSpaceAlarm: false };
const migrates: Blockers = { migration: false, corruptAlarm: true, noSpaceAlarm: false };
const unblocked: Blockers = { migration: false, corruptAlarm: false, noSpaceAlarm: false };

/** An operator needs these commands to repair a cluster, and members need them to keep it running. */
const administration: Rules<unknown> = {
  blockers: () => unblocked,
  work: () => undefined,
  spaceBytes: () => 0,
  needsWritableLog: () => false,
  savesPrevious: false,
  hasPortableResult: false,
};

/** The writes of etcd's API that quotas and the scheduler can measure. */
const measured: Rules<Work> = {
  ...administration,
  blockers: () => grows,
  work: (operation) => operation,
  needsWritableLog: () => true,
  hasPortableResult: true,
};

const table: { readonly [Name in Case]: Rules<OperationOf<Name>> } = {
  put: { ...measured, spaceBytes: ({ value }) => putOverheadBytes + value.key.length + value.value.length },
  putWithRollback: {
    blockers: () => grows,
    work: ({ value: { put } }) => put && { case: "put", value: put },
    spaceBytes: ({ value: { put } }) => (put === undefined ? 0 : spaceBytesOf({ case: "put", value: put })),
    needsWritableLog: () => true,
    savesPrevious: true,
    hasPortableResult: false,
  },
  txn: {
    ...measured,
    blockers: ({ value }) => (txnSpaceBytes(value) > 0 ? grows : frees),
    spaceBytes: ({ value }) => txnSpaceBytes(value),
  },
  deleteRange: { ...measured, blockers: () => frees },
  leaseGrant: { ...measured, spaceBytes: () => leaseGrantBytes },
  leaseRevoke: {
    ...administration,
    blockers: () => frees,
    needsWritableLog: ({ value }) => value.expiredInTerm === 0n,
    hasPortableResult: true,
  },
  // The version that a rollback restores was charged when the put saved it.
  endRollback: { ...administration, blockers: () => frees },
  compaction: { ...administration, blockers: () => frees, needsWritableLog: () => true },
  nameMoment: { ...administration, needsWritableLog: () => true },
  moveIn: {
    ...administration,
    blockers: () => migrates,
    spaceBytes: ({ value }) => value.data.length,
    needsWritableLog: () => true,
  },
  alarm: administration,
  auth: administration,
  clusterVersion: administration,
  leaseCheckpoint: administration,
  publishMember: administration,
  record: administration,
  restore: administration,
  setup: administration,
  standby: administration,
  updateMember: administration,
};

function rulesOf(operation: Operation): Rules<Operation> {
  // Nothing refuses an unknown command, so that applying it fails: a member must not skip what others understand.
  return operation.case === undefined ? administration : (table[operation.case] as Rules<Operation>);
}

export function blockersOf(operation: Operation): Blockers {
  return rulesOf(operation).blockers(operation);
}

export function workOf(operation: Operation): Work | undefined {
  return rulesOf(operation).work(operation);
}

export function spaceBytesOf(operation: Operation): number {
  return rulesOf(operation).spaceBytes(operation);
}

export function needsWritableLog(operation: Operation): boolean {
  return rulesOf(operation).needsWritableLog(operation);
}

export function savesPrevious(operation: Operation): boolean {
  return rulesOf(operation).savesPrevious;
}

export function hasPortableResult(operation: Operation): boolean {
  return rulesOf(operation).hasPortableResult;
}

/** The larger branch counts, with its nested transactions. etcd omits those, which is a bug (#22140). */
function txnSpaceBytes({ success, failure }: TxnRequest): number {
  return Math.max(branchSpaceBytes(success), branchSpaceBytes(failure));
}

function branchSpaceBytes(operations: readonly RequestOp[]): number {
  let bytes = 0;
  for (const { request } of operations) {
    if (request.case === "requestPut") bytes += spaceBytesOf({ case: "put", value: request.value });
    else if (request.case === "requestTxn") bytes += txnSpaceBytes(request.value);
  }
  return bytes;
}

export function isLogin({ operation }: Command): boolean {
  return operation.case === "auth" && operation.value.change.case === "login";
}
