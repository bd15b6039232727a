/**
 * Stores the rows of the `settings` table. An encrypted row has a blob as its value, which holds the name and the text.
 * If the name is secret, the row is stored under the prefix of its kind and a random suffix, and is found through an
 * index in memory.
 */
import type { Statement } from "bun:sqlite";
import { namedPositionOf, Place } from "../../base/crypto/cipher";
import { type RowSum, settingChecksum } from "../../base/row-sum";
import { plainKeyId } from "../../base/crypto/seal";
import { DamagedStateError } from "./damage";
import { HiddenNames } from "./hidden-names";
import { bulkPrefix, type Catalog } from "./kinds";
import type { Journal } from "./position";

/** Sorts after every character allowed in the name of a bulk row. It ends prefix scans, and begins random suffixes. */
const lastCharacter = "\x7f";
const pageRows = 256;
const pageBytes = 1024 ** 2;

export interface Setting {
  readonly name: string;
  readonly value: string;
}

export interface StoredSetting {
  readonly name: string;
  readonly value: string | Uint8Array;
  readonly checksum: number;
}

export class SettingRows {
  readonly #journal: Journal;
  readonly #catalog: Catalog;
  readonly #hidden = new HiddenNames();
  readonly #from: Statement<StoredSetting, [string, string]>;
  readonly #one: Statement<StoredSetting, [string]>;
  readonly #checksum: Statement<Pick<StoredSetting, "checksum">, [string]>;
  readonly #save: Statement;
  readonly #remove: Statement<Pick<StoredSetting, "checksum">, [string]>;

