/**
 * Compresses and decompresses messages with gzip, the only encoding that every gRPC library has. Large messages are
 * processed in the thread pool, one at a time, so that threads stay free for the Raft log's fsyncs.
 */
import { constants, createGzip, gunzip, gunzipSync, gzipSync } from "node:zlib";
import { pipeline } from "node:stream/promises";
import { promisify } from "node:util";
import { concatBytes } from "../../base/bytes";
import { GrpcCode, messageOf, refuse, StoreError } from "../../base/errors";
import { Gate } from "../../api/gate";
import type { Call } from "../../api/call";

/**
 * Small messages are processed synchronously, which takes well under 1 ms. The first limit is for a message's
 * compressed size, the second for its uncompressed size.
 */
const compressedAtOnceMax = 4 * 1024;
const atOnceMax = 64 * 1024;

const options = { level: constants.Z_BEST_SPEED };
const gunzipElsewhere = promisify<Uint8Array, { maxOutputLength: number }, Buffer>(gunzip);

/** The gate must not ask for the caller of a request whose token this member may not know yet. */
function withoutCaller(call: Call): Pick<Call, "canceled" | "onCancel"> {
  return { canceled: call.canceled, onCancel: (listener) => call.onCancel(listener) };
}

export class Gzip {
  readonly #large = new Gate(1);

  /** Decompresses a message. Throws a StoreError if it is not valid gzip, or if the result exceeds `bytesMax`. */
  async decompress(message: Uint8Array, bytesMax: number, call: Call): Promise<Uint8Array> {
    if (message.length <= compressedAtOnceMax) {
      try {
        return gunzipSync(message, { maxOutputLength: Math.min(bytesMax, atOnceMax) });
      } catch (error) {
        if (!isTooLarge(error) || bytesMax <= atOnceMax) throw refusalOf(error, bytesMax);
      }
    }
    return this.#large.pass(async () => {
      try {
        return await gunzipElsewhere(message, { maxOutputLength: bytesMax });
      } catch (error) {
        throw refusalOf(error, bytesMax);
      }
    }, withoutCaller(call));
  }

  /** Throws `rangeTooLarge` if a large message and its compressed copy together exceed `memoryBytesMax`. */
  async compress(
    chunks: readonly Uint8Array[],
    bytes: number,
    call: Call,
    memoryBytesMax = Infinity,
  ): Promise<readonly Uint8Array[]> {
    if (bytes <= atOnceMax) return [gzipSync(concatBytes(chunks), options)];
    return this.#large.pass(async () => {
      const compressed: Uint8Array[] = [];
      let memoryBytes = bytes;
      try {
        await pipeline(chunks, createGzip(options), async (pieces: AsyncIterable<Buffer>) => {
          for await (const piece of pieces) {
            memoryBytes += piece.length;
            if (memoryBytes > memoryBytesMax) throw refuse("rangeTooLarge");
            compressed.push(piece);
          }
        });
      } catch (error) {
        // Leaving the loop aborts the pipeline, which may then report that instead.
        throw memoryBytes > memoryBytesMax ? refuse("rangeTooLarge") : error;
      }
      return compressed;
    }, withoutCaller(call));
  }
}

function isTooLarge(error: unknown): boolean {
  return error instanceof Error && "code" in error && error.code === "ERR_BUFFER_TOO_LARGE";
}

function refusalOf(error: unknown, bytesMax: number): StoreError {
  if (isTooLarge(error)) {
    const text = `grpc: received message after decompression larger than max ${bytesMax}`;
    return new StoreError(GrpcCode.resourceExhausted, text);
  }
  return new StoreError(GrpcCode.internal, `grpc: failed to decompress the message: ${messageOf(error)}`);
}
