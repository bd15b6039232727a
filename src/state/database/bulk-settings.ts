/**
 * Bulk settings are the rows of the `settings` table whose names begin with "~". There may be millions, so they are
 * read on demand instead of being held in memory. Only the `SettingsTable` uses this class.
 */
import type { Statement } from "bun:sqlite";
import { type RowSum, rowChecksum } from "../../base/row-sum";
import { DamagedStateError } from "./damage";
import { bulkPrefix } from "./kinds";
import type { Journal } from "./position";

/** Upper bound for prefix scans: it sorts after every character allowed in a name. */
const lastCharacter = "\x7f";
const pageRows = 256;
const pageBytes = 1024 ** 2;

export interface Setting {
  readonly name: string;
  readonly value: string;
  readonly checksum: number;
}

export class BulkSettings {
  readonly #journal: Journal;
  readonly #from: Statement<Setting, [string, string]>;
  readonly #checksum: Statement<Pick<Setting, "checksum">, [string]>;
  readonly #save: Statement;
  readonly #remove: Statement<Pick<Setting, "checksum">, [string]>;

  constructor(journal: Journal) {
    this.#journal = journal;
    const { database } = journal;
    this.#from = database.prepare(
      "SELECT name, value, checksum FROM settings WHERE name >= ?1 AND name < ?2 ORDER BY name LIMIT 1",
    );
    this.#checksum = database.prepare("SELECT checksum FROM settings WHERE name = ?1");
    this.#save = database.prepare(
      "INSERT INTO settings VALUES (?1, ?2, ?3) ON CONFLICT (name) DO UPDATE SET value = ?2, checksum = ?3",
    );
    this.#remove = database.prepare("DELETE FROM settings WHERE name = ?1 RETURNING checksum");
  }

  /** Verifies each stored row, adds its checksum to `sum` and calls `found` with its name. Yields between pages. */
  *load(sum: RowSum, found: (name: string) => void): Generator<void, void> {
    for (let rows = this.#page(bulkPrefix, "", pageRows); rows.length > 0;) {
      for (const { name, checksum } of rows) {
        sum.add(checksum);
        found(name);
      }
      yield;
      rows = this.#page(bulkPrefix, after(rows.at(-1)!.name).slice(bulkPrefix.length), pageRows);
    }
  }

  get(name: string): string | undefined {
    this.#journal.readOthers();
    const row = this.#from.get(name, after(name));
    return row === null ? undefined : checked(row).value;
  }

  /**
   * Returns up to `rowsMax` rows with names in [prefix + from, prefix + to). Stops early once the values total
   * `pageBytes`. So a short result may be followed by more rows; only an empty result marks the end.
   */
  page(prefix: string, from: string, rowsMax: number, to?: string): Setting[] {
    this.#journal.readOthers();
    return this.#page(prefix, from, rowsMax, to);
  }

  #page(prefix: string, from: string, rowsMax: number, to = lastCharacter): Setting[] {
    const rows: Setting[] = [];
    for (let next = prefix + from, bytes = 0; rows.length < rowsMax && bytes < pageBytes;) {
      const row = this.#from.get(next, prefix + to);
      if (row === null) break;
      rows.push(checked(row));
      bytes += row.value.length;
      next = after(row.name);
    }
    return rows;
  }

  /** Inserts or replaces a setting. The name must consist of printable ASCII characters. */
  set(name: string, value: string): void {
    const journal = this.#journal;
    journal.write(name.length + value.length + 32);
    const before = this.#checksum.get(name);
    if (before !== null) journal.position.rows.subtract(before.checksum);
    const checksum = settingChecksum(name, value);
    journal.position.rows.add(checksum);
    this.#save.run(name, value, checksum);
    journal.kept?.wrote(() => this.#save.run(name, value, checksum));
  }

  remove(name: string): void {
    const journal = this.#journal;
    journal.write(64);
    const [removed] = this.#remove.all(name);
    if (removed === undefined) return;
    journal.position.rows.subtract(removed.checksum);
    journal.kept?.wrote(() => this.#remove.all(name));
  }
}

/** The smallest name that sorts after `name`. A space is the lowest character allowed in names. */
function after(name: string): string {
  return `${name} `;
}

/** Returns the row after verifying its checksum. @throws {DamagedStateError} */
export function checked(row: Setting): Setting {
  if (row.checksum === settingChecksum(row.name, row.value)) return row;
  throw new DamagedStateError(`the row of the setting ${row.name.slice(0, 100)} does not match its checksum`);
}

export function settingChecksum(name: string, value: string): number {
  return rowChecksum(Buffer.from(`${name}\0${value}`), 0);
}
