/** Compares the content of databases that are encrypted with different keys, or compressed differently. */
import { guardedFormat } from "../../base/feature-level";
import { rowChecksum, RowSum, settingChecksum } from "../../base/row-sum";
import { sealPlain } from "../../base/crypto/seal";
import { decodeResultRow, type ResultRow } from "../idempotency/result-rows";
import { rowFormKind } from "../mvcc/conversion";
import { dictionaryKind } from "../mvcc/dictionaries";
import { RevisionRows } from "../mvcc/revision-rows";
import { storedKinds } from "../stored-kinds";
import type { Journal } from "./position";
import { keyTableKind } from "./sealer";
import { SettingRows, type StoredSetting } from "./setting-rows";

const pageRows = 512;

/**
 * Returns the row totals that a database would have if it had never been compressed or encrypted. This may read every
 * row, and so block for a long time.
 */
export function unencryptedRowSum(journal: Journal): RowSum {
  const { database, sealer, position } = journal;
  if (sealer.fingerprints.length === 0 && journal.format < guardedFormat) return position.rows;
  const sum = Object.assign(new RowSum(), position.rows);
  for (const table of ["revisions", "settings", "kept_results"]) {
    const checksums = database.query<{ checksum: number }, []>(`SELECT checksum FROM ${table}`);
    for (const { checksum } of checksums.iterate()) sum.subtract(checksum);
  }
  const rows = new RevisionRows(journal);
  for (let page = rows.page(0, pageRows); page.length > 0; page = rows.page(page.at(-1)!.sequence, pageRows))
    for (const { sequence, main, sub, record } of page)
      sum.add(rowChecksum(sealPlain(record), sequence, main, sub));
  const settings = new SettingRows(journal, storedKinds);
  for (const row of database.query<StoredSetting, []>("SELECT * FROM settings").iterate()) {
    const { name, value } = settings.decode(row);
    const describesForm =
      name === keyTableKind.name || name === rowFormKind.name || name.startsWith(dictionaryKind.prefix);
    if (!describesForm) sum.add(settingChecksum(name, value));
  }
  for (const row of database.query("SELECT * FROM kept_results").values() as ResultRow[])
    sum.add(decodeResultRow(row, sealer)[4]);
  return sum;
}
