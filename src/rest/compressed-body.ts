/**
 * Decompresses request bodies (RFC 9110, section 8.4) off the event loop. The usual limit on body size applies to the
 * decompressed bytes.
 */
import { promisify } from "node:util";
import { brotliDecompress, gunzip, inflate } from "node:zlib";
import { Gate } from "../api/gate";
import { countOf } from "../base/text/format";
import { Problem } from "../api/http/problem";

type Decompress = (bytes: Uint8Array, options: { readonly maxOutputLength: number }) => Promise<Uint8Array>;

/** zstd is not supported, because Bun 1.4.5 does not detect truncated zstd data. */
const codings: ReadonlyMap<string, Decompress> = new Map([
  ["gzip", promisify(gunzip) as Decompress],
  ["x-gzip", promisify(gunzip) as Decompress],
  ["deflate", promisify(inflate) as Decompress],
  ["br", promisify(brotliDecompress) as Decompress],
]);

/** One body at a time, because the thread pool also syncs the Raft log, and a sync waits behind all queued work. */
const gate = new Gate(1);

/** Returns the decompressed body. Throws a Problem if it is damaged or too large. */
export async function decompressed(
  bytes: Uint8Array,
  contentEncoding: string,
  bytesMax: number,
): Promise<Uint8Array> {
  const coding = contentEncoding.trim().toLowerCase();
  if (coding === "" || coding === "identity") return bytes;
  const decompress = codings.get(coding);
  if (decompress === undefined) {
    throw new Problem(
      "unsupported-encoding",
      `Content-Encoding ${JSON.stringify(coding)} is not supported.`,
      {
        headers: { "accept-encoding": "gzip, deflate, br" },
      },
    );
  }
  try {
    return await gate.pass(() => decompress(bytes, { maxOutputLength: bytesMax }));
  } catch (error) {
    if ((error as { code?: unknown }).code === "ERR_BUFFER_TOO_LARGE")
      throw new Problem("too-large", `The decompressed request body exceeds ${countOf(bytesMax)} bytes.`);
    throw new Problem("bad-body", `The request body is not valid ${coding} data, or is truncated.`, {
      fix: "Compress the body again, or send it uncompressed without Content-Encoding.",
    });
  }
}
