/**
 * Encrypts and decrypts the rows of one database. Each database has its own key ids, and stores a table that maps them
 * to the fingerprints of data keys. The database can therefore be sent to a member whose key ring uses the same ids for
 * other keys.
 */
import type { Database } from "bun:sqlite";
import { Type } from "@sinclair/typebox";
import { assert } from "../../base/assert";
import { type DataKey, type DataKeys, keyIdCount, noKeys } from "../../base/crypto/data-keys";
import { guardedFormat } from "../../base/feature-level";
import { type RowSum, settingChecksum } from "../../base/row-sum";
import { firstKeyId, plainKeyId } from "../../base/crypto/seal";
import { jsonCodec, type JsonOf } from "./codecs";
import { DamagedStateError } from "./damage";
import { declareValue, decodeStored, encodingFates } from "./kinds";

const KeyTableShape = Type.Object({
  /** The key id of new rows. */
  writeId: Type.Integer(),
  /** Rises whenever `writeId` changes. */
  epoch: Type.Integer(),
  /** Maps key ids to fingerprints. Lists every key whose ciphertext may remain in the file, even in unused space. */
  keys: Type.Record(Type.String(), Type.String()),
  /** Whether the file may contain unencrypted data, even in unused space. */
  hasPlain: Type.Boolean(),
});
type KeyTable = JsonOf<typeof KeyTableShape>;

export const keyTableKind = declareValue({
  name: "data-keys",
  codec: jsonCodec(KeyTableShape),
  encryption: "none",
  scope: "local",
  ...encodingFates,
});

/** Describes a database that was never encrypted, and so has no such row. */
const neverEncrypted: KeyTable = { writeId: plainKeyId, epoch: 0, keys: {}, hasPlain: true };

const keysByDatabase = new WeakMap<Database, DataKeys>();

/** Sets the data keys for all readers and writers of a connection. Call it before creating any reader or writer. */
export function withKeys(database: Database, keys: DataKeys): Database {
  keysByDatabase.set(database, keys);
  return database;
}

export function keysOf(database: Database): DataKeys {
  return keysByDatabase.get(database) ?? noKeys;
}

/** Returns the fingerprints of the keys that a database needs. Works without those keys. @throws {DamagedStateError} */
export function neededKeysOf(database: Database): string[] {
  return Object.values(readKeyTable(database).keys);
}

/** Whether all data in the database is encrypted with the active key or, if there is no active key, is unencrypted. */
export function isInWantedForm(database: Database, { active }: DataKeys): boolean {
  const table = readKeyTable(database);
  return !hasOtherForms(table) && table.keys[table.writeId] === active?.fingerprint;
}

export function mayContainPlain(database: Database): boolean {
  return readKeyTable(database).hasPlain;
}

function hasOtherForms({ keys, hasPlain }: KeyTable): boolean {
  return Object.keys(keys).length + Number(hasPlain) > 1;
}

function readRow(database: Database): readonly [text: string, checksum: number] | undefined {
  using statement = database.prepare("SELECT value, checksum FROM settings WHERE name = ?1");
  return statement.values(keyTableKind.name)[0] as [string, number] | undefined;
}

function readKeyTable(database: Database): KeyTable {
  const { name, codec } = keyTableKind;
  const row = readRow(database);
  if (row === undefined) return neverEncrypted;
  if (row[1] !== settingChecksum(name, row[0]))
    throw new DamagedStateError(`the row of the setting ${name} does not match its checksum`);
  return decodeStored(codec, name, row[0]);
}

/** What the sealer needs from its `Journal`. */
interface SealerHost {
  readonly database: Database;
  readonly position: { readonly rows: RowSum };
  readonly kept: { wrote(statement: () => void): void } | undefined;
  readonly scan: { changing(table: string, condition: string, value: string): void } | undefined;
  write(bytes: number): void;
  raiseFormat(format: number): void;
}

export class Sealer {
  readonly #host: SealerHost;
  readonly #keys: DataKeys;
  #table: KeyTable;
  /** True until the first row of a new database is written. */
  #isNew: boolean;
  /** The key of `#table.writeId`. Null until a write has looked it up. */
  #writeKey: DataKey | undefined | null = null;
  readonly #readKeys: (DataKey | undefined)[] = Array.from({ length: 256 });

  constructor(host: SealerHost, isNew: boolean) {
    this.#host = host;
    this.#keys = keysOf(host.database);
    this.#table = readKeyTable(host.database);
    this.#isNew = isNew;
  }

  /** See `KeyTableShape`. */
  get epoch(): number {
    return this.#table.epoch;
  }

