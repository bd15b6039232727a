/**
 * Reads snapshot files. Such a file is a database followed by its SHA-256. The database is in etcd's format. Earlier
 * releases saved the SQLite state database instead, which can be read too. All functions here block, so a server calls
 * them in a Worker.
 */
import type { Database } from "bun:sqlite";
import { closeSync, existsSync, fsyncSync, openSync, rmSync, statSync, writeFileSync } from "node:fs";
import { fromBinary } from "@bufbuild/protobuf";
import { isAgeFile } from "../base/crypto/age/header";
import { type DataKeys, noKeys } from "../base/crypto/data-keys";
import { messageOf } from "../base/errors";
import { MemberSchema } from "../proto/gen/etcd/rpc_pb";
import { authStateKind, roleKind, userKind } from "../state/auth/auth-table";
import { rowsOfKinds } from "../state/database/kinds";
import { StateMachine } from "../state/state-machine";
import { connect, connectInMemory } from "./connection";
import { BadSnapshot } from "./bad-snapshot";
import { systemDisk } from "./disk";
import { keyOfPath, StoredFile } from "./encryption/sealed-file";
import { SnapshotWriter } from "./etcd-files/snapshot-writer";
import { boltMagic, metaOffsets } from "./etcd-files/bolt-layout";
import { requireIntactSnapshot } from "./etcd-files/corruption";
import { EtcdDatabase } from "./etcd-files/database";
import {
  type Contents,
  describeEtcdDatabase,
  type ImportCompression,
  importEtcdDatabase,
  type Progress,
} from "./etcd-files/import";
import { adoptStateDatabase, newestStateFormat, openStateDatabase, stateFormat } from "./sqlite";

export { BadSnapshot, type Progress };

const digestBytes = 32;
const pieceBytes = 1024 ** 2;
/** The size of a database is a multiple of this. */
const blockBytes = 512;
/** Offsets of the format version and the application id in SQLite's file header. */
const formatOffset = 60;
const ownerOffset = 68;
const headerBytes = 100;
const exportedSuffix = ".exported";
/** The usual page size of a bbolt file. */
const boltPageBytes = 4096;
const keelsonOwner = 0x4b65656c;

/** Magic bytes of common compression formats, each with the command that unpacks it. */
const archives = [
  ["\x1f\x8b", "gunzip"],
  ["PK\x03\x04", "unzip"],
  ["\x28\xb5\x2f\xfd", "unzstd"],
] as const;

/** A file whose length, header and SHA-256 are right. */
export interface WholeFile {
  /** SHA-256 of the database, in hexadecimal. */
  readonly sha256: string;
  /** Size of the database, without the SHA-256 at the end. */
  readonly databaseBytes: number;
  /** The format version of the state database. If `layout` is "etcd", this is the version after conversion. */
  readonly format: number;
  readonly layout: "etcd" | "sqlite";
}

export interface SnapshotFacts extends WholeFile, Contents {
  /** The storage version recorded in the file, such as "3.6.0". Empty if there is none, as before etcd 3.6. */
  readonly etcdVersion: string;
}

export interface ReadOptions {
  /** Whether a converted database is compressed. By default it is not. */
  readonly compression?: ImportCompression;
  /** Accepts a file whose SHA-256 is missing or wrong, such as a copy of etcd's `member/snap/db`. */
  readonly skipHashCheck?: boolean | undefined;
  readonly ignoreCorruptAlarm?: boolean | undefined;
  /** The keys with which to decrypt a file that a member has saved. */
  readonly keys?: DataKeys | undefined;
  /** The keys with which to encrypt the new database. Defaults to `keys`. */
  readonly targetKeys?: DataKeys | undefined;
}

/**
 * Reads a whole snapshot file and checks its length, SHA-256, format and all rows. Changes nothing.
 * @throws {BadSnapshot} when the file is not a snapshot, is incomplete or was altered, or has a newer format.
 */
export function checkSnapshot(path: string, progress: Progress, options: ReadOptions = {}): SnapshotFacts {
  const file = checkDigest(path, half(progress, 0), options);
  if (file.layout === "sqlite") return describeSqlite(path, file, options.keys);
  using source = new EtcdDatabase(path, options.keys);
  return { ...file, ...describeEtcdDatabase(source, half(progress, 1)), etcdVersion: source.version };
}

/**
 * Checks a snapshot file and converts it to a new state database at `to`, which is then closed and synced. After an
 * error, the new database is removed.
 * @throws {BadSnapshot} as {@link checkSnapshot} does.
 */
export function snapshotToDatabase(
  path: string,
  to: string,
  progress: Progress,
  options: ReadOptions = {},
): SnapshotFacts {
  return convertSnapshot(path, checkDigest(path, half(progress, 0), options), to, half(progress, 1), options);
}

