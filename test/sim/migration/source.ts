/** The cluster that is migrated: a model with history, leases, users and compactions, which its clients keep changing. */
import { create, fromBinary, type MessageInitShape } from "@bufbuild/protobuf";
import { fromBinaryString } from "../../../src/base/bytes";
import { crc32c } from "../../../src/base/checksum";
import { refuse } from "../../../src/base/errors";
import type { LeaseId, Revision } from "../../../src/base/ids";
import { freezeMemberId } from "../../../src/base/domain/migration-freeze";
import type { Rng } from "../../../src/base/rng";
import type { SourceSnapshot } from "../../../src/migration/target";
import { Permission_Type, RoleSchema, UserSchema } from "../../../src/proto/gen/etcd/auth_pb";
import { StoredLeaseSchema } from "../../../src/proto/gen/etcd/files_pb";
import { KeyValueSchema } from "../../../src/proto/gen/etcd/kv_pb";
import {
  AlarmRequest_AlarmAction as AlarmAction,
  AlarmType,
  type WatchRequest,
  type WatchResponseSchema,
} from "../../../src/proto/gen/etcd/rpc_pb";
import { CommandSchema } from "../../../src/proto/gen/keelson/command_pb";
import type { AuthContents } from "../../../src/state/auth/auth-table";
import { RevisionHash } from "../../../src/state/mvcc/revision-hash";
import type { Operation } from "../../../src/state/test-support";
import { KvModel, modelRecord, type ModelVersion } from "../../model/kv-model";
import type { Handlers, Server } from "./client";

export interface SourceOptions {
  readonly rng: Rng;
  readonly keys: number;
  readonly auth: "none" | "disabled" | "enabled";
  readonly newLeaseId: () => LeaseId;
  /** Whether some of the random changes are compactions. By default, the seed decides. */
  readonly compacts?: boolean;
}

const everything = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

export class SimulatedSource implements Server {
  readonly getsLateRequests = false;
  readonly model = new KvModel();
  clusterId = 0xe7cdn;
  isFrozen = false;
  auth: AuthContents = { enabled: false, revision: 1n, users: [], roles: [] };
  readonly #options: SourceOptions;
  readonly #compacts: boolean;
  /** The compaction before the last one. A snapshot may still have the rows that the last one removes. */
  #formerCompacted: Revision = -1;
  #endedLease: LeaseId | undefined;
  #values = 0;

  constructor(options: SourceOptions) {
    const { rng } = options;
    this.#options = options;
    this.#compacts = options.compacts ?? rng.below(4) > 0;
    this.changeUsers();
    for (let left = [0, 20, 300, 300][rng.below(4)]!; left > 0; left--) this.write();
  }

