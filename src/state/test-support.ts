/** Help for tests of the state: short ways to make requests and apply them. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { assert } from "../base/assert";
import {
  type RangeRequest,
  RangeRequestSchema,
  type TxnRequest,
  type TxnRequestSchema,
  type TxnResponse,
} from "../proto/gen/etcd/rpc_pb";
import { type Command, CommandSchema } from "../proto/gen/keelson/command_pb";
import type { Applied, ApplyResult } from "./results";
import { textCodec } from "./database/codecs";
import { declareRecords } from "./database/kinds";
import { storedKinds } from "./stored-kinds";
import type { Moment } from "./safeguards/moments";
import { prefixEndOf } from "./mvcc/listing";
import { StateMachine } from "./state-machine";
import type { HashAnswer } from "./mvcc/hash-kv";

type Finished = Exclude<Applied, { pending: true }>;
export type Operation = NonNullable<MessageInitShape<typeof CommandSchema>["operation"]>;

/** A kind of named record for tests. */
export const noteKind = declareRecords({
  id: "note",
  codec: textCodec,
  restore: "from-cluster",
  rebase: "keep",
  export: "keep",
});
storedKinds.add(noteKind);

export const bytes = (text: string): Uint8Array => Buffer.from(text, "latin1");

/** Applies an operation as the next log entry. Runs a long operation to completion. */
export function apply(
  state: StateMachine,
  operation: Operation,
  term = 1,
  envelope: Partial<Omit<Command, "$typeName" | "$unknown" | "operation">> = {},
): Finished {
  const command = create(CommandSchema, { version: 1, ...envelope, operation });
  let applied = state.apply(state.appliedIndex + 1, term, command);
  while (applied.pending) applied = state.resume();
  return applied;
}

export function put(state: StateMachine, key: string, value = "v", lease = 0n): ApplyResult {
  return apply(state, { case: "put", value: { key: bytes(key), value: bytes(value), lease } }).result;
}

export function remove(state: StateMachine, key: string, rangeEnd = ""): ApplyResult {
  const value = { key: bytes(key), rangeEnd: bytes(rangeEnd) };
  return apply(state, { case: "deleteRange", value }).result;
}

export function txn(state: StateMachine, value: MessageInitShape<typeof TxnRequestSchema>): ApplyResult {
  return apply(state, { case: "txn", value }).result;
}

export function readTxn(state: StateMachine, request: TxnRequest): TxnResponse {
  const run = state.keys.readTxnSliced(request);
  for (;;) {
    const response = run.next();
    if (response !== undefined) return response;
  }
}

export function compact(state: StateMachine, revision: number): ApplyResult {
  return apply(state, { case: "compaction", value: { revision: BigInt(revision) } }).result;
}

export function rangeOf(
  key: string,
  rangeEnd = "",
  more: Omit<MessageInitShape<typeof RangeRequestSchema>, "$typeName"> = {},
): RangeRequest {
  return create(RangeRequestSchema, { ...more, key: bytes(key), rangeEnd: bytes(rangeEnd) });
}

export function hashOf(state: StateMachine, revision = 0): HashAnswer {
  const run = state.keys.hashKV(revision);
  for (;;) {
    const answer = run.next(100);
    if (answer !== undefined) return answer;
  }
}

/** Compacts, and runs physical compaction to completion. */
export function compactFully(state: StateMachine, revision = state.revision): void {
  compact(state, revision);
  while (!state.compactionStep(64).done);
}

/** Commits and loads the state again, as a restart would. */
export function reopened(state: StateMachine): StateMachine {
  state.flush();
  return StateMachine.open(state.database);
}

/** The total size in bytes of the rows in the `settings` table whose names begin with `prefix`. */
export function bulkBytes(state: StateMachine, prefix = "~"): number {
  state.flush();
  const sum = state.database.query(
    "SELECT total(length(name) + length(value)) FROM settings WHERE name GLOB ?",
  );
  return Number(sum.values(`${prefix}*`)[0]![0]);
}

export function recordsOfMoment(state: StateMachine, moment: Moment): Uint8Array[] {
  const records: Uint8Array[] = [];
  for (let from: string | undefined = moment.prefix; from !== undefined;) {
    const slice = state.moments.read(moment, from, prefixEndOf(moment.prefix));
    records.push(...slice.records);
    from = slice.next;
  }
  return records;
}

/** About 1 KB. Half of it is common to all values, and compresses only with a dictionary. */
export function objectValue(number: number): string {
  const digests = (name: string, count: number) =>
    Array.from({ length: count }, (_, at) => Bun.SHA256.hash(`${name} ${at}`, "hex")).join("");
  return `{"id":"${digests(`${number}`, 1)}","spec":"${digests("spec", 8)}","n":"${`${number},`.repeat(100)}"}`;
}

/** Runs the conversion of rows to completion. */
export function convertFully(state: StateMachine, compression: boolean, nowMs = 0): void {
  while (state.conversion.isPending({ compression, nowMs }))
    assert(!state.conversionStep({ compression, nowMs }, 64, Infinity).waiting, "the conversion can proceed");
}
