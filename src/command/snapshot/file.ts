/** What the commands use to read snapshot files. */
export { BadSnapshot, checkSnapshot, type Progress, type SnapshotFacts } from "../../storage/snapshot-file";
