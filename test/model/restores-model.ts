/** An obvious model of online restores: which ones are pending or done, and what they do to the other models. */
import type { Command, RecordChange } from "../../src/proto/gen/keelson/command_pb";
import type { KvModel, ModelResult, ModelVersion } from "./kv-model";
import type { SafeguardsModel } from "./safeguards-model";
import type { UsersModel } from "./users-model";

/** What a snapshot contains. */
export interface ModelSnapshot {
  readonly revision: number;
  readonly keys: readonly ModelVersion[];
  readonly leases: KvModel["leases"];
  readonly users: UsersModel;
}

export interface ModelRestore {
  readonly id: string;
  readonly source: string;
  readonly snapshot: ModelSnapshot;
  readonly withUsers: boolean;
  /** The version with which its record was created. */
  readonly version: number;
  done?: { readonly index: number; readonly revisionBefore: number; readonly revision: number };
  confirmed: boolean;
  /** True once its record is deleted. */
  deleted: boolean;
}

const revisionGap = 1_000;

export class RestoresModel {
  /** The snapshots that were offered for a restore, by the `source` of the restore. */
  readonly snapshots = new Map<string, ModelSnapshot>();
  /** Every restore that ever had a record, by id. */
  readonly all = new Map<string, ModelRestore>();
  /** The revision after each restore that is done, in ascending order. */
  readonly revisions: number[] = [];

  constructor(
    readonly safeguards: SafeguardsModel,
    readonly users: UsersModel,
  ) {}

  /** Called with each change of a record that was not refused. */
  recordChanged({ kind, name: id, value }: RecordChange, version: number): void {
    if (kind !== "restore") return;
    const known = this.all.get(id);
    if (value === undefined) {
      if (known !== undefined) known.deleted = true;
      return;
    }
    const { source, withUsers, confirmed = false } = JSON.parse(value) as ModelRestore;
    const snapshot = this.snapshots.get(source)!;
    if (known !== undefined) known.confirmed = confirmed;
    else this.all.set(id, { id, source, snapshot, withUsers, version, confirmed, deleted: false });
  }

  /** Applies a restore entry. Returns undefined if the command is none, or if its restore is not pending. */
  apply(index: number, { operation, version: level }: Command): ModelResult | undefined {
    const restore = operation.case === "restore" ? this.all.get(operation.value.id) : undefined;
    if (restore === undefined || restore.deleted || restore.done !== undefined) return undefined;
    const { snapshot } = restore;
    const { keys } = this.safeguards;
    const revision = Math.max(keys.revision, snapshot.revision) + revisionGap;
    restore.done = { index, revisionBefore: keys.revision, revision };
    this.revisions.push(revision);
    keys.restore(snapshot.keys, snapshot.leases, revision);
    this.safeguards.restored(restore.id, restore.version);
    if (restore.withUsers) this.users.restore(snapshot.users, level);
    return { kind: "other", revision };
  }

  /** Whether a restore has replaced the store between these revisions, so that no watcher can get from one to the other. */
  isBetween(from: number, to: number): boolean {
    return this.revisions.some((revision) => from < revision && revision <= to);
  }
}
