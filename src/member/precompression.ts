/** Finds the values in new log entries, so that their rows can be compressed before the entries are committed. */
import { payloadBytes } from "../base/compression/entry-compressor";
import type { Entry } from "../consensus/types";
import { decodeUsual } from "../proto/codec/decode";
import { CommandSchema } from "../proto/gen/keelson/command_pb";
import type { Precompressor } from "../state/mvcc/precompressor";
import type { StateMachine } from "../state/state-machine";

/** For a smaller batch, waking another thread costs more than it saves. */
const batchBytesMin = 32 * 1024;
const valueBytesMin = 1_024;

export function precompress(
  entries: readonly Entry[],
  state: StateMachine,
  precompressor: Precompressor,
): void {
  if (payloadBytes(entries) < batchBytesMin) return;
  const { codec } = state.store.rows;
  if (!codec.compresses) return;
  codec.precompressor = precompressor;
  for (const { index, kind, data } of entries) {
    if (kind !== "command" || data.length < valueBytesMin) continue;
    const operation = decodeUsual(CommandSchema, data)?.operation;
    // A transaction with large values usually has them in its success branch.
    const requests =
      operation?.case === "txn" ? operation.value.success.map(({ request }) => request) : [operation];
    for (const request of requests) {
      if (request?.case !== "put" && request?.case !== "requestPut") continue;
      const { key, value } = request.value;
      if (value.length >= valueBytesMin) precompressor.offer(index, value, codec.dictionaryFor(key));
    }
  }
}
