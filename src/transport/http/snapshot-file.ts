/** Serves a snapshot file for REST and the console. Supports range requests, so that a download can be resumed. */
import { AgeError } from "../../base/crypto/age/age-error";
import { parseRecipients } from "../../base/crypto/age/keys";
import { encrypt } from "../../base/crypto/age/stream";
import type { SnapshotInfo } from "../../service/snapshots/snapshot-info";
import { countOf } from "../../base/text/format";
import type { MemberId } from "../../base/ids";
import type { Call } from "../../api/call";
import type { Answer, StreamedBody } from "../../api/http/answer";
import { listedTags } from "../../api/http/etag";
import { Problem } from "../../api/http/problem";
import type { ApiServices } from "../../service/services";

/**
 * The part of the file that a Range header asks for (RFC 9110, section 14). Undefined means the whole file.
 * Throws a Problem when the file has no such part.
 */
function rangeOf(header: string | undefined, bytes: number): { start: number; end: number } | undefined {
  const found = /^bytes=(\d{0,15})-(\d{0,15})$/.exec(header?.trim() ?? "");
  // For other units or several ranges, the whole file is a valid answer.
  if (found === null) return undefined;
  const [, from = "", to = ""] = found;
  if (from === "" && to === "") return undefined;
  const start = from === "" ? Math.max(0, bytes - Number(to)) : Number(from);
  const end = from === "" || to === "" ? bytes - 1 : Math.min(Number(to), bytes - 1);
  if (from !== "" && to !== "" && Number(to) < Number(from)) return undefined;
  if (start >= bytes || (from === "" && Number(to) === 0)) {
    throw new Problem("range-not-satisfiable", `The file size is ${countOf(bytes)} bytes.`, {
      headers: { "content-range": `bytes */${bytes}` },
    });
  }
  return { start, end };
}

/**
 * Builds the response that sends a snapshot file. The file may be on another member. Conditional headers are evaluated
 * in the order of RFC 9110, section 13.2.2. `header` returns a request header by name. Throws a {@link Problem}.
 */
export function snapshotFile(
  { snapshots }: Pick<ApiServices, "snapshots">,
  info: SnapshotInfo,
  header: (name: string) => string | undefined,
): Answer {
  const tag = `"${info.sha256}"`;
  const listed = (name: string): boolean | undefined => {
    const tags = listedTags(header(name.toLowerCase()), name);
    return tags === undefined ? undefined : tags === "*" || tags.includes(info.sha256);
  };
  if (listed("If-Match") === false) {
    throw new Problem("precondition-failed", "The snapshot's ETag does not match If-Match.", {
      fix: "Restart the download from the beginning.",
      headers: { etag: tag },
    });
  }
  if (listed("If-None-Match") === true) return { status: 304, headers: { etag: tag } };
  const ifRange = header("if-range");
  const range = ifRange === undefined || ifRange === tag ? rangeOf(header("range"), info.bytes) : undefined;
  const { start, end } = range ?? { start: 0, end: info.bytes - 1 };
  return {
    status: range === undefined ? 200 : 206,
    headers: {
      "content-type": "application/octet-stream",
      "content-length": String(end - start + 1),
      "content-disposition": `attachment; filename="${info.name}.db"`,
      "accept-ranges": "bytes",
      "x-content-type-options": "nosniff",
      etag: tag,
      ...(range === undefined ? {} : { "content-range": `bytes ${start}-${end}/${info.bytes}` }),
    },
    body: bodyOf(piecesOf(snapshots, info, start, end), (bytes) =>
      snapshots.noteSent(info, start, start + bytes),
    ),
  };
}

/**
 * Sends a snapshot as an age file. `recipients` is separated by commas. Each response has a new key, so a download cannot
 * be resumed. Throws a {@link Problem}.
 */
export function encryptedSnapshotFile(
  { snapshots }: Pick<ApiServices, "snapshots">,
  info: SnapshotInfo,
  recipients: string,
): Answer {
  try {
    return {
      status: 200,
      headers: {
        "content-type": "application/octet-stream",
        "content-disposition": `attachment; filename="${info.name}.db.age"`,
        "accept-ranges": "none",
        "x-content-type-options": "nosniff",
      },
      body: bodyOf(
        encrypt(piecesOf(snapshots, info, 0, info.bytes - 1), parseRecipients(recipients.split(","))),
        async (_bytes, isComplete) => isComplete && snapshots.noteSent(info, 0, info.bytes),
      ),
    };
  } catch (error) {
    throw error instanceof AgeError
      ? new Problem("bad-parameter", `Invalid recipient: ${error.message}.`)
      : error;
  }
}

/** Takes a temporary snapshot of `member` and sends it. It is released when the response ends, so it cannot be resumed. */
export async function newSnapshotFile(
  services: Pick<ApiServices, "snapshots">,
  member: MemberId,
  call: Call,
  recipients: string | undefined,
): Promise<Answer> {
  const { snapshots } = services;
  const info = await snapshots.take(member, Object.assign(call, { progress() {} }), false);
  // Only once, because the name is then free for another snapshot. After a failure, the snapshot expires.
  let released: Promise<unknown> | undefined;
  const release = () => void (released ??= snapshots.remove(info.name).catch(() => {}));
  call.onCancel(release);
  try {
    const { status, headers, body } =
      recipients === undefined
        ? snapshotFile(services, info, () => undefined)
        : encryptedSnapshotFile(services, info, recipients);
    return {
      status,
      headers: { ...headers, "accept-ranges": "none", "cache-control": "no-store" },
      body: (writer) => (body as StreamedBody)(writer).finally(release),
    };
  } catch (error) {
    release();
    throw error;
  }
}

async function* piecesOf(
  snapshots: ApiServices["snapshots"],
  { name }: SnapshotInfo,
  start: number,
  end: number,
): AsyncIterable<Uint8Array> {
  for (let offset = start; offset <= end;) {
    const piece = await snapshots.read(name, offset, end - offset + 1);
    if (piece.length === 0) throw new Error(`snapshot ${name} was truncated while being read`);
    offset += piece.length;
    yield piece;
  }
}

/** `sent` learns how much was handed to the connection before it ended. */
function bodyOf(
  pieces: AsyncIterable<Uint8Array>,
  sent: (bytes: number, isComplete: boolean) => Promise<unknown>,
): StreamedBody {
  return async (writer) => {
    let bytes = 0;
    for await (const piece of pieces) {
      if (!writer.write(piece)) await writer.drained();
      if (writer.over) return void (await sent(bytes, false));
      bytes += piece.length;
    }
    await sent(bytes, true);
  };
}
