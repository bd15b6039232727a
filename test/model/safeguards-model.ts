/** An obvious model of protected prefixes, named moments and rollbacks, in front of the model of the keys. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { fromBinaryString, toBinaryString } from "../../src/base/bytes";
import type { RefusalName } from "../../src/base/errors";
import { retainedBytesLevel } from "../../src/base/feature-level";
import type { RequestOp } from "../../src/proto/gen/etcd/rpc_pb";
import { type Command, CommandSchema, type RecordChange } from "../../src/proto/gen/keelson/command_pb";
import type { KvModel, ModelResult, ModelVersion } from "./kv-model";
import { within } from "./rules";

interface Pending {
  readonly key: string;
  readonly previous: ModelVersion | undefined;
  /** What `previous` counts for against byte quotas. */
  readonly savedBytes: number;
}

export class SafeguardsModel {
  readonly prefixes = new Set<string>();
  /** The revision of each moment. Names are not used twice. */
  readonly moments = new Map<string, number>();
  readonly pending = new Map<number, Pending>();
  /** The rollback that the put under way adds, unless it is refused. */
  adding: Pending | undefined;
  rolledBack = 0;
  /** The record versions that a conditional change has replaced. */
  readonly #replaced = new Set<string>();

  constructor(readonly keys: KvModel) {}

  apply(command: Command): ModelResult {
    const outcome = this.#apply(command);
    const { revision } = this.keys;
    return typeof outcome === "string"
      ? { kind: "refused", name: outcome, revision }
      : (outcome ?? { kind: "other", revision });
  }

  /** A restore deletes moments and pending rollbacks, and changes its own record, which had this version. */
  restored(id: string, version: number): void {
    this.moments.clear();
    this.pending.clear();
    this.#replaced.add(`restore ${id} ${version}`);
  }

  /** A reset is a restore that also deletes the record of clock jumps, whose version was `jumpsVersion`. */
  reset(id: string, version: number, jumpsVersion: number): void {
    this.restored(id, version);
    this.#replaced.add(`clock jumps ${jumpsVersion}`).delete("clock jumps 0");
  }

  /** A writer has read the version that it expects. So the condition fails only if another change has used it first. */
  #changeRecord({ kind, name, value, ifVersion }: RecordChange): RefusalName | undefined {
    const idOf = (version: bigint) => `${kind} ${name} ${version}`;
    if (ifVersion === undefined) return undefined;
    if (this.#replaced.has(idOf(ifVersion))) return "recordChanged";
    this.#replaced.add(idOf(ifVersion));
    if (value === undefined) this.#replaced.delete(idOf(0n));
    return undefined;
  }

  #apply(command: Command): ModelResult | RefusalName | undefined {
    const { keys } = this;
    const { case: kind, value } = command.operation;
    switch (kind) {
      case "record":
        if (value.kind === "moment") return this.moments.delete(value.name) ? undefined : "recordChanged";
        if (value.kind !== "protected") return this.#changeRecord(value);
        if (value.value === undefined) this.prefixes.delete(value.name);
        else this.prefixes.add(value.name);
        return undefined;
      case "nameMoment": {
        const revision = Number(value.revision) || keys.revision;
        if (revision < keys.compacted) return "compacted";
        if (this.moments.size === 32) return "tooManyRecords";
        return void this.moments.set(value.name, revision);
      }
      case "putWithRollback": {
        const key = toBinaryString(value.put!.key);
        const current = this.#current(key);
        const isCharged = current !== undefined && command.version >= retainedBytesLevel;
        const added = {
          key,
          previous: current,
          savedBytes: isCharged ? key.length + current.value.length : 0,
        };
        const pending = this.pending.get(current?.main ?? 0) ?? (this.adding = added);
        const result = keys.apply({ ...command, operation: { case: "put", value: value.put! } });
        this.adding = undefined;
        if (result.kind === "refused") return result;
        this.pending.delete(current?.main ?? 0);
        this.pending.set(keys.revision, pending);
        return result;
      }
      case "endRollback": {
        const revision = Number(value.revision);
        const pending = this.pending.get(revision);
        const stands = pending !== undefined && this.#current(pending.key)?.main === revision;
        if (pending === undefined || !(stands || value.byMember)) return "rollbackNotFound";
        this.pending.delete(revision);
        if (stands && !value.keep) this.#rollBack(pending);
        return undefined;
      }
      case "deleteRange":
        return this.#isProtected({ case: "requestDeleteRange", value })
          ? "protectedPrefix"
          : keys.apply(command);
      case "txn":
        return this.#isProtected({ case: "requestTxn", value }) ? "protectedPrefix" : keys.apply(command);
      default:
        return keys.apply(command);
    }
  }

  #isProtected({ case: kind, value }: RequestOp["request"]): boolean {
    if (kind === "requestTxn")
      return [...value.success, ...value.failure].some(({ request }) => this.#isProtected(request));
    if (kind !== "requestDeleteRange" || value.rangeEnd.length === 0) return false;
    const [key, end] = [toBinaryString(value.key), toBinaryString(value.rangeEnd)];
    // The first key that both have is the first one of either.
    return this.prefixes
      .values()
      .some((prefix) => [prefix, key].some((first) => first.startsWith(prefix) && within(first, key, end)));
  }

  #rollBack({ key: name, previous }: Pending): void {
    this.rolledBack++;
    const key = fromBinaryString(name);
    const returns = previous !== undefined && (previous.lease === 0n || this.keys.leases.has(previous.lease));
    this.#write(
      returns
        ? { case: "put", value: { key, value: fromBinaryString(previous.value), lease: previous.lease } }
        : { case: "deleteRange", value: { key } },
    );
  }

  #current(key: string): ModelVersion | undefined {
    return this.keys.live(key, "", this.keys.revision)[0];
  }

  /** The command has no feature level, so no quota refuses it. */
  #write(operation: NonNullable<MessageInitShape<typeof CommandSchema>["operation"]>): ModelResult {
    return this.keys.apply(create(CommandSchema, { operation }));
  }
}
