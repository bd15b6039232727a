/** The Worker that makes one snapshot in etcd's format, from a database that may be in use. */
import type { Database } from "bun:sqlite";
import { DataKeys } from "../../base/crypto/data-keys";
import type { ReportProgress } from "../../base/ports";
import { readLastSequence } from "../../state/database/row-reader";
import { keysOf, withKeys } from "../../state/database/sealer";
import { PartCopy } from "../etcd-files/part-copy";
import { SnapshotWriter } from "../etcd-files/snapshot-writer";
import type { SnapshotUse } from "../ports";
import { answerJobs } from "./job-thread";
import { Moved } from "../../base/worker-thread";
import { connect } from "../connection";
import { Pace, rateOf } from "./pace";

/** The jobs of this Worker. The first is "open", the last "close". */
export type SnapshotJob =
  | { readonly kind: "open"; readonly path: string; readonly keys: SharedArrayBuffer | undefined }
  | { readonly kind: "read"; readonly offset: number; readonly length: number }
  | { readonly kind: "read-into"; readonly offset: number; readonly target: SharedArrayBuffer }
  | { readonly kind: "digest" | "file-sha256" }
  | { readonly kind: "write"; readonly to: string }
  | { readonly kind: "copy"; readonly use: SnapshotUse; readonly isUrgent: boolean }
  | { readonly kind: "drop-copy" | "close" };

/**
 * A client waits for a streamed snapshot, so that pauses only above this rate of writes. Backups and snapshot files
 * pause at any rate.
 */
const busyRowsPerSecond = 1_000;

let database: Database | undefined;
let writer: SnapshotWriter | undefined;
let copy: PartCopy | undefined;
let pace: Pace;
const rowsPerSecond = rateOf(() => readLastSequence(database!));

function perform(job: SnapshotJob, tell: ReportProgress): unknown {
  switch (job.kind) {
    case "open":
      database = withKeys(connect(job.path, "write"), new DataKeys(job.keys));
      database.run("PRAGMA busy_timeout = 5000; PRAGMA query_only = ON");
      writer = new SnapshotWriter(database, () => pace.step());
      return writer.facts;
    case "read": {
      const bytes = writer!.read(job.offset, job.length);
      return new Moved(bytes, [bytes.buffer]);
    }
    case "read-into":
      return writer!.readInto(job.offset, new Uint8Array(job.target));
    case "digest":
      return writer!.digest(tell);
    case "file-sha256":
      return writer!.fileSha256();
    case "write":
      return writer!.writeFile(job.to, tell, keysOf(database!));
    case "copy":
      return writer!.copyNext((copy ??= new PartCopy(database!.filename)), job.use === "sequential");
    case "drop-copy":
    case "close":
      copy?.close();
      copy = undefined;
      return job.kind === "close" ? database?.close(true) : undefined;
  }
}

answerJobs((job: SnapshotJob, tell, unwanted) => {
  const isUrgent = job.kind === "copy" && job.isUrgent;
  const busyAbove = job.kind === "read-into" ? busyRowsPerSecond : 0;
  pace = new Pace(unwanted, () => !isUrgent && rowsPerSecond() > busyAbove);
  return perform(job, tell);
});