  /** Makes one random change, unless the source is frozen. */
  write(): void {
    if (!this.isFrozen) this.model.apply(create(CommandSchema, { operation: this.#operation() }));
  }

  compact(revision: Revision): void {
    const { model } = this;
    if (this.isFrozen || revision <= Math.max(0, model.compacted)) return;
    [this.#formerCompacted, model.compacted] = [model.compacted, revision];
  }

  changeUsers(): void {
    const { rng, auth } = this.#options;
    if (auth === "none") return;
    const user = (name: string, roles: string[]) =>
      create(UserSchema, { name: Buffer.from(name), roles, options: { noPassword: true } });
    const keyPermission = [{ permType: Permission_Type.READWRITE, ...everything }];
    this.auth = {
      enabled: auth === "enabled",
      revision: this.auth.revision + 1n,
      users: [
        ...[[], [user("guest", [])], [user("guest", ["guest"])]][rng.below(3)]!,
        user("root", ["root"]),
      ],
      roles: [create(RoleSchema, { name: Buffer.from("guest"), keyPermission })],
    };
  }

  #operation(): Operation {
    const { rng, keys, newLeaseId } = this.#options;
    const { model } = this;
    const key = (at = rng.below(keys)) => Buffer.from(`k${String(at).padStart(2, "0")}`);
    const someLease = () => [...model.leases.keys()][rng.below(Math.max(1, model.leases.size))] ?? 0n;
    const put = (at?: number) => ({
      key: key(at),
      value: Buffer.from(`s${++this.#values}`.padEnd(rng.below(30) === 0 ? 2_000 : 0, ".")),
      lease: rng.below(4) === 0 ? someLease() : 0n,
    });
    const draw = rng.below(100);
    if (draw < 2 && this.#compacts) {
      const revision = model.revision - [0, 1, 10, 100][rng.below(4)]!;
      if (revision > Math.max(0, model.compacted)) this.#formerCompacted = model.compacted;
      return { case: "compaction", value: { revision: BigInt(revision > 0 ? revision : -1) } };
    }
    if (draw < 7 && model.leases.size < 6) {
      const ID = (rng.below(4) === 0 ? this.#endedLease : undefined) ?? newLeaseId();
      return { case: "leaseGrant", value: { ID, TTL: BigInt(2 + rng.below(5)) } };
    }
    if (draw < 10 && model.leases.size > 0)
      return { case: "leaseRevoke", value: { id: (this.#endedLease = someLease()) } };
    if (draw < 22) return { case: "deleteRange", value: { key: key() } };
    if (draw < 25) return { case: "deleteRange", value: { key: key(), rangeEnd: everything.rangeEnd } };
    if (draw >= 40) return { case: "put", value: put() };
    const first = rng.below(keys - 2);
    const requests = [
      { case: "requestPut", value: put(first + 2) },
      { case: "requestDeleteRange", value: { key: key(first) } },
      { case: "requestPut", value: put(first + 1) },
    ] as const;
    return { case: "txn", value: { success: requests.map((request) => ({ request })) } };
  }

  /** HashKV of the source if it were compacted at `compacted`. */
  hash(compacted: Revision, revision = this.model.revision): number {
    const model = new KvModel();
    for (const version of this.model.versions) model.adopt(version);
    model.compacted = compacted;
    const hash = new RevisionHash(crc32c(Buffer.from("key")));
    for (const version of model.hashed(revision))
      hash.add(version.main, version.sub, recordOf(version), version.version === 0);
    return hash.crc;
  }

  snapshot(): SourceSnapshot {
    const { rng } = this.#options;
    const { model, auth } = this;
    const swept = rng.below(3) === 0 ? this.#formerCompacted : model.compacted;
    // Older releases of etcd also remove the deletes of the compacted revision itself.
    const firstComplete = swept + rng.below(2);
    const live = new Set(model.live("\0", "\0", swept));
    const rows = model.versions
      .filter((version) => version.main >= firstComplete || live.has(version))
      .map((version) => ({ ...version, record: recordOf(version) }));
    const leases = Array.from(model.leases, ([id, { granted }]) =>
      create(StoredLeaseSchema, { id, ttlSeconds: BigInt(granted) }),
    );
    return {
      compactedRevision: model.compacted,
      bolt: { bytes: 0, readBytes: 0 },
      rows: () => rows,
      leases: () => leases,
      auth: () => auth,
      generations: () => new Map(),
      restoredRevision: () => 0,
      [Symbol.dispose]() {},
    };
  }

  serve(_endpoint: string | undefined, work: (handlers: Handlers) => Promise<unknown>): Promise<unknown> {
    const { model, auth, clusterId } = this;
    const header = { clusterId, revision: BigInt(model.revision) };
    const names = (all: readonly { name: Uint8Array }[]) =>
      all.map(({ name }) => Buffer.from(name).toString());
    return work({
      status: () => ({ header, errors: this.isFrozen ? [`memberID:${freezeMemberId} alarm:CORRUPT`] : [] }),
      range(request) {
        const range = model.range(request);
        if (typeof range === "string") throw refuse(range);
        return { header, count: BigInt(range.count), more: range.more, kvs: range.records.map(keyValueOf) };
      },
      hashKV: ({ revision }) => {
        if (revision > 0n && revision <= model.compacted) throw refuse("compacted");
        const hash = this.hash(model.compacted, Number(revision) || model.revision);
        return { header, hash, compactRevision: BigInt(model.compacted) };
      },
      alarm: ({ action }) => {
        if (action !== AlarmAction.GET) this.isFrozen = action === AlarmAction.ACTIVATE;
        return { alarms: this.isFrozen ? [{ memberID: freezeMemberId, alarm: AlarmType.CORRUPT }] : [] };
      },
      leaseLeases: () => ({ header, leases: Array.from(model.leases.keys(), (ID) => ({ ID })) }),
      leaseTimeToLive: ({ ID }) => ({
        grantedTTL: BigInt(model.leases.get(ID)?.granted ?? 0),
        keys: model.leased(ID).map(({ key }) => fromBinaryString(key)),
      }),
      userList: () => ({ users: names(auth.users) }),
      roleList: () => ({ roles: names(auth.roles) }),
      userGet({ name }) {
        const user = auth.users[names(auth.users).indexOf(name)];
        if (user === undefined) throw refuse("userNotFound");
        return { roles: user.roles };
      },
      roleGet({ role: name }) {
        const role = auth.roles[names(auth.roles).indexOf(name)];
        if (role === undefined) throw refuse("roleNotFound");
        return { perm: role.keyPermission };
      },
      authenticate() {
        if (!auth.enabled) throw refuse("authNotEnabled");
        return { header };
      },
      authStatus: () => ({ enabled: auth.enabled, authRevision: auth.revision }),
    });
  }

  watch(request: WatchRequest) {
    return watchModel(this.model, request);
  }
}

export function* watchModel(
  model: KvModel,
  { requestUnion }: WatchRequest,
): Generator<MessageInitShape<typeof WatchResponseSchema>> {
  let next = requestUnion.case === "createRequest" ? Number(requestUnion.value.startRevision) : Infinity;
  while (next >= model.compacted) {
    const changes = model.changes(next, model.revision);
    next = Math.max(next, model.revision + 1);
    yield { events: changes.map((version) => ({ kv: keyValueOf(modelRecord(version)) })) };
  }
  yield { canceled: true, compactRevision: BigInt(model.compacted) };
}

function recordOf(version: ModelVersion): Buffer {
  return Buffer.from(modelRecord(version), "latin1");
}

function keyValueOf(record: string) {
  return fromBinary(KeyValueSchema, fromBinaryString(record));
}
