/**
 * Named records: replicated values outside the key space, such as protected prefixes. They have no revisions, and
 * etcd's clients do not see them. Each is one row of the `SettingsTable`.
 *
 * A value is validated before it is proposed and whenever it is read, but not when its change is applied. Otherwise
 * members whose releases have different codecs would diverge.
 */
import { create } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import type { RefusalName } from "../../base/errors";
import { exactReplayLevel, firstLevel } from "../../base/feature-level";
import { type RecordChange, RecordChangeSchema } from "../../proto/gen/keelson/command_pb";
import { jsonCodec, type JsonOf, numberCodec } from "./codecs";
import {
  type Catalog,
  clusterFates,
  declareMap,
  declareValue,
  decodeStored,
  type RecordKind,
  recordPrefix,
} from "./kinds";
import type { SettingsTable, StoredMap, StoredValue } from "./settings-table";

export interface NamedRecord<Value> {
  readonly name: string;
  readonly value: Value;
  /** Increases with each change. A version is never reused, even after the record is deleted. */
  readonly version: number;
}

/**
 * Limits for named records, which are all held in memory. They are enforced at apply time and must be equal on all
 * members, so changing them needs a new feature level.
 */
export const recordLimits = { nameBytes: 1_024, valueBytes: 64 * 1_024, perKind: 256 } as const;
/** Quotas are small, and a cluster that hosts many tenants needs several for each. */
export const quotasMax = 10_000;

function countMaxOf(kind: string): number {
  return kind === "quota" ? quotasMax : recordLimits.perKind;
}

const RowShape = Type.Object({
  kind: Type.String(),
  name: Type.String(),
  value: Type.String(),
  version: Type.Integer(),
});
type Row = JsonOf<typeof RowShape>;

const fates = { scope: "replicated", ...clusterFates } as const;

/** The rows of all named records. These fates apply to the kinds of records that only a newer release knows. */
export const recordRowKind = declareMap({
  prefix: recordPrefix,
  // JSON escapes the characters that SQLite text cannot hold.
  key: jsonCodec(Type.Tuple([Type.String(), Type.String()])),
  codec: jsonCodec(RowShape),
  ...fates,
});

export const recordVersionKind = declareValue({ name: "record_version", codec: numberCodec, ...fates });

/** The read-only part of {@link NamedRecords}. */
export type RecordReader = Pick<
  NamedRecords,
  | "version"
  | "get"
  | "versionOf"
  | "versionById"
  | "stampOf"
  | "count"
  | "namesOf"
  | "list"
  | "changeOf"
  | "refusalOfAll"
  | "isOmitted"
>;

interface ChangeOptions {
  /** The version that the record must have. 0 means that it must not exist. */
  readonly ifVersion?: number | undefined;
  readonly byMember: boolean;
}

export class NamedRecords {
  /** A counter that each change of any record increments. The changed record gets it as its version. */
  version = 0;
  readonly #catalog: Catalog;
  readonly #rows: StoredMap<readonly [kind: string, name: string], Row>;
  readonly #storedVersion: StoredValue<number>;
  readonly #byKind = new Map<string, Map<string, Row>>();

  constructor(settings: SettingsTable, catalog: Catalog) {
    this.#catalog = catalog;
    this.#rows = settings.map(recordRowKind);
    this.#storedVersion = settings.value(recordVersionKind);
  }

