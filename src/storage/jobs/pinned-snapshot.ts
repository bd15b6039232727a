/** A snapshot in etcd's format whose bytes a Worker generates on demand. */
import type { DataKeys } from "../../base/crypto/data-keys";
import type { PinnedSnapshot, StartingSnapshot } from "../ports";
import type { WrittenFacts } from "../etcd-files/snapshot-writer";
import { JobThread } from "./job-thread";
import type { SnapshotJob } from "./snapshot-worker";

const pieceBytes = 1024 ** 2;
/** Number of read-ahead buffers. While the reader consumes one, the Worker fills the others. */
const pieceCount = 4;

/** Implements `beginSnapshot` of `member/ports.ts`. */
export function beginSnapshot(
  path: string,
  closed: () => void,
  onDamage?: (error: Error) => void,
  keys?: DataKeys,
): StartingSnapshot {
  const worker = new JobThread<SnapshotJob>(
    new Worker(new URL("./snapshot-worker.ts", import.meta.url)),
    onDamage,
  );
  let isOpen = true;
  const close = (reason: string | Error = "the snapshot was aborted"): void => {
    if (!isOpen) return;
    isOpen = false;
    worker.run({ kind: "close" }).catch(() => {});
    worker.close(reason);
    closed();
  };
  const ready = worker
    .run<WrittenFacts>({ kind: "open", path, keys: keys?.shared })
    .then((facts): PinnedSnapshot => ({
      ...facts,
      read: (offset, length) => worker.run({ kind: "read", offset, length }),
      pieces: (end) => piecesOf(worker, Math.min(end, facts.bytes)),
      digest: (progress) => worker.run({ kind: "digest" }, progress),
      fileSha256: () => worker.run({ kind: "file-sha256" }),
      writeFile: (to, progress) => worker.run({ kind: "write", to }, progress),
      close,
    }));
  ready.catch(() => close());
  const copyToDisk: StartingSnapshot["copyToDisk"] = async (use, isUrgent) => {
    try {
      for (let isDone = false; !isDone;)
        isDone = await worker.run({ kind: "copy", use, isUrgent: isUrgent() });
    } catch (error) {
      worker.run({ kind: "drop-copy" }).catch(() => {});
      throw error;
    }
  };
  return { ready, close, copyToDisk };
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
