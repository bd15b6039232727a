/** Writes the `member` folder of a new etcd cluster, with the same contents as `etcdutl snapshot restore` gives it. */
import type { Database } from "bun:sqlite";
import { closeSync, fsyncSync, ftruncateSync, openSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { create, type DescMessage, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { crc32c } from "../../base/checksum";
import { type ClusterId, hex16, hexId, type MemberId, type Term } from "../../base/ids";
import {
  LogEntrySchema,
  LogOwnerSchema,
  LogRecordSchema,
  LogSnapshotSchema,
  LogStateSchema,
  MembershipChangeSchema,
  RaftSnapshotSchema,
  SnapFileSchema,
} from "../../proto/gen/etcd/files_pb";
import { systemDisk } from "../disk";
import type { Entry } from "./bolt-writer";
import { metaKeys } from "./buckets";
import type { EtcdMember } from "./database";
import { finalClusterIdName } from "./directory";
import type { Progress } from "./import";
import { entryTypes } from "./log";
import { recordTypes, segmentBytes } from "./log-records";
import { SnapshotWriter } from "./snapshot-writer";

/** The term of the entries that add the first members. */
const firstTerm = 1n;
const firstSegmentName = `${hex16(0n)}-${hex16(0n)}.wal`;

export interface EtcdIdentity {
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
  /** The Raft term from which elections continue. */
  readonly term: Term;
}

/** Exports a state database as `snap/db` in the folder `member`. Returns the path of that file. */
export function writeEtcdDatabase(
  database: Database,
  member: string,
  members: readonly EtcdMember[],
  progress: Progress,
): string {
  const text = (key: string, value: string): Entry => [Buffer.from(key), Buffer.from(value)];
  const number = (key: string, value: bigint): Entry => [Buffer.from(key), Buffer.from(hex16(value), "hex")];
  const writer = new SnapshotWriter(database, () => {}, {
    meta: [
      number(metaKeys.appliedIndex, BigInt(members.length)),
      number(metaKeys.term, firstTerm),
      text(metaKeys.voters, `{"voters":[${members.map(({ id }) => id).join()}],"auto_leave":false}`),
    ],
    members: members.map((one) => text(hexId(one.id), memberJson(one))),
  });
  const path = join(member, "snap", "db");
  systemDisk().makeDirectory(join(member, "snap"));
  const digest = writer.writeFile(path, progress);
  writeSynced(path, "r+", new Uint8Array(0), writer.facts.bytes - digest.length);
  return path;
}

/**
 * Writes the WAL to `walDirectory`, and the Raft snapshot to the folder `member`. With that snapshot, etcd sends its
 * database to members that join later. They need it, because no log entry contains the keys.
 */
export function writeEtcdLog(
  member: string,
  walDirectory: string,
  members: readonly EtcdMember[],
  { clusterId, memberId, term }: EtcdIdentity,
): void {
  const disk = systemDisk();
  const index = BigInt(members.length);
  const position = { index, term: firstTerm, members: { voters: members.map(({ id }) => id) } };
  const data = encode(RaftSnapshotSchema, { data: Buffer.from(v2StoreJson(members)), metadata: position });
  const snap = join(member, "snap", `${hex16(firstTerm)}-${hex16(index)}.snap`);
  writeSynced(snap, "wx", encode(SnapFileSchema, { crc: crc32c(data), data }));
  writeSynced(join(member, finalClusterIdName), "wx", Buffer.from(`${hexId(clusterId)}\n`));

  const additions = members.map((one, at) => {
    const data = encode(MembershipChangeSchema, { memberId: one.id, context: Buffer.from(memberJson(one)) });
    const entry = { type: entryTypes.membership, term: firstTerm, index: BigInt(at + 1), data };
    return [recordTypes.entry, encode(LogEntrySchema, entry)] as const;
  });
  const segment = framed([
    [recordTypes.checksum, new Uint8Array(0)],
    [recordTypes.owner, encode(LogOwnerSchema, { memberId, clusterId })],
    [recordTypes.snapshot, encode(LogSnapshotSchema, { index: 0n, term: 0n })],
    ...additions,
    [recordTypes.state, encode(LogStateSchema, { term: BigInt(term), commit: index })],
    [recordTypes.snapshot, encode(LogSnapshotSchema, position)],
  ]);
  disk.makeDirectory(walDirectory);
  writeSynced(join(walDirectory, firstSegmentName), "wx", segment, segmentBytes);
  for (const folder of [walDirectory, join(member, "snap"), member]) disk.syncDirectory(folder);
}

function encode<Schema extends DescMessage>(schema: Schema, fields: MessageInitShape<Schema>): Uint8Array {
  return toBinary(schema, create(schema, fields));
}

/** Encodes WAL records: each has the CRC of all data so far, a length in front, and padding to 8 bytes behind. */
function framed(records: readonly (readonly [type: number, data: Uint8Array])[]): Buffer {
  let crc = 0;
  const frames = records.flatMap(([type, data]) => {
    crc = crc32c(data, crc);
    const record = encode(LogRecordSchema, { type, crc, data });
    const paddingBytes = -record.length & 7;
    const length = Buffer.alloc(8);
    length.writeUInt32LE(record.length);
    if (paddingBytes > 0) length[7] = 0x80 | paddingBytes;
    return [length, record, Buffer.alloc(paddingBytes)];
  });
  return Buffer.concat(frames);
}

/** Built by hand, because `JSON.stringify` cannot write the 64-bit id as a number. */
function memberJson({ id, name, peerUrls }: EtcdMember): string {
  return `{"id":${id},"peerURLs":${JSON.stringify(peerUrls)},"name":${JSON.stringify(name)}}`;
}

/** The member list as a dump of the v2 store, from which etcd 3.6 and older read it. */
function v2StoreJson(members: readonly EtcdMember[]): string {
  type Tree = string | { readonly [name: string]: Tree };
  const node = (Path: string, tree: Tree): object => {
    if (typeof tree === "string") return { Path, Value: tree };
    const children = Object.entries(tree).map(([name, child]) => [name, node(join(Path, name), child)]);
    return { Path, Children: Object.fromEntries(children) };
  };
  const byId = members.map(({ id, name, peerUrls }): [string, Tree] => [
    hexId(id),
    { raftAttributes: JSON.stringify({ peerURLs: peerUrls }), attributes: JSON.stringify({ name }) },
  ]);
  return JSON.stringify({ Root: node("/", { 0: { members: Object.fromEntries(byId) }, 1: {} }) });
}

function writeSynced(path: string, flags: "wx" | "r+", bytes: Uint8Array, sizeBytes = bytes.length): void {
  const file = openSync(path, flags, 0o600);
  try {
    writeFileSync(file, bytes);
    ftruncateSync(file, sizeBytes);
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}