/** Converts a snapshot that has passed {@link checkDigest} to a new state database at `to`. */
export function convertSnapshot(
  path: string,
  file: WholeFile,
  to: string,
  progress: Progress,
  { keys = noKeys, targetKeys = keys, compression = false, ignoreCorruptAlarm }: ReadOptions = {},
): SnapshotFacts {
  const target = openSync(to, "wx", 0o600);
  try {
    const convertEtcd = (from: string, fromKeys: DataKeys) => {
      using source = new EtcdDatabase(from, fromKeys);
      if (!ignoreCorruptAlarm) requireIntactSnapshot(source);
      using database = openUnfinishedDatabase(to, targetKeys);
      return {
        ...file,
        ...importEtcdDatabase(source, database, progress, { compression }),
        etcdVersion: source.version,
      };
    };
    const facts = file.layout === "etcd" ? convertEtcd(path, keys) : describeSqlite(path, file, keys);
    if (file.layout === "sqlite" && targetKeys.active !== undefined) {
      // A plain copy of the SQLite file would not be encrypted. So export it in etcd's format and import the result,
      // which encrypts each row.
      using database = adoptStateDatabase(sqliteInMemory(path, file, keys), path);
      new SnapshotWriter(database).writeFile(to + exportedSuffix, undefined, targetKeys);
      convertEtcd(to + exportedSuffix, targetKeys);
      rmSync(to + exportedSuffix);
    } else if (file.layout === "sqlite") {
      using source = new StoredFile(systemDisk(), path, keys);
      for (const piece of piecesOf(source, file.databaseBytes, progress)) writeFileSync(target, piece);
      // Opening the database migrates it to the current format.
      openStateDatabase(to).close();
    }
    fsyncSync(target);
    return facts;
  } catch (error) {
    for (const suffix of ["", "-wal", "-shm", exportedSuffix]) rmSync(to + suffix, { force: true });
    throw error;
  } finally {
    closeSync(target);
  }
}

/** Opens a snapshot of an earlier release, which is an SQLite file, without writing it to a disk. */
function sqliteInMemory(path: string, { databaseBytes }: WholeFile, keys: DataKeys): Database {
  using source = new StoredFile(systemDisk(), path, keys);
  return connectInMemory(source.read(0, databaseBytes));
}

/**
 * Opens a state database that is being built. It has no syncs and no journal on disk, because a WAL would
 * double the time and the disk space. So the caller must discard the file after any failure, and sync it on success.
 */
export function openUnfinishedDatabase(path: string, keys?: DataKeys): Database {
  writeFileSync(path, "", { flag: "a", mode: 0o600 });
  const database = openStateDatabase(path, keys);
  // The runtime's SQLite ignores the mode OFF. This journal stays small, because it does not hold new pages.
  database.run("PRAGMA journal_mode = MEMORY");
  database.run("PRAGMA synchronous = OFF");
  return database;
}

/** Scales the progress of work that reads a file twice. Pass 0 covers 0 to 50 %, and pass 1 covers 50 to 100 %. */
export function half(progress: Progress, pass: 0 | 1): Progress {
  return (done, total) => progress(Math.ceil((pass * total + done) / 2), total);
}

/** Summarizes a loaded state: its revisions, and the numbers of keys, leases and users. */
export function contentsOf(state: StateMachine): Contents {
  return {
    revision: state.revision,
    compactedRevision: state.compactedRevision,
    appliedIndex: state.appliedIndex,
    keys: state.sizes().keys,
    leases: state.leases.size,
    members: state.cluster.members().map(({ name }) => name),
    users: state.auth.userNames().length,
    roles: state.auth.roleNames().length,
    authEnabled: state.auth.enabled,
    alarms: state.cluster.alarms().length,
  };
}

function describeSqlite(path: string, file: WholeFile, keys = noKeys): SnapshotFacts {
  // SQLite reads only as many pages as the file header states, so it ignores the SHA-256 at the end of the file.
  using database =
    keyOfPath(systemDisk(), path) === undefined
      ? connect(path, "immutable")
      : sqliteInMemory(path, file, keys);
  try {
    const contents =
      file.format < stateFormat ? olderContents(database) : contentsOf(StateMachine.open(database));
    return { ...file, ...contents, etcdVersion: "" };
  } catch (error) {
    throw new BadSnapshot(`${path} is damaged: ${messageOf(error)}`);
  }
}

/** Summarizes a database of an older format. Its rows are verified only later, after a restore has converted them. */
function olderContents(database: Database): Contents {
  const number = (sql: string): number =>
    Number((database.query<unknown, []>(sql).values()[0] as unknown[])[0]);
  const auth = database
    .query<{ value: string }, []>(`SELECT value FROM settings WHERE ${rowsOfKinds([authStateKind])}`)
    .get();
  return {
    revision: number("SELECT revision FROM position"),
    compactedRevision: number("SELECT compacted_revision FROM position"),
    appliedIndex: number("SELECT applied_index FROM position"),
    keys: -1,
    leases: number("SELECT count(*) FROM leases"),
    members: (
      database.query<unknown, []>("SELECT member FROM members WHERE removed = 0").values() as [Uint8Array][]
    ).map(([member]) => fromBinary(MemberSchema, member).name),
    users: number(`SELECT count(*) FROM settings WHERE ${rowsOfKinds([userKind])}`),
    roles: number(`SELECT count(*) FROM settings WHERE ${rowsOfKinds([roleKind])}`),
    authEnabled: auth !== null && authStateKind.codec.decode(auth.value).enabled,
    alarms: number("SELECT count(*) FROM alarms"),
  };
}

