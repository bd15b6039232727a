/** Reads and writes that check the content. Neither S3 over http nor a disk notices a flipped bit. */
import { createHash, randomBytes } from "node:crypto";
import { setImmediate as yieldTurn } from "node:timers/promises";
import { askAgain } from "./ask-again";
import { BackupError } from "./backup-error";
import type { Store } from "./store";

/** Hashing this much takes about a millisecond. */
const sliceBytes = 512 * 1024;
const differs = "is corrupt: its content differs from what was written";

interface Expected {
  readonly bytes: number;
  readonly sha256: string;
}

/** Streams a file. After the last chunk, throws if it differs from `expected`. The caller must use `askAgain`. */
export async function* readChecked(
  store: Store,
  path: string,
  expected: Expected,
): AsyncIterable<Uint8Array> {
  const hash = createHash("sha256");
  let bytes = 0;
  for await (const chunk of store.read(path)) {
    bytes += chunk.length;
    if (bytes > expected.bytes) break;
    for (let at = 0; at < chunk.length; at += sliceBytes) {
      if (at > 0) await yieldTurn();
      hash.update(chunk.subarray(at, at + sliceBytes));
    }
    yield chunk;
  }
  requireSize(store, path, bytes, expected.bytes);
  if (hash.digest("hex") !== expected.sha256) throw damaged(store, path, differs);
}

/** Reads a file only to check it. `progress` gets the bytes read so far, and may throw to stop. */
export function checkFile(
  store: Store,
  path: string,
  expected: Expected,
  progress?: (bytes: number) => void,
): Promise<void> {
  const read = async (): Promise<void> => {
    let bytes = 0;
    for await (const chunk of readChecked(store, path, expected)) progress?.((bytes += chunk.length));
  };
  return askAgain(store, path, read, expected);
}

/** Throws if a file has another size, without reading it. */
export function checkSize(store: Store, path: string, expectedBytes: number): Promise<void> {
  return askAgain(store, path, async () =>
    requireSize(store, path, (await store.size?.(path)) ?? expectedBytes, expectedBytes),
  );
}

function requireSize(store: Store, path: string, bytes: number, expectedBytes: number): void {
  if (bytes > expectedBytes) throw damaged(store, path, differs);
  if (bytes < expectedBytes)
    throw damaged(store, path, `is truncated: found ${bytes} of ${expectedBytes} bytes`);
}

export async function readWhole(store: Store, path: string, bytesMax: number): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of store.read(path)) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw damaged(store, path, "is corrupt: it is larger than expected");
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/**
 * Writes a small file and verifies it by reading it back. If the content differs, the file is removed.
 *
 * If reading fails, the file is kept. It may be a segment of the log archive, and a newer leader may already have
 * archived the following segments. Removing the file would then leave a gap.
 */
export async function writeChecked(store: Store, path: string, content: Uint8Array): Promise<void> {
  await store.write(path, [content]);
  try {
    await askAgain(store, path, async () => {
      if (!(await readWhole(store, path, content.length)).equals(content))
        throw damaged(store, path, differs);
    });
  } catch (error) {
    if (error instanceof BackupError && error.kind === "damaged") await store.remove(path).catch(() => {});
    throw error;
  }
}

/** Tests that files can be listed, written and read. Backups also work without the permission to delete. */
export async function probe(store: Store): Promise<void> {
  const path = `probe-${randomBytes(8).toString("hex")}`;
  await store.list("");
  try {
    await writeChecked(store, path, Buffer.from(path));
  } finally {
    await Promise.allSettled([store.remove(path)]);
  }
}

function damaged(store: Store, path: string, problem: string): BackupError {
  return new BackupError("damaged", `${store.destination}/${path} ${problem}`);
}
