/** Decodes the buckets of etcd's bbolt database. Their layout is the same in etcd 3.4 to 3.7. */
import { type DescMessage, fromBinary, type MessageShape } from "@bufbuild/protobuf";
import { messageOf } from "../../base/errors";
import type { LogIndex, MemberId, Revision } from "../../base/ids";
import { RoleSchema, UserSchema } from "../../proto/gen/etcd/auth_pb";
import { type StoredLease, StoredLeaseSchema } from "../../proto/gen/etcd/files_pb";
import { type AlarmMember, AlarmMemberSchema } from "../../proto/gen/etcd/rpc_pb";
import { varintSize, writeVarint } from "../../proto/wire";
import type { AuthContents } from "../../state/auth/auth-table";
import { kindOfRecord } from "../../state/mvcc/foreign-record";
import { parseRecord, RecordFields } from "../../state/mvcc/record";
import { BadSnapshot } from "../bad-snapshot";
import { type BoltFile, BoltReader } from "./bolt-reader";
import { authKeys, buckets, metaKeys, revisionKeyBytes, tombstoneMark } from "./buckets";
import { ownFacts, savedGenerations, savedRestoreRevision } from "./own-bucket";
import type { DataKeys } from "../../base/crypto/data-keys";

const newestMinorVersion = 7;
const modRevisionTag = 0x18;

/** One version of a key. */
export interface EtcdRow {
  readonly main: Revision;
  readonly sub: number;
  /**
   * The encoded mvccpb.KeyValue. Unlike in etcd, a tombstone includes its mod revision. A restore with
   * `--bump-revision` writes a placeholder row that has no key. For such a row, this buffer is empty.
   */
  readonly record: Buffer;
  /** The key's version; 0 for a delete. */
  readonly version: number;
}

export interface EtcdMember {
  readonly id: MemberId;
  readonly name: string;
  readonly peerUrls: readonly string[];
}

/** Reads an etcd database. All methods throw {@link BadSnapshot} when they find damage. */
export class EtcdDatabase {
  readonly bolt: BoltReader;
  /** The storage version, such as "3.6.0". Empty before 3.6, and in snapshots of Keelson 0.2.0. */
  readonly version: string;

  constructor(path: string, keys?: DataKeys, file?: BoltFile) {
    this.bolt = new BoltReader(path, keys, file);
    try {
      const names = this.bolt.bucketNames();
      if (!names.includes(buckets.key) || !names.includes(buckets.meta)) {
        throw new BadSnapshot(`${path} is a bbolt database that was not created by etcd`);
      }
      this.version = this.bolt.get(buckets.meta, metaKeys.storageVersion)?.toString() ?? "";
      if (!/^(?:\d+\.\d+[\w.-]*)?$/.test(this.version)) throw this.bolt.damaged("its version is invalid");
      const [major = 0, minor = 0] = this.version.split(".").map(Number);
      if (major > 3 || minor > newestMinorVersion) {
        throw new BadSnapshot(
          `${path} was written by etcd ${this.version}, but this release supports files up to ` +
            `3.${newestMinorVersion}: use a newer Keelson`,
        );
      }
    } catch (error) {
      this.bolt.close();
      throw error;
    }
  }

  [Symbol.dispose](): void {
    this.bolt.close();
  }

  /** The index of the last Raft entry that etcd applied to this database. */
  get appliedIndex(): LogIndex {
    return this.#number(buckets.meta, metaKeys.appliedIndex) ?? 0;
  }

  /** True for etcd 3.4 and older, which do not update the stored applied index for changes of leases and alarms. */
  get appliedIndexLags(): boolean {
    return this.bolt.get(buckets.meta, metaKeys.term) === undefined;
  }

