/** The name and color of the cluster, stored as one named record. */
import { Type } from "@sinclair/typebox";
import { type ClusterLabel, labelColors } from "../base/domain/cluster-label";
import { jsonCodec } from "./database/codecs";
import { declareRecords } from "./database/kinds";
import type { RecordReader } from "./database/named-records";

export const labelRecordName = "cluster";

/**
 * The label identifies the cluster, not its data. Restoring a production backup in staging must not label the staging
 * cluster as production.
 */
export const labelKind = declareRecords({
  id: "label",
  codec: jsonCodec(Type.Object({ name: Type.String(), color: Type.String() })),
  restore: "from-cluster",
  // A restored backup can contain the record despite `export`, because the archived log is replayed on top of it.
  rebase: "drop",
  // Older releases would keep the record when they restore the file.
  export: "drop",
});

/** A color that only a newer release knows is shown as gray. */
export function labelIn(records: RecordReader): ClusterLabel | undefined {
  const value = records.get(labelKind, labelRecordName)?.value;
  return value && { name: value.name, color: labelColors.find((color) => color === value.color) ?? "gray" };
}
