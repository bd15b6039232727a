/**
 * Stores named values, such as the cluster version. Older releases ignore unknown settings, so adding a setting does
 * not change the database format.
 */
import { eq, lt } from "drizzle-orm";
import type { BunSQLiteDatabase } from "drizzle-orm/bun-sqlite";
import type { RowSum } from "../../base/row-sum";
import { bulkPrefix, BulkSettings, checked, settingChecksum } from "./bulk-settings";
import type { Journal } from "./position";
import { settings } from "./schema";

export class SettingsTable {
  readonly bulk: BulkSettings;
  readonly #values = new Map<string, string>();

  constructor(
    readonly journal: Journal,
    readonly tables: BunSQLiteDatabase,
  ) {
    this.bulk = new BulkSettings(journal);
  }

  /** Loads all settings except the {@link bulk} ones. Verifies each checksum and adds it to `sum`. */
  load(sum: RowSum): void {
    for (const row of this.tables.select().from(settings).where(lt(settings.name, bulkPrefix)).all()) {
      const { name, value, checksum } = checked(row);
      sum.add(checksum);
      this.#values.set(name, value);
    }
  }

  get(name: string): string | undefined {
    return this.#values.get(name);
  }

  /** The values of all settings whose name begins with `prefix`. */
  *valuesOf(prefix: string): Generator<string, void> {
    for (const [name, value] of this.#values) if (name.startsWith(prefix)) yield value;
  }

  set(name: string, value: string): void {
    if (name.startsWith(bulkPrefix)) return this.bulk.set(name, value);
    this.#forget(name);
    const checksum = settingChecksum(name, value);
    this.journal.position.rows.add(checksum);
    this.journal.write(value.length + 32);
    const row = { name, value, checksum };
    this.#write(
      this.tables.insert(settings).values(row).onConflictDoUpdate({ target: settings.name, set: row }),
    );
    this.#values.set(name, value);
  }

  remove(name: string): void {
    if (name.startsWith(bulkPrefix)) return this.bulk.remove(name);
    if (!this.#forget(name)) return;
    this.journal.write(32);
    this.#write(this.tables.delete(settings).where(eq(settings.name, name)));
    this.#values.delete(name);
  }

  /** Subtracts a setting's checksum from the database's checksum total. False if the setting does not exist. */
  #forget(name: string): boolean {
    const before = this.#values.get(name);
    if (before === undefined) return false;
    this.journal.position.rows.subtract(settingChecksum(name, before));
    return true;
  }

  #write(statement: { run(): unknown }): void {
    statement.run();
    this.journal.kept?.wrote(() => void statement.run());
  }
}