  /** Reads the records from the `SettingsTable`. The caller must load that table first. */
  load(): void {
    this.version = this.#storedVersion.get() ?? 0;
    for (const row of this.#rows.values()) this.#remember(row);
  }

  /** @throws {DamagedStateError} if the record's value is not valid. */
  get<Value>(kind: RecordKind<Value>, name: string): NamedRecord<Value> | undefined {
    const row = this.#rowsOf(kind)?.get(name);
    return row && decodeRecord(kind, row);
  }

  /** 0 if the record does not exist. */
  versionOf(kind: RecordKind<unknown>, name: string): number {
    return this.#rowsOf(kind)?.get(name)?.version ?? 0;
  }

  /** Like {@link versionOf}, for the id of a kind that this release may not know. */
  versionById(kind: string, name: string): number {
    return this.#byKind.get(kind)?.get(name)?.version ?? 0;
  }

  /** Changes whenever a record of this kind is written or deleted. */
  stampOf(kind: RecordKind<unknown>): string {
    const rows = this.#rowsOf(kind) ?? new Map<string, Row>();
    return `${rows.size}/${rows.values().reduce((newest, { version }) => Math.max(newest, version), 0)}`;
  }

  count(kind: RecordKind<unknown>): number {
    return this.#rowsOf(kind)?.size ?? 0;
  }

  namesOf(kind: RecordKind<unknown>): string[] {
    return [...(this.#rowsOf(kind)?.keys() ?? [])];
  }

  /** The records of one kind, sorted by name. @throws {DamagedStateError} */
  list<Value>(kind: RecordKind<Value>): NamedRecord<Value>[] {
    return [...(this.#rowsOf(kind)?.values() ?? [])]
      .sort((a, b) => (a.name < b.name ? -1 : 1))
      .map((row) => decodeRecord(kind, row));
  }

  /**
   * Builds the command that sets a record, or deletes it if `value` is undefined. Throws if the value could not be read
   * back, for example because it contains NaN.
   */
  changeOf<Value>(
    kind: RecordKind<Value>,
    name: string,
    value: Value | undefined,
    { ifVersion, byMember }: ChangeOptions,
  ): RecordChange {
    this.#catalog.require(kind);
    const change = create(RecordChangeSchema, { kind: kind.id, name, byMember });
    if (ifVersion !== undefined) change.ifVersion = BigInt(ifVersion);
    if (value === undefined) return change;
    change.value = kind.codec.encode(value);
    kind.codec.decode(change.value);
    return change;
  }

  /** Whether backups omit the records of the kind with this id. */
  isOmitted(id: string): boolean {
    return this.#catalog.where((kind) => kind.layout === "record" && kind.id === id)[0]?.export === "drop";
  }

  /**
   * Applies a change from the log by the rules of feature level `level`. Returns the record's new version (0 after a
   * deletion), or the refusal.
   */
  apply(change: RecordChange, level = firstLevel): number | RefusalName {
    const { kind, name, value, ifVersion } = change;
    if (level >= exactReplayLevel && this.isOmitted(kind)) return this.#applyUnconditionally(change);
    const version = this.versionById(kind, name);
    if (ifVersion !== undefined && ifVersion !== BigInt(version)) return "recordChanged";
    if (value !== undefined) return this.#refusalOf(kind, name, value) ?? this.#put(kind, name, value);
    this.#remove(kind, name);
    return 0;
  }

  /**
   * A replay of the archived log does not have the records that backups omit. So neither the result nor the version
   * counter may depend on them, which rules out `ifVersion` and the limit on their number.
   */
  #applyUnconditionally({ kind, name, value }: RecordChange): number {
    if (value !== undefined) return this.#put(kind, name, value);
    if (this.#byKind.get(kind)?.has(name) === true) this.#remove(kind, name);
    else this.#nextVersion();
    return 0;
  }

  /** The first refusal that {@link apply} would return for these changes, each of which is for another record. */
  refusalOfAll(changes: readonly RecordChange[]): RefusalName | undefined {
    const counts = new Map<string, number>();
    for (const change of changes) {
      const { kind, name, value, ifVersion } = change;
      const rows = this.#byKind.get(kind);
      const version = rows?.get(name)?.version ?? 0;
      if (ifVersion !== undefined && ifVersion !== BigInt(version)) return "recordChanged";
      if (value !== undefined && isTooLarge(change)) return "recordTooLarge";
      const count = (counts.get(kind) ?? rows?.size ?? 0) + Number(value !== undefined) - Number(version > 0);
      if (count > countMaxOf(kind)) return "tooManyRecords";
      counts.set(kind, count);
    }
    return undefined;
  }

  /** The error if storing this record would exceed `recordLimits`; otherwise undefined. */
  refusalOf<Value>(
    kind: RecordKind<Value>,
    name: string,
    value: Value,
    countMax?: number,
  ): RefusalName | undefined {
    return this.#refusalOf(kind.id, name, kind.codec.encode(value), countMax);
  }

  put<Value>(kind: RecordKind<Value>, name: string, value: Value): void {
    this.#catalog.require(kind);
    this.#put(kind.id, name, kind.codec.encode(value));
  }

  remove(kind: RecordKind<unknown>, name: string): void {
    this.#remove(kind.id, name);
  }

  removeAll(kind: RecordKind<unknown>): void {
    for (const name of this.#rowsOf(kind)?.keys() ?? []) this.#remove(kind.id, name);
  }

  #rowsOf(kind: RecordKind<unknown>): ReadonlyMap<string, Row> | undefined {
    this.#catalog.require(kind);
    return this.#byKind.get(kind.id);
  }

  #refusalOf(
    kind: string,
    name: string,
    value: string,
    countMax = countMaxOf(kind),
  ): RefusalName | undefined {
    if (isTooLarge({ name, value })) return "recordTooLarge";
    const rows = this.#byKind.get(kind);
    const isFull = rows !== undefined && rows.size >= countMax;
    return isFull && !rows.has(name) ? "tooManyRecords" : undefined;
  }

  #put(kind: string, name: string, value: string): number {
    const row = { kind, name, value, version: this.#nextVersion() };
    this.#rows.set([kind, name], row);
    this.#remember(row);
    return row.version;
  }

  #remove(kind: string, name: string): void {
    if (this.#byKind.get(kind)?.delete(name) !== true) return;
    this.#nextVersion();
    this.#rows.remove([kind, name]);
  }

  #nextVersion(): number {
    this.#storedVersion.set(++this.version);
    return this.version;
  }

  #remember(row: Row): void {
    const ofKind = this.#byKind.get(row.kind) ?? new Map<string, Row>();
    this.#byKind.set(row.kind, ofKind.set(row.name, row));
  }
}

export function isTooLarge({ name, value = "" }: Pick<RecordChange, "name" | "value">): boolean {
  return (
    Buffer.byteLength(name) > recordLimits.nameBytes || Buffer.byteLength(value) > recordLimits.valueBytes
  );
}

/** Decodes a row of the `settings` table that holds a record of this kind. @throws {DamagedStateError} */
export function decodeRecordRow<Value>(kind: RecordKind<Value>, name: string, text: string): Value {
  return decodeRecord(kind, decodeStored(recordRowKind.codec, name, text)).value;
}

function decodeRecord<Value>(kind: RecordKind<Value>, { name, value, version }: Row): NamedRecord<Value> {
  return { name, value: decodeStored(kind.codec, kind.prefix + name, value), version };
}
