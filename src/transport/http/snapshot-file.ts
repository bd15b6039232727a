/** Serves a snapshot file for REST and the console. Supports range requests, so that a download can be resumed. */
import type { SnapshotInfo } from "../../service/snapshots/snapshot-info";
import type { Answer } from "./answer";
import { listedTags } from "./etag";
import { Problem } from "./problem";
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
    throw new Problem("range-not-satisfiable", `The file has ${bytes} bytes.`, {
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
    throw new Problem("precondition-failed", "The snapshot has none of the listed entity tags.", {
      fix: "Begin the download anew.",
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
    body: async (writer) => {
      for (let offset = start; offset <= end;) {
        const piece = await snapshots.read(info.name, offset, end - offset + 1);
        if (piece.length === 0) throw new Error(`the snapshot ${info.name} is shorter than it was`);
        offset += piece.length;
        if (!writer.write(piece)) await writer.drained();
        if (writer.over) return;
      }
    },
  };
}
