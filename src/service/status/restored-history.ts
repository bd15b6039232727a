/** Tells a compaction apart from a restore of the whole store, which also moves the compacted revision. */
import type { Revision } from "../../base/ids";
import type { RecordReader } from "../../state/database/named-records";
import type { Lineage } from "../../state/lineage";
import { raiseMin } from "../../state/restore/raised-revision";
import { storedRestores } from "../../state/restore/restores";

interface State {
  readonly namedRecords: Pick<RecordReader, "list">;
  readonly lineage: Lineage | undefined;
  readonly keys: { readonly bumps: readonly Revision[] };
  readonly compactedRevision: number;
}

export function isCompactedByRestore({ namedRecords, lineage, keys, compactedRevision }: State): boolean {
  const online = storedRestores(namedRecords).map(({ restore }) => restore.done?.revision);
  // A forced recovery has compacted the history only if it has also raised the revision.
  const lowest = lineage?.isOnlyForced ? raiseMin : 0;
  const offline = (lineage?.starts ?? []).map(({ revision }) => revision).filter((one) => one >= lowest);
  const byEtcdutl = keys.bumps;
  return [...online, ...offline, lineage?.restored?.newRevision, ...byEtcdutl].includes(compactedRevision);
}