  get fingerprints(): string[] {
    return Object.values(this.#table.keys);
  }

  /**
   * Whether unencrypted rows are legitimate in this database. If not, such a row indicates damage. The key table is
   * read again before returning false, because a Worker's copy may be out of date.
   */
  acceptsPlain(): boolean {
    return this.#table.hasPlain || readKeyTable(this.#host.database).hasPlain;
  }

  /** Whether the file may still contain data that is encrypted differently from new rows. */
  get hasOtherForms(): boolean {
    return hasOtherForms(this.#table);
  }

  /** Whether new rows already use the member's active key, so that {@link writeId} would not start a new epoch. */
  get followsActiveKey(): boolean {
    const { keys, writeId } = this.#table;
    return keys[writeId] === this.#keys.active?.fingerprint;
  }

  /** @throws {EncryptionKeyError} unless all keys of the database are available. */
  requireKeys(): void {
    for (const id of Object.keys(this.#table.keys)) this.#readKey(Number(id));
  }

  /**
   * Returns the key id for a row that is about to be written. If the member's active key has changed, the change is
   * recorded in the open transaction.
   */
  writeId(): number {
    const { active } = this.#keys;
    if (active !== this.#writeKey) this.#follow(active);
    return this.#table.writeId;
  }

  #follow(active: DataKey | undefined): void {
    if (!this.followsActiveKey) {
      const { keys, epoch, hasPlain } = this.#table;
      const writeId = active === undefined ? plainKeyId : this.#idFor(active);
      this.#host.raiseFormat(guardedFormat);
      this.#save({
        writeId,
        epoch: this.#isNew ? epoch : epoch + 1,
        keys: active === undefined ? keys : { ...keys, [writeId]: active.fingerprint },
        hasPlain: active === undefined || (hasPlain && !this.#isNew),
      });
    }
    this.#isNew = false;
    this.#writeKey = active;
  }

  /**
   * Ids are assigned round robin to delay their reuse, because another connection may still map an id to its old key.
   */
  #idFor({ fingerprint }: DataKey): number {
    const { keys, epoch } = this.#table;
    const ids = Array.from({ length: keyIdCount }, (_, at) => firstKeyId + ((epoch + 1 + at) % keyIdCount));
    const id = ids.find((one) => keys[one] === fingerprint) ?? ids.find((one) => keys[one] === undefined);
    assert(id !== undefined, "the database uses more data keys than the key ring contains");
    return id;
  }

  /** Call this only if {@link writeId} has just returned the id of a key. */
  encrypt(payload: Uint8Array, position: Uint8Array, headerBytes = 0): Uint8Array<ArrayBuffer> {
    return this.#writeKey!.encrypt(this.#table.writeId, payload, position, headerBytes);
  }

  /** Decrypts the payload that begins at `start`. Undefined if it is damaged. @throws {EncryptionKeyError} */
  decrypt(sealed: Uint8Array, position: Uint8Array, start = 0): Uint8Array | undefined {
    const id = sealed[start] ?? plainKeyId;
    return (this.#readKeys[id] ?? this.#readKey(id))?.decrypt(sealed, position, start);
  }

  #readKey(id: number): DataKey | undefined {
    const { database } = this.#host;
    // The member may have started to use this key after a Worker read the key table, so read the table again.
    const fingerprint = this.#table.keys[id] ?? readKeyTable(database).keys[id];
    if (fingerprint === undefined) return undefined;
    return (this.#readKeys[id] = this.#keys.withFingerprint(
      fingerprint,
      `the database ${database.filename}`,
    ));
  }

  /** A unique name for a row whose real name is secret. */
  randomName(): Uint8Array {
    return this.#keys.nonces.next().slice();
  }

  /** Call this when the whole file, including unused space, contains only data that is encrypted like new rows. */
  forgetOtherForms(): void {
    const { writeId, epoch, keys } = this.#table;
    const isPlain = writeId === plainKeyId;
    this.#save({ writeId, epoch, keys: isPlain ? {} : { [writeId]: keys[writeId]! }, hasPlain: isPlain });
    this.#readKeys.fill(undefined);
  }

  #save(table: KeyTable): void {
    const host = this.#host;
    const { name, codec } = keyTableKind;
    const text = codec.encode(table);
    const checksum = settingChecksum(name, text);
    host.write(text.length + 32);
    const before = readRow(host.database);
    if (before !== undefined) host.position.rows.subtract(before[1]);
    host.position.rows.add(checksum);
    const save = () =>
      void host.database.run(
        "INSERT INTO settings VALUES (?1, ?2, ?3) ON CONFLICT (name) DO UPDATE SET value = ?2, checksum = ?3",
        [name, text, checksum],
      );
    host.scan?.changing("settings", "name = ?", name);
    save();
    host.kept?.wrote(save);
    this.#table = table;
  }
}
