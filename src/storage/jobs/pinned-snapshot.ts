/** A snapshot in etcd's format that needs no temporary file: a Worker generates its bytes on demand. */
import type { ReportProgress } from "../../ports";
import type { WrittenFacts } from "../etcd-files/snapshot-writer";
import { JobThread } from "./job-thread";
import type { SnapshotJob } from "./snapshot-worker";

export interface PinnedSnapshot extends WrittenFacts {
  /** Reads up to `length` bytes from any offset. There are fewer only at the end. */
  read(offset: number, length: number): Promise<Uint8Array>;
  /** The SHA-256 with which the file ends. */
  digest(progress?: ReportProgress): Promise<Uint8Array>;
  /** The SHA-256 of the whole file, in hexadecimal. */
  fileSha256(): Promise<string>;
  /** Writes and syncs a new file, and returns its {@link digest}. Leaves no file after a failure. */
  writeFile(path: string, progress?: ReportProgress): Promise<Uint8Array>;
  /** Work that is still running rejects. */
  close(reason?: string): void;
}

/**
 * Begins a snapshot of what is committed to the database at `path`. No row of `revisions` may be removed
 * until `closed` is called. `close` also works before the snapshot is `ready`.
 */
export function beginSnapshot(
  path: string,
  closed: () => void,
): Pick<PinnedSnapshot, "close"> & { readonly ready: Promise<PinnedSnapshot> } {
  const worker = new JobThread<SnapshotJob>(new Worker(new URL("./snapshot-worker.ts", import.meta.url)));
  let isOpen = true;
  const close = (reason = "the snapshot was given up"): void => {
    if (!isOpen) return;
    isOpen = false;
    worker.run({ kind: "close" }).catch(() => {});
    worker.close(reason);
    closed();
  };
  const ready = worker.run<WrittenFacts>({ kind: "open", path }).then((facts): PinnedSnapshot => ({
    ...facts,
    read: (offset, length) => worker.run({ kind: "read", offset, length }),
    digest: (progress) => worker.run({ kind: "digest" }, progress),
    fileSha256: () => worker.run({ kind: "file-sha256" }),
    writeFile: (to, progress) => worker.run({ kind: "write", to }, progress),
    close,
  }));
  ready.catch(() => close());
  return { ready, close };
}
