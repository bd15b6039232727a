/** Tells a compaction apart from a restore of the whole store, which also moves the compacted revision. */
import type { RecordReader } from "../../state/database/named-records";
import { storedRestores } from "../../state/restore/restores";

interface State {
  readonly namedRecords: Pick<RecordReader, "list">;
  readonly compactedRevision: number;
}

export function isCompactedByRestore({ namedRecords, compactedRevision }: State): boolean {
  return storedRestores(namedRecords).some(({ restore }) => restore.done?.revision === compactedRevision);
}
