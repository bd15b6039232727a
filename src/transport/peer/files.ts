/** The format of the requests and responses with which a member downloads a file from a peer, piece by piece. */
import type { MemberId } from "../../base/ids";
import type { PeerHandler } from "../../member/ports";
import type { HeaderList } from "../http2/stream";
import { fileNameBytesMax, pieceBytesMax } from "./limits";
import { messageOf } from "../../base/errors";

export const checksumHeader = "keelson-crc32";
/** The `reason` in the error response when the requested piece cannot be read, for example if the file is missing. */
export const noPiece = "no-piece";

export interface PieceRequest {
  readonly name: string;
  readonly offset: number;
  readonly bytesMax: number;
}

export function pieceQuery({ name, offset, bytesMax }: PieceRequest): string {
  return new URLSearchParams({ name, offset: String(offset), bytes: String(bytesMax) }).toString();
}

/** Parses what {@link pieceQuery} writes. Undefined for anything else. */
export function readPieceRequest(query: string): PieceRequest | undefined {
  const parameters = new URLSearchParams(query);
  const name = parameters.get("name") ?? "";
  const offset = readCounter(parameters.get("offset"));
  const bytesMax = readCounter(parameters.get("bytes"));
  if (name === "" || Buffer.byteLength(name) > fileNameBytesMax) return undefined;
  if (offset === undefined || bytesMax === undefined || bytesMax === 0) return undefined;
  return { name, offset, bytesMax: Math.min(bytesMax, pieceBytesMax) };
}

function readCounter(text: string | null): number | undefined {
  if (text === null || !/^\d{1,16}$/.test(text)) return undefined;
  const value = Number(text);
  return Number.isSafeInteger(value) ? value : undefined;
}

/** Builds the response to a peer's request for a piece of a local file. Never rejects: a failure becomes a 404. */
export async function pieceAnswer(
  handler: PeerHandler,
  from: MemberId,
  { name, offset, bytesMax }: PieceRequest,
): Promise<{ readonly headers: HeaderList; readonly body: Uint8Array }> {
  try {
    const piece = await handler.readPiece(from, name, offset, bytesMax);
    if (piece.length > bytesMax) throw new Error("the chunk is longer than requested");
    return {
      headers: [
        [":status", "200"],
        ["content-type", "application/octet-stream"],
        ["content-length", String(piece.length)],
        [checksumHeader, String(Bun.hash.crc32(piece))],
      ],
      body: piece,
    };
  } catch (error) {
    const message = messageOf(error);
    return {
      headers: [
        [":status", "404"],
        ["content-type", "application/json"],
      ],
      body: Buffer.from(JSON.stringify({ reason: noPiece, message, retry: false })),
    };
  }
}
