/**
 * Downloads a snapshot's data into a file. Only a few pieces are requested ahead, so the network and the disk set the
 * pace.
 */
import { snapshotPieceBytes } from "../../base/limits";
import { decompress } from "../../base/compression/zstd";
import type { Clock, DiskFile } from "../../base/ports";
import { compressedName, dataName, type SnapshotManifest } from "./manifest";

/**
 * The download is synced each time this many of the smallest pieces have arrived, because one large sync would delay the
 * syncs of the Raft log. With a 1 GB snapshot and 500 puts per second on one disk, syncs of 1 MiB raised the p99 latency
 * of puts by a factor of 1.4 to 1.6. The factor was 1.8 with 512 KiB, and 2.1 to 2.9 with 4 MiB.
 */
const piecesPerSync = 8;
export const syncBytes = piecesPerSync * snapshotPieceBytes;
/** The most concurrent requests of a download. The peer transport allows four. */
export const requestsAtOnceMax = 3;
/** Pieces grow while responses are faster than this, and shrink when they take four times as long. */
const fastResponseMs = 250;

interface DownloadParts {
  readonly clock: Clock;
  readonly manifest: SnapshotManifest;
  readonly pieceBytesMin: number;
  readonly fetchPiece: (name: string, offset: number, bytes: number) => Promise<Uint8Array>;
  readonly written: (doneBytes: number, pieceBytes: number) => void;
  /** May throw to abort. */
  readonly synced: (tookMs: number) => void;
}

/**
 * The most bytes that a download leaves unsynced: almost `piecesPerSync` of the smallest pieces, followed by one piece
 * of the largest size, which equals that many small ones.
 */
export function unsyncedBytesMax(pieceBytesMin: number): number {
  return 2 * piecesPerSync * pieceBytesMin;
}

/** Appends the rest of the snapshot to `file`, and syncs it. */
export async function download(parts: DownloadParts, file: DiskFile): Promise<void> {
  const { clock, manifest, pieceBytesMin, written, synced } = parts;
  const bytesPerSync = piecesPerSync * pieceBytesMin;
  const pieceBytesMax = Math.min(bytesPerSync, manifest.pieceBytesMax);
  const requests: Promise<Response>[] = [];
  let offset = file.size();
  let [requestedTo, syncedTo] = [offset, offset];
  // The piece size doubles with each level of `speed`. At level 0, the smallest pieces are requested one at a time, so
  // that even a very slow link does not time out.
  let speed = 0;
  while (offset < manifest.bytes) {
    while (requestedTo < manifest.bytes && requests.length < (speed === 0 ? 1 : requestsAtOnceMax)) {
      const bytes = Math.min(pieceBytesMin * 2 ** speed, pieceBytesMax, manifest.bytes - requestedTo);
      requests.push(request(parts, requestedTo, bytes));
      requestedTo += bytes;
    }
    const response = await requests.shift()!;
    if ("error" in response) throw response.error;
    file.write(offset, response.piece);
    offset += response.piece.length;
    written(offset, response.piece.length);
    if (response.tookMs > 4 * fastResponseMs) speed = Math.max(0, speed - 1);
    if (offset - syncedTo < bytesPerSync && offset < manifest.bytes) continue;
    const syncAtMs = clock.monotonicMs();
    await file.sync();
    synced(clock.monotonicMs() - syncAtMs);
    syncedTo = offset;
    if (response.tookMs < fastResponseMs && 2 ** speed < piecesPerSync) speed++;
  }
}

/**
 * A failure is returned instead of thrown. After one request fails, nobody awaits the later ones, so their rejections
 * would be unhandled.
 */
type Response = { readonly piece: Uint8Array; readonly tookMs: number } | { readonly error: unknown };

async function request(parts: DownloadParts, offset: number, bytes: number): Promise<Response> {
  const startedAtMs = parts.clock.monotonicMs();
  try {
    const piece = await fetchWhole(parts, offset, bytes);
    return { piece, tookMs: parts.clock.monotonicMs() - startedAtMs };
  } catch (error) {
    return { error };
  }
}

/**
 * Fetches exactly `bytes` bytes. If a response is short, the remainder is fetched here, because the following pieces
 * have already been requested.
 */
async function fetchWhole(
  { manifest, fetchPiece }: DownloadParts,
  offset: number,
  bytes: number,
): Promise<Uint8Array> {
  const first = await fetchPiece(compressedName(manifest.digest), offset, bytes);
  const piece = first.length === bytes ? first : decompress(first, bytes);
  // A short response that does not decompress may be partial uncompressed data. Discard it and fetch again below.
  if (piece !== undefined) return piece;
  const responses: Uint8Array[] = [];
  for (let doneBytes = 0; doneBytes < bytes;) {
    const received = await fetchPiece(dataName(manifest.digest), offset + doneBytes, bytes - doneBytes);
    if (received.length === 0) throw new Error("the snapshot is no longer available from the sender");
    if (received.length === bytes) return received;
    responses.push(received);
    doneBytes += received.length;
  }
  return Buffer.concat(responses, bytes);
}
