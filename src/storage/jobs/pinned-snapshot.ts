/** A snapshot in etcd's format that needs no temporary file: a Worker generates its bytes on demand. */
import type { ReportProgress } from "../../ports";
import type { WrittenFacts } from "../etcd-files/snapshot-writer";
import { JobThread } from "./job-thread";
import type { SnapshotJob } from "./snapshot-worker";

const pieceBytes = 1024 ** 2;
/** Number of read-ahead buffers. While the reader consumes one, the Worker fills the others. */
const pieceCount = 4;

export interface PinnedSnapshot extends WrittenFacts {
  /** Reads `length` bytes at `offset`. Returns fewer only at the end of the file. */
  read(offset: number, length: number): Promise<Uint8Array>;
  /** Streams the file up to offset `end`. Buffers are reused: each piece is valid only until the next is requested. */
  pieces(end: number): AsyncIterable<Uint8Array>;
  /** The SHA-256 checksum that is stored in the file's last 32 bytes. */
  digest(progress?: ReportProgress): Promise<Uint8Array>;
  /** The SHA-256 of the whole file, in hexadecimal. */
  fileSha256(): Promise<string>;
  /** Writes and syncs a new file, and returns its {@link digest}. Leaves no file after a failure. */
  writeFile(path: string, progress?: ReportProgress): Promise<Uint8Array>;
  /** Releases the snapshot. Calls that are still pending reject. */
  close(reason?: string): void;
}

/**
 * Begins a snapshot of the committed data in the database at `path`. Compaction must not remove rows from the table
 * `revisions` until the callback `closed` has run. The returned `close` may be called before `ready` resolves.
 */
export function beginSnapshot(
  path: string,
  closed: () => void,
  onDamage?: (error: Error) => void,
): Pick<PinnedSnapshot, "close"> & { readonly ready: Promise<PinnedSnapshot> } {
  const worker = new JobThread<SnapshotJob>(
    new Worker(new URL("./snapshot-worker.ts", import.meta.url)),
    onDamage,
  );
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
    pieces: (end) => piecesOf(worker, Math.min(end, facts.bytes)),
    digest: (progress) => worker.run({ kind: "digest" }, progress),
    fileSha256: () => worker.run({ kind: "file-sha256" }),
    writeFile: (to, progress) => worker.run({ kind: "write", to }, progress),
    close,
  }));
  ready.catch(() => close());
  return { ready, close };
}

async function* piecesOf(worker: JobThread<SnapshotJob>, end: number): AsyncGenerator<Uint8Array> {
  const coming: Promise<Uint8Array<SharedArrayBuffer>>[] = [];
  let offset = 0;
  const fill = (target: SharedArrayBuffer): void => {
    if (offset === end) return;
    const piece = new Uint8Array(target, 0, Math.min(pieceBytes, end - offset));
    const filled = worker.run({ kind: "read-into", offset, target }).then(() => piece);
    // Avoids an unhandled rejection if the consumer stops before it awaits this piece.
    filled.catch(() => {});
    coming.push(filled);
    offset += piece.length;
  };
  for (let at = 0; at < pieceCount; at++) fill(new SharedArrayBuffer(pieceBytes));
  while (coming.length > 0) {
    const piece = await coming.shift()!;
    yield piece;
    fill(piece.buffer);
  }
}
