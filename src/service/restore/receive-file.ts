/** Saves a snapshot file that is uploaded, or downloaded from another member. */
import { open } from "node:fs/promises";
import { dirname } from "node:path";
import type { MemberWith } from "../../member/member";
import { encodePieces } from "../../storage/encryption/sealed-file";
import { refuseWithoutSpace } from "../../storage/jobs/free-space";
import { DatabaseFullError } from "../../storage/jobs/job-thread";

export type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** The file is synced, and the free disk space is checked, each time this many bytes have been written. */
const receivedStepBytes = 4 * 1024 ** 2;

/**
 * Writes `pieces` to a new file. Throws if that would leave too little disk space for the next SQLite checkpoint,
 * because the member would then refuse client writes.
 */
export async function receiveFile(
  { space, storage }: MemberWith<"space" | "storage">,
  pieces: Pieces,
  path: string,
): Promise<void> {
  await using file = await open(path, "wx", 0o600);
  let isDropped = false;
  // The sender may be stalled, so the space is freed without waiting for the next piece. If truncating fails,
  // the caller still deletes the file.
  const stop = space.onTight(() => {
    isDropped = true;
    file.truncate().catch(() => {});
  });
  using _ = { [Symbol.dispose]: stop };
  const requireKept = (): void => {
    if (isDropped) throw new DatabaseFullError("the remaining space is needed for clients' writes");
  };
  let checkedBytes = 0;
  for await (const piece of encodePieces(pieces, storage.encryption.keys)) {
    requireKept();
    if (checkedBytes < piece.length) {
      await file.datasync();
      checkedBytes = Math.max(receivedStepBytes, piece.length);
      refuseWithoutSpace(dirname(path), checkedBytes + storage.housekeeping.checkpointBytes);
    }
    checkedBytes -= piece.length;
    await file.appendFile(piece);
  }
  requireKept();
}
