/**
 * Named records: replicated values outside the key space, such as protected prefixes. They have no revisions, and
 * etcd's clients do not see them. Each record is stored as one row of the `SettingsTable`.
 */
import type { RefusalName } from "../../base/errors";
import type { RecordChange } from "../../proto/gen/keelson/command_pb";
import type { SettingsTable } from "./settings-table";

export interface NamedRecord {
  readonly kind: string;
  readonly name: string;
  readonly value: string;
  /** Increases with each change. A version is never reused, even after the record is deleted. */
  readonly version: number;
}

/**
 * Limits for named records, which are all held in memory. They are enforced at apply time and must be equal on all
 * members, so changing them needs a new feature level.
 */
export const recordLimits = { nameBytes: 1_024, valueBytes: 64 * 1_024, perKind: 256 } as const;

/**
 * The `kind` of the records that track backup progress. `state/restore/rebase.ts` drops these records when a new cluster is
 * created from a snapshot.
 */
export const backupProgressKind = "backup-progress";

const rowPrefix = "record:";
const versionName = "record_version";

export class RecordTable {
  /** A counter that each change of any record increments. The changed record gets it as its version. */
  version = 0;
  readonly #settings: SettingsTable;
  readonly #kinds = new Map<string, Map<string, NamedRecord>>();

  constructor(settings: SettingsTable) {
    this.#settings = settings;
  }

  /** Reads the records from the `SettingsTable`. The caller must load that table first. */
  load(): void {
    this.version = Number(this.#settings.get(versionName) ?? 0);
    for (const row of this.#settings.valuesOf(rowPrefix)) this.#remember(JSON.parse(row) as NamedRecord);
  }

  get(kind: string, name: string): NamedRecord | undefined {
    return this.#kinds.get(kind)?.get(name);
  }

  count(kind: string): number {
    return this.#kinds.get(kind)?.size ?? 0;
  }

  /** The records of one kind, sorted by name. */
  list(kind: string): NamedRecord[] {
    return [...(this.#kinds.get(kind)?.values() ?? [])].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Sets or deletes a record, or returns the reason for refusing the change. */
  change({ kind, name, value, ifVersion }: RecordChange): RefusalName | undefined {
    if (ifVersion !== undefined && ifVersion !== BigInt(this.get(kind, name)?.version ?? 0))
      return "recordChanged";
    if (value === undefined) return void this.remove(kind, name);
    return this.refusalOf(kind, name, value) ?? void this.put(kind, name, value);
  }

  /** The error if storing this record would exceed `recordLimits`; otherwise undefined. */
  refusalOf(kind: string, name: string, value: string): RefusalName | undefined {
    if (
      Buffer.byteLength(name) > recordLimits.nameBytes ||
      Buffer.byteLength(value) > recordLimits.valueBytes
    ) {
      return "recordTooLarge";
    }
    const isFull = this.count(kind) >= recordLimits.perKind;
    return isFull && this.get(kind, name) === undefined ? "tooManyRecords" : undefined;
  }

  put(kind: string, name: string, value: string): void {
    const record = { kind, name, value, version: this.#nextVersion() };
    this.#settings.set(rowName(kind, name), JSON.stringify(record));
    this.#remember(record);
  }

  remove(kind: string, name: string): void {
    if (this.#kinds.get(kind)?.delete(name) !== true) return;
    this.#nextVersion();
    this.#settings.remove(rowName(kind, name));
  }

  #nextVersion(): number {
    this.#settings.set(versionName, String(++this.version));
    return this.version;
  }

  #remember(record: NamedRecord): void {
    const ofKind = this.#kinds.get(record.kind) ?? new Map<string, NamedRecord>();
    this.#kinds.set(record.kind, ofKind.set(record.name, record));
  }
}

/** The name of the setting that stores a record. JSON encoding escapes characters that SQLite text cannot hold. */
function rowName(kind: string, name: string): string {
  return rowPrefix + JSON.stringify([kind, name]);
}