  /** -1 before the first compaction. */
  get compactedRevision(): Revision {
    return Math.max(this.#number(buckets.meta, metaKeys.scheduledCompaction) ?? -1, this.sweptRevision);
  }

  /** The revision of the last finished physical compaction, or -1 if there was none. */
  get sweptRevision(): Revision {
    return this.#number(buckets.meta, metaKeys.finishedCompaction) ?? -1;
  }

  /** The whole history, in order. A `Spool` can be read this way only once. */
  *rows(): Generator<EtcdRow, undefined> {
    const fields = new RecordFields();
    let lastMain = 0;
    let lastSub = 0;
    for (const { key, value } of this.bolt.entries(buckets.key, true)) {
      const isDelete = key.length === revisionKeyBytes + 1 && key[revisionKeyBytes] === tombstoneMark;
      if (!isDelete && key.length !== revisionKeyBytes)
        throw this.bolt.damaged("a key record has an invalid revision");
      const main = this.#numberAt(key, 0);
      const sub = this.#numberAt(key, 9);
      if (main === lastMain && sub <= lastSub) throw this.bolt.damaged(`revision ${main} is out of order`);
      lastMain = main;
      lastSub = sub;
      const kind = kindOfRecord(value);
      if (isDelete && kind === "key") yield { main, sub, record: withModRevision(value, main), version: 0 };
      else if (!isDelete && value.length === 0) yield { main, sub, record: value, version: 0 };
      else if (!isDelete && kind === "put" && parseRecord(value, fields).mod === main) {
        yield { main, sub, record: value, version: fields.version };
      } else throw this.bolt.damaged(`cannot decode the record of revision ${main}`);
    }
  }

  leases(): StoredLease[] {
    return Array.from(this.bolt.entries(buckets.lease), ({ key, value }) => {
      const lease = this.#decode(StoredLeaseSchema, value);
      if (key.length !== 8 || key.readBigInt64BE() !== lease.id)
        throw this.bolt.damaged("the ID of a lease record does not match its key");
      return lease;
    });
  }

  auth(): AuthContents {
    const { bolt } = this;
    // The applied index is 0 until etcd or etcdutl writes to the file.
    const hasOwnAuth = this.appliedIndex === 0 && ownFacts(bolt, 0)?.hasOwnAuth === true;
    return {
      enabled: hasOwnAuth || bolt.get(buckets.auth, authKeys.enabled)?.[0] === 1,
      revision: BigInt(this.#number(buckets.auth, authKeys.revision) || 1),
      users: Array.from(bolt.entries(buckets.users), ({ value }) => this.#decode(UserSchema, value)),
      roles: Array.from(bolt.entries(buckets.roles), ({ value }) => this.#decode(RoleSchema, value)),
    };
  }

  /** False once etcd or etcdutl has written to the file, because the passwords may have been set since. */
  hasOutdatedPasswords(): boolean {
    return this.appliedIndex === 0 && ownFacts(this.bolt, 0)?.hasOutdatedPasswords === true;
  }

  generations(): ReadonlyMap<string, number> {
    return savedGenerations(this.bolt);
  }

  /** The revision at which Keelson last continued after a restore. 0 if the file records none. */
  restoredRevision(): Revision {
    return savedRestoreRevision(this.bolt);
  }

  alarms(): AlarmMember[] {
    return Array.from(this.bolt.entries(buckets.alarm), ({ key }) => this.#decode(AlarmMemberSchema, key));
  }

  members(): EtcdMember[] {
    return Array.from(this.bolt.entries(buckets.members), ({ key, value }) => {
      try {
        return memberOf(BigInt(`0x${key.toString()}`), value);
      } catch {
        throw this.bolt.damaged("cannot decode a member record");
      }
    });
  }

  /** The SHA-256 of `seed` and of all that clients can read: history, leases, users and roles. */
  contentHash(seed: string): string {
    const hash = new Bun.CryptoHasher("sha256").update(seed).update(String(this.compactedRevision));
    for (const bucket of [buckets.key, buckets.lease, buckets.auth, buckets.users, buckets.roles]) {
      for (const { key, value } of this.bolt.entries(bucket)) hash.update(key).update(value);
    }
    return hash.digest("hex");
  }

  #number(bucket: string, key: string): number | undefined {
    const value = this.bolt.get(bucket, key);
    return value && this.#numberAt(value, 0);
  }

  #numberAt(bytes: Buffer, offset: number): number {
    if (bytes.length < offset + 8) throw this.bolt.damaged("a stored revision or index is truncated");
    const value = bytes.readUInt32BE(offset) * 2 ** 32 + bytes.readUInt32BE(offset + 4);
    if (!Number.isSafeInteger(value)) throw this.bolt.damaged("a revision or an index exceeds 2^53");
    return value;
  }

  #decode<Schema extends DescMessage>(schema: Schema, bytes: Uint8Array): MessageShape<Schema> {
    try {
      return fromBinary(schema, bytes);
    } catch (error) {
      throw this.bolt.damaged(`cannot decode a ${schema.name} record (${messageOf(error)})`);
    }
  }
}

/** Parses a member from etcd's JSON. The id is passed separately, because `JSON.parse` would round its 64 bits. */
export function memberOf(id: MemberId, json: Uint8Array): EtcdMember {
  const { name, peerURLs } = JSON.parse(Buffer.from(json).toString()) as {
    name?: string;
    peerURLs?: string[];
  };
  return { id, name: String(name ?? ""), peerUrls: (peerURLs ?? []).map(String) };
}

/** Converts etcd's tombstone, which has only the key, to Keelson's, which also has the mod revision. */
function withModRevision(stored: Buffer, main: Revision): Buffer {
  const record = Buffer.allocUnsafe(stored.length + 1 + varintSize(main));
  record.set(stored);
  record[stored.length] = modRevisionTag;
  writeVarint(record, stored.length + 1, main);
  return record;
}