  constructor(journal: Journal, catalog: Catalog) {
    this.#journal = journal;
    this.#catalog = catalog;
    const { database } = journal;
    this.#from = database.prepare(
      "SELECT * FROM settings WHERE name >= ?1 AND name < ?2 ORDER BY name LIMIT 1",
    );
    this.#one = database.prepare("SELECT * FROM settings WHERE name = ?1");
    this.#checksum = database.prepare("SELECT checksum FROM settings WHERE name = ?1");
    this.#save = database.prepare(
      "INSERT INTO settings VALUES (?1, ?2, ?3) ON CONFLICT (name) DO UPDATE SET value = ?2, checksum = ?3",
    );
    this.#remove = database.prepare("DELETE FROM settings WHERE name = ?1 RETURNING checksum");
  }

  /** Returns all rows except the bulk ones, in order, and adds their checksums to `sum`. */
  load(sum: RowSum): Setting[] {
    using all = this.#journal.database.prepare<StoredSetting, [string]>(
      "SELECT * FROM settings WHERE name < ?1",
    );
    const settings = all.all(bulkPrefix).map((row) => this.#found(row, sum));
    return settings.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Verifies each bulk row, adds its checksum to `sum` and calls `found` with its name. Yields between pages. */
  *loadBulk(sum: RowSum, found: (name: string) => void): Generator<void, void> {
    for (let next = bulkPrefix, rows = 0, bytes = 0; ;) {
      const row = this.#from.get(next, lastCharacter);
      if (row === null) return;
      found(this.#found(row, sum).name);
      next = after(row.name);
      bytes += row.value.length;
      if (++rows < pageRows && bytes < pageBytes) continue;
      [rows, bytes] = [0, 0];
      yield;
    }
  }

  #found(row: StoredSetting, sum: RowSum): Setting {
    const setting = this.decode(row);
    sum.add(row.checksum);
    if (setting.name !== row.name) this.#hidden.add(setting.name, row.name);
    return setting;
  }

  /** @throws {DamagedStateError} */
  decode({ name, value, checksum }: StoredSetting): Setting {
    const damaged = (how: string) =>
      new DamagedStateError(`the row of the setting ${name.slice(0, 100)} ${how}`);
    if (checksum !== settingChecksum(name, value)) throw damaged("does not match its checksum");
    const { sealer } = this.#journal;
    if (typeof value === "string") {
      if (this.#isNeverEncrypted(name) || sealer.acceptsPlain()) return { name, value };
      throw damaged("is not encrypted");
    }
    const payload = sealer.decrypt(value, positionOfSetting(name));
    if (payload === undefined) throw damaged("cannot be decrypted");
    const text = Buffer.from(payload.buffer, payload.byteOffset, payload.length).toString();
    const nameEnd = text.indexOf("\n");
    return { name: JSON.parse(text.slice(0, nameEnd)) as string, value: text.slice(nameEnd + 1) };
  }

  get(name: string): string | undefined {
    this.#journal.readOthers();
    const hidden = this.#hidden.storedNameOf(name);
    const row = this.#one.get(hidden ?? name);
    if (row !== null) return this.decode(row).value;
    if (hidden !== undefined) throw new DamagedStateError(`the row of the setting ${hidden} is missing`);
    return undefined;
  }

  /**
   * Returns up to `rowsMax` bulk rows with names in [prefix + from, prefix + to). Stops early once the values total
   * `pageBytes`. So a short result may be followed by more rows; only an empty result marks the end.
   */
  page(prefix: string, from: string, rowsMax: number, to = lastCharacter): Setting[] {
    this.#journal.readOthers();
    const rows: Setting[] = [];
    for (let next = prefix + from, bytes = 0; rows.length < rowsMax && bytes < pageBytes;) {
      const row = this.#firstIn(next, prefix + to);
      if (row === undefined) break;
      rows.push(row);
      bytes += row.value.length;
      next = after(row.name);
    }
    return rows;
  }

  #firstIn(low: string, high: string): Setting | undefined {
    const hidden = this.#hidden.firstFrom(low);
    const isHiddenIn = hidden !== undefined && hidden < high;
    const row = this.#from.get(low, isHiddenIn ? hidden : high);
    if (row !== null) return this.decode(row);
    return isHiddenIn ? { name: hidden, value: this.get(hidden)! } : undefined;
  }

  /** Inserts or replaces a setting. The name of a bulk row must consist of printable ASCII characters. */
  set(name: string, text: string): void {
    const journal = this.#journal;
    const { sealer } = journal;
    const isEncrypted = sealer.writeId() !== plainKeyId && !this.#isNeverEncrypted(name);
    const visiblePart = isEncrypted ? this.#visiblePartOf(name) : undefined;
    let storedName = this.#hidden.storedNameOf(name);
    if ((storedName === undefined) !== (visiblePart === undefined)) {
      this.remove(name);
      storedName =
        visiblePart === undefined ? undefined : visiblePart + lastCharacter + sealer.randomName().toHex();
      if (storedName !== undefined) this.#hidden.add(name, storedName);
    }
    const rowName = storedName ?? name;
    const value = isEncrypted
      ? sealer.encrypt(Buffer.from(`${JSON.stringify(name)}\n${text}`), positionOfSetting(rowName))
      : text;
    journal.write(rowName.length + value.length + 32);
    const before = this.#checksum.get(rowName);
    if (before !== null) journal.position.rows.subtract(before.checksum);
    const checksum = settingChecksum(rowName, value);
    journal.position.rows.add(checksum);
    journal.scan?.changing("settings", "name = ?", rowName);
    this.#save.run(rowName, value, checksum);
    journal.kept?.wrote(() => this.#save.run(rowName, value, checksum));
  }

  remove(name: string): void {
    const journal = this.#journal;
    const rowName = this.#hidden.storedNameOf(name) ?? name;
    journal.write(64);
    this.#hidden.remove(name);
    journal.scan?.changing("settings", "name = ?", rowName);
    const [removed] = this.#remove.all(rowName);
    if (removed === undefined) return;
    journal.position.rows.subtract(removed.checksum);
    journal.kept?.wrote(() => this.#remove.all(rowName));
  }

  /**
   * Re-encrypts or decrypts the rows after the row id `from`, so that they match new rows. Examines at most `rowsMax`
   * rows and about `bytesMax` bytes. Returns the row id to continue from, or undefined at the end of the table.
   */
  convert(from: number, rowsMax: number, bytesMax: number): number | undefined {
    const writeId = this.#journal.sealer.writeId();
    const next = this.#journal.database.query<StoredSetting & { readonly rowid: number }, [number]>(
      "SELECT rowid, * FROM settings WHERE rowid > ?1 ORDER BY rowid LIMIT 1",
    );
    this.#journal.readOthers();
    let reached = from;
    for (let rows = 0, bytes = 0; rows < rowsMax && bytes < bytesMax; rows++) {
      const row = next.get(reached);
      if (row === null) return undefined;
      reached = row.rowid;
      bytes += row.value.length;
      const keyId = typeof row.value === "string" ? plainKeyId : row.value[0];
      if (keyId === writeId || this.#isNeverEncrypted(row.name)) continue;
      const { name, value } = this.decode(row);
      this.set(name, value);
    }
    return reached;
  }

  #isNeverEncrypted(name: string): boolean {
    return this.#catalog.kindOf(name)?.encryption === "none";
  }

  /**
   * Returns the part of a name that is stored unencrypted, or undefined if the name is not secret. The prefix stays
   * visible so that SQL can select the rows of a kind.
   */
  #visiblePartOf(name: string): string | undefined {
    const kind = this.#catalog.kindOf(name);
    if (kind === undefined) return name.startsWith(bulkPrefix) ? bulkPrefix : "?";
    return kind.layout === "value" || kind.encryption === "value-only" ? undefined : kind.prefix;
  }
}

function positionOfSetting(rowName: string): Uint8Array {
  return namedPositionOf(Place.setting, Buffer.from(rowName));
}

/** The smallest name that sorts after `name`. A space is the lowest character allowed in names. */
function after(name: string): string {
  return `${name} `;
}
