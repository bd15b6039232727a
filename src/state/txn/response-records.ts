/** Collects the key-values of a write's response, in bounded memory. */
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import { decodeUsual } from "../../proto/codec/decode";
import { type KeyValue, KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import {
  DeleteRangeResponseSchema,
  PutResponseSchema,
  RangeResponseSchema,
  type ResponseOp,
  type TxnResponse,
  TxnResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { varintSize } from "../../proto/wire";
import { keyOverheadBytes } from "./txn-cost";

/**
 * A command is applied even if its response exceeds this member's memory or, at an older feature level, any size. Once it
 * exceeds `bytesMax`, further records are only counted, and the response must be dropped.
 */
export class ResponseRecords {
  readonly #bytesMax: number;
  readonly #countedBytesMax: number;
  #bytes = 0;
  #encodedBytes = 0;
  /** For each part of the response, the encoded size of its records. Only tracked if `#countedBytesMax` is set. */
  #encodedBytesOf: Map<object, number> | undefined;

  /**
   * With `bytesMax` 0, no records are read at all. The encoded size of a dropped response is counted until it reaches
   * `countedBytesMax`.
   */
  constructor(bytesMax: number, countedBytesMax = 0) {
    this.#bytesMax = bytesMax;
    this.#countedBytesMax = countedBytesMax;
    if (countedBytesMax > 0) this.#encodedBytesOf = new Map();
  }

  /** False if nobody needs further records, so that they need not be read. */
  get wantsMore(): boolean {
    return (this.#bytesMax > 0 && !this.isOversized) || this.#encodedBytes < this.#countedBytesMax;
  }

  get isOversized(): boolean {
    return this.#bytes > this.#bytesMax;
  }

  /** Counts a record of the response part `owner`. Returns true if it fits. */
  admit(owner: object, record: Uint8Array): boolean {
    this.#bytes += record.length + keyOverheadBytes;
    const bytes = fieldBytes(record.length);
    this.#encodedBytes += bytes;
    this.#encodedBytesOf?.set(owner, (this.#encodedBytesOf.get(owner) ?? 0) + bytes);
    return !this.isOversized;
  }

  /** The encoded size of the records counted so far. */
  get encodedBytes(): number {
    return this.#encodedBytes;
  }

  /** The size that `response` would have if it were encoded with all counted records. */
  encodedBytesOf(response: TxnResponse): number {
    let bytes = toBinary(TxnResponseSchema, { ...response, responses: [] }).length;
    for (const op of response.responses) bytes += fieldBytes(this.#operationBytes(op));
    return bytes;
  }

  #operationBytes({ response: op }: ResponseOp): number {
    if (op.case === undefined) return 0;
    if (op.case === "responseTxn") return fieldBytes(this.encodedBytesOf(op.value));
    const withoutRecords =
      op.case === "responseRange"
        ? toBinary(RangeResponseSchema, { ...op.value, kvs: [] })
        : op.case === "responsePut"
          ? toBinary(PutResponseSchema, { ...op.value, prevKv: undefined })
          : toBinary(DeleteRangeResponseSchema, { ...op.value, prevKvs: [] });
    return fieldBytes(withoutRecords.length + (this.#encodedBytesOf?.get(op.value) ?? 0));
  }
}

/** The encoded size of a length-delimited protobuf field with a number below 16. */
export function fieldBytes(contentBytes: number): number {
  return 1 + varintSize(contentBytes) + contentBytes;
}

export function keyValueOf(record: Uint8Array): KeyValue {
  return decodeUsual(KeyValueSchema, record) ?? fromBinary(KeyValueSchema, record);
}