/**
 * Checks the length, header and SHA-256 of a snapshot file.
 * @throws {BadSnapshot}
 */
export function checkDigest(
  path: string,
  progress: Progress,
  { skipHashCheck = false, keys = noKeys }: ReadOptions = {},
): WholeFile {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats === undefined) throw new BadSnapshot(`${path}: no such file or directory`);
  if (stats.isDirectory()) {
    const advice = existsSync(`${path}/member`) ? ", or use keelson migrate --from-data-dir" : "";
    throw new BadSnapshot(`${path} is a directory; specify the snapshot file in it${advice}`);
  }
  // Even if SQLite's WAL is empty, the latest writes may be only in the Raft log.
  if (stats.size % blockBytes === 0 && existsSync(`${path}-wal`)) {
    throw new BadSnapshot(
      `${path} may lack the latest writes, because its member is running or did not stop cleanly; ` +
        "use keelson snapshot save instead",
    );
  }
  using source = new StoredFile(systemDisk(), path, keys);
  const size = source.bytes;
  const cut =
    `${path} is not a complete snapshot: its size (${size} bytes) does not match a database followed ` +
    `by a ${digestBytes}-byte digest; the file may be truncated`;
  if (size === 0) throw new BadSnapshot(cut);
  const kind = kindOf(path, source);
  const rest = size % blockBytes;
  if (size < blockBytes || (rest !== digestBytes && rest !== 0)) throw new BadSnapshot(cut);
  if (rest === 0 && !skipHashCheck) {
    const advice =
      ". If this is etcd's member/snap/db, use keelson migrate --from-data-dir to read it together with " +
      "etcd's write-ahead log, or --skip-hash-check to read only the database";
    throw new BadSnapshot(kind.layout === "etcd" ? cut + advice : cut);
  }
  const databaseBytes = size - rest;
  const hash = new Bun.CryptoHasher("sha256");
  for (const piece of piecesOf(source, databaseBytes, progress)) hash.update(piece);
  const digest = Buffer.from(hash.digest());
  const expected = bytesAt(source, databaseBytes, digestBytes);
  if (!skipHashCheck && !digest.equals(expected)) {
    // The words from "expected" on are etcdutl's.
    throw new BadSnapshot(
      `${path} was modified or damaged: expected sha256 ${expected.toHex()}, got ${digest.toHex()}`,
    );
  }
  return { sha256: digest.toString("hex"), databaseBytes, ...kind };
}

function kindOf(path: string, source: StoredFile): Pick<WholeFile, "format" | "layout"> {
  const header = bytesAt(source, 0, headerBytes);
  // bbolt has two meta pages. If only the second has the magic number, the file is a damaged snapshot, not another kind of file.
  const metas = [header, bytesAt(source, boltPageBytes, headerBytes)];
  if (metas.some((meta) => meta.readUInt32LE(metaOffsets.magic) === boltMagic))
    return { format: stateFormat, layout: "etcd" };
  const text = header.toString("latin1");
  if (isAgeFile(header)) throw new BadSnapshot(`${path} is encrypted; decrypt it first with age --decrypt`);
  const tool = archives.find(([start]) => text.startsWith(start))?.[1];
  if (tool !== undefined) throw new BadSnapshot(`${path} is compressed; decompress it first with ${tool}`);
  if (!text.startsWith("SQLite format 3\0") || header.readUInt32BE(ownerOffset) !== keelsonOwner) {
    throw new BadSnapshot(`${path} is not a Keelson or etcd snapshot`);
  }
  const format = header.readUInt32BE(formatOffset);
  if (format === 0) throw new BadSnapshot(`${path} was modified: format 0 is invalid`);
  if (format > newestStateFormat) {
    throw new BadSnapshot(
      `${path} has format ${format}, written by a newer Keelson; this release supports formats up to ` +
        `${newestStateFormat}: use the newer version`,
    );
  }
  return { format, layout: "sqlite" };
}

/** Reads `length` bytes at `offset`, padded with zeros past the end of the file. */
function bytesAt(source: StoredFile, offset: number, length: number): Buffer {
  return Buffer.concat([source.read(offset, length)], length);
}

/** Reads the first `bytes` bytes of a file in pieces. */
function* piecesOf(source: StoredFile, bytes: number, progress: Progress): Generator<Buffer, void> {
  for (let offset = 0; offset < bytes;) {
    const piece = source.read(offset, Math.min(pieceBytes, bytes - offset));
    if (piece.length === 0) throw new BadSnapshot(`unexpected end of file in ${source.path}`);
    yield piece;
    offset += piece.length;
    progress(offset, bytes);
  }
}
