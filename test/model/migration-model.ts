/** An obvious model of a live migration into the store, in front of the models of the keys and the users. */
import { create, equals, fromBinary } from "@bufbuild/protobuf";
import { toBinaryString } from "../../src/base/bytes";
import type { RefusalName } from "../../src/base/errors";
import { leaseTtlSecondsMax } from "../../src/base/limits";
import { KeyValueSchema } from "../../src/proto/gen/etcd/kv_pb";
import type { Command, RecordChange } from "../../src/proto/gen/keelson/command_pb";
import {
  type MoveBatch,
  MoveBatchSchema,
  type MoveInRequest,
  MoveInRequestSchema,
} from "../../src/proto/gen/keelson/move_pb";
import type { KvModel, ModelResult } from "./kv-model";
import type { SafeguardsModel } from "./safeguards-model";
import type { UsersModel } from "./users-model";

const writes: ReadonlySet<Command["operation"]["case"]> = new Set([
  "put",
  "putWithRollback",
  "endRollback",
  "deleteRange",
  "txn",
  "compaction",
  "leaseGrant",
  "leaseRevoke",
]);

export class MigrationModel {
  readonly counts = {
    resets: 0,
    batches: 0,
    "parts of batches": 0,
    "repeated steps": 0,
    "refused writes": 0,
  };
  isRunning = false;
  /** The TTL of a lease that imported keys refer to, but that was not granted. */
  placeholderTtlSeconds: number = leaseTtlSecondsMax;
  #last: MoveInRequest | undefined;
  #parts: Uint8Array[] = [];
  /** The pending resets, by the id of their restore. */
  readonly #resets = new Map<string, { readonly step: number; readonly version: number }>();
  #jumpsVersion = 0;

  constructor(
    readonly keys: KvModel,
    readonly users: UsersModel,
    readonly safeguards: SafeguardsModel,
  ) {}

  /** Returns undefined if the migration has no say in the result of this command. */
  apply(command: Command): ModelResult | undefined {
    const { operation, version } = command;
    let name: RefusalName | undefined;
    if (operation.case === "moveIn") {
      name = this.users.refusalOf(command) ?? this.#step(operation.value, version);
    } else if (operation.case === "restore" && this.#isResetDue(operation.value.id)) {
      const { id } = operation.value;
      this.safeguards.reset(id, this.#resets.get(id)!.version, this.#jumpsVersion);
      this.keys.reset();
      this.#last = { ...this.#last!, source: 0n, step: this.#last!.step + 1n };
      this.#parts = [];
      this.counts.resets++;
    } else if (this.isRunning && writes.has(operation.case)) {
      name = "movingIn";
      this.counts["refused writes"]++;
    } else return undefined;
    const { revision } = this.keys;
    return name === undefined ? { kind: "other", revision } : { kind: "refused", name, revision };
  }

  /** Called with each change of a record that was not refused. Returns whether it is the record of a reset. */
  recordChanged({ kind, name, value }: RecordChange, version: number): boolean {
    if (kind === "clock") this.#jumpsVersion = version;
    if (kind !== "restore") return false;
    if (value === undefined) return this.#resets.delete(name);
    const { reset } = JSON.parse(value) as { reset?: { step: number } };
    if (reset !== undefined) this.#resets.set(name, { ...reset, version });
    return reset !== undefined;
  }

  /** Uses up a step number, so that the next step of the current sender fails. */
  skipStep(): void {
    this.#last = create(MoveInRequestSchema, { step: (this.#last?.step ?? -1n) + 1n });
    this.#parts = [];
  }

  /** No other step may have come between the saving of the store and its reset. */
  #isResetDue(id: string): boolean {
    return this.isRunning && this.#resets.get(id)?.step === Number(this.#last!.step) + 1;
  }

  #step(request: MoveInRequest, level: number): RefusalName | undefined {
    if (this.#last !== undefined && equals(MoveInRequestSchema, request, this.#last)) {
      this.counts["repeated steps"]++;
      return undefined;
    }
    if (request.step !== (this.#last?.step ?? -1n) + 1n) return "moveOutOfStep";
    if (request.part > 0 && request.part !== this.#parts.length) return "moveOutOfStep";
    const parts = [...this.#parts.slice(0, request.part), request.data];
    const batch = request.hasMore ? undefined : fromBinary(MoveBatchSchema, Buffer.concat(parts));
    if (batch !== undefined && Number(batch.fromRevision) !== this.keys.revision) return "moveOutOfStep";
    this.#last = request;
    this.#parts = request.hasMore ? parts : [];
    this.isRunning = batch?.isLast !== true;
    this.counts[batch === undefined ? "parts of batches" : "batches"]++;
    if (batch !== undefined) this.#import(batch, level);
    return undefined;
  }

  #import(batch: MoveBatch, level: number): void {
    const { keys } = this;
    const grant = (id: bigint, granted: number) => keys.leases.set(id, { granted, remaining: granted });
    for (const { id, ttlSeconds } of batch.leases) {
      if (ttlSeconds > 0n) grant(id, Number(ttlSeconds));
      else if (keys.leased(id).length === 0) keys.leases.delete(id);
    }
    for (const [at, record] of batch.records.entries()) {
      const { key, value, lease, modRevision, createRevision, version } = fromBinary(KeyValueSchema, record);
      if (lease !== 0n && !keys.leases.has(lease)) grant(lease, this.placeholderTtlSeconds);
      keys.adopt({
        key: toBinaryString(key),
        value: toBinaryString(value),
        lease,
        main: Number(modRevision),
        sub: batch.subs[at]!,
        create: Number(createRevision),
        version: Number(version),
      });
    }
    keys.revision = Number(batch.revision);
    if (batch.compactedRevision > 0n)
      keys.compacted = Math.max(keys.compacted, Number(batch.compactedRevision));
    if (batch.auth !== undefined) this.users.replace(batch.auth, level);
  }
}
