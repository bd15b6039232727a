/**
 * Hashes what a snapshot holds besides key versions, so that an import can be compared with the exported database.
 * Manifests store the result, so its form must not change for existing tables and kinds.
 */
import { settingChecksum } from "../../base/row-sum";
import { labelOf } from "../../state/database/kinds";
import { recordRowKind } from "../../state/database/named-records";
import type { Journal } from "../../state/database/position";
import { SettingRows, type StoredSetting } from "../../state/database/setting-rows";
import { hashTables, type StoredHashes } from "../../state/database/stored-hashes";
import { bumpsKind } from "../../state/mvcc/bumps";
import { storedKinds } from "../../state/stored-kinds";

const exportedTables = ["kept_results", "leases", "time_marks"];

/** Returns a hash for each table and kind, which is "0" without rows. Call this inside a transaction. */
export function exportedHashes(journal: Journal): StoredHashes {
  const rows = new SettingRows(journal, storedKinds);
  // Members do not compare some kinds, such as the versions that moments keep. A snapshot still holds them unchanged.
  const sums = new Map<string, number>();
  const decode = (row: StoredSetting) => {
    const setting = rows.decode(row);
    const kind = storedKinds.kindOf(setting.name);
    if (kind !== undefined && kind.export !== "translate") {
      const label = labelOf(kind);
      sums.set(label, ((sums.get(label) ?? 0) + settingChecksum(setting.name, setting.value)) >>> 0);
    }
    return setting;
  };
  const hashes = hashTables(journal, { decode });
  // The rows of the plain map of records belong to kinds that only another release knows. An export may add
  // a bump to state its revision.
  const kinds = storedKinds.where(
    (kind) => kind.export !== "drop" && labelOf(kind) !== labelOf(recordRowKind) && kind !== bumpsKind,
  );
  return Object.fromEntries(
    [...exportedTables, ...kinds.map(labelOf)].map((part) => [
      part,
      String(sums.get(part) ?? hashes[part] ?? 0),
    ]),
  );
}
