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

type Contents = Pick<ModelSnapshot, "keys" | "leases">;

export interface ModelRestore {
  readonly id: string;
  readonly source: string;
  readonly snapshot: ModelSnapshot;
  readonly withUsers: boolean;
  readonly keepsLocks: boolean;
  /** The keys and leases directly after the restore. */
  result?: Contents;
  /** The version with which its record was created. */
  readonly version: number;
  done?: { readonly index: number; readonly revisionBefore: number; readonly revision: number };
  confirmed: boolean;
  /** True once its record is deleted. */
  deleted: boolean;
}

const revisionGap = 1_000;

/** The contents of `snapshot`, but with the locks that `store` has now. Their keys get the mod revision `main`. */
function withLocksOf(store: KvModel, snapshot: Contents, main: number): Contents {
  const leased = store.live("\0", "\0", store.revision).filter(({ lease }) => lease !== 0n);
  const isNamed = ({ key, lease }: ModelVersion): boolean =>
    lease !== 0n && [lease.toString(16), lease.toString()].some((id) => key.endsWith(`/${id}`));
  const held = leased.filter((now) => {
    const old = snapshot.keys.find(({ key }) => key === now.key);
    return isNamed(now) || old === undefined || (old.lease !== 0n && old.lease !== now.lease);
  });
  const former = snapshot.keys.filter((old) => isNamed(old) || held.some(({ key }) => key === old.key));
  const leases = new Map(snapshot.leases);
  for (const { lease } of former) if (!store.leases.has(lease)) leases.delete(lease);
  const others = snapshot.keys.filter(
    (old) => !former.includes(old) && (old.lease === 0n || leases.has(old.lease)),
  );
  for (const { lease } of leased) {
    const { granted } = store.leases.get(lease)!;
    leases.set(lease, { granted, remaining: granted });
  }
  const keys = [...others, ...held.map((now) => ({ ...now, main }))];
  return { keys: keys.sort((a, b) => (a.key < b.key ? -1 : 1)), leases };
}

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
    const { source, withUsers, keepsLocks = false, confirmed = false } = JSON.parse(value) as ModelRestore;
    const snapshot = this.snapshots.get(source)!;
    if (known !== undefined) known.confirmed = confirmed;
    else
      this.all.set(id, { id, source, snapshot, withUsers, keepsLocks, version, confirmed, deleted: false });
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
    restore.result = restore.keepsLocks ? withLocksOf(keys, snapshot, revision - 1) : snapshot;
    keys.restore(restore.result.keys, restore.result.leases, revision);
    this.safeguards.restored(restore.id, restore.version);
    if (restore.withUsers) this.users.restore(snapshot.users, level);
    return { kind: "other", revision };
  }

  /** Whether a restore has replaced the store between these revisions, so that no watcher can get from one to the other. */
  isBetween(from: number, to: number): boolean {
    return this.revisions.some((revision) => from < revision && revision <= to);
  }
}
