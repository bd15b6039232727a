/** Tells a compaction apart from a restore of the whole store, which also moves the compacted revision. */
import type { Revision } from "../../base/ids";
import type { RecordReader } from "../../state/database/named-records";
import type { Lineage } from "../../state/lineage";
import { storedRestores } from "../../state/restore/restores";

interface State {
  readonly namedRecords: Pick<RecordReader, "list">;
  readonly lineage: Lineage | undefined;
  readonly keys: { readonly bumps: readonly Revision[] };
  readonly compactedRevision: number;
}

export function isCompactedByRestore({ namedRecords, lineage, keys, compactedRevision }: State): boolean {
  const online = storedRestores(namedRecords).map(({ restore }) => restore.done?.revision);
  const offline = lineage?.isOnlyForced ? [] : (lineage?.starts ?? []).map(({ revision }) => revision);
  const byEtcdutl = keys.bumps;
  return [...online, ...offline, lineage?.restored?.newRevision, ...byEtcdutl].includes(compactedRevision);
}
