/**
 * Estimates the cost of work from its rows and bytes, in microseconds of event loop time. Only the ratios between the
 * estimates need to be accurate.
 */
import { emptyBytes } from "../../base/bytes";
import type { PutRequest, RequestOp, TxnRequest, TxnResponse } from "../../proto/gen/etcd/rpc_pb";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { workOf } from "../../state/commands";
import type { ApplyResult } from "../../state/results";
import { firstKeysOf } from "../../state/txn/first-keys";

const sliceUs = 10;
const readRowUs = 1;
const sentBytesPerUs = 1_000;
const writeUs = 10;
const writtenBytesPerUs = 200;
const deletedRowUs = 3;
/** The fixed overhead that is counted for each operation or comparison, in addition to its keys and values. */
const operationBytes = 256;
const comparisonBytes = 32;

export function readCostUs(rows: number, bytes: number): number {
  return rows * readRowUs + bytes / sentBytesPerUs;
}

/**
 * The cost of one slice of a long read. It uses the measured time, because a slice may sort, filter or decompress. The
 * cost of sending its bytes is added, because that happens later.
 */
export function sliceCostUs(tookMs: number, bytes: number): number {
  return sliceUs + tookMs * 1_000 + readCostUs(0, bytes);
}

/** The size of a scheduled write. Deletes, comparisons and both branches count, because all of them enter the log. */
export function writeBytesOf(operation: Command["operation"]): number {
  const work = workOf(operation);
  switch (work?.case) {
    case "put":
      return putBytesOf(work.value);
    case "deleteRange":
      return operationBytes + work.value.key.length + work.value.rangeEnd.length;
    case "txn":
      return txnBytesOf(work.value);
    case "leaseGrant":
    case undefined:
      return operationBytes;
  }
}

function putBytesOf({ key, value }: PutRequest): number {
  return operationBytes + key.length + value.length;
}

function txnBytesOf({ compare, success, failure }: TxnRequest): number {
  let bytes = branchBytesOf(success) + branchBytesOf(failure);
  for (const { key, rangeEnd, targetUnion: given } of compare)
    bytes +=
      comparisonBytes + key.length + rangeEnd.length + (given.case === "value" ? given.value.length : 0);
  return Math.max(operationBytes, bytes);
}

function branchBytesOf(operations: readonly RequestOp[]): number {
  let bytes = 0;
  for (const { request } of operations) {
    if (request.case === "requestPut") bytes += putBytesOf(request.value);
    else if (request.case === "requestTxn") bytes += txnBytesOf(request.value);
    else if (request.case !== undefined)
      bytes += operationBytes + request.value.key.length + request.value.rangeEnd.length;
  }
  return bytes;
}

/** The part of a write's cost that is known before it is applied. */
export function writeCostUs(bytes: number): number {
  return writeUs + Math.floor(bytes / writtenBytesPerUs);
}

/** The part of a write's cost that only its result shows. */
export function resultCostUs(result: ApplyResult): number {
  if (result.kind === "delete-range") return result.deleted * deletedRowUs;
  return result.kind === "txn" ? txnCostUs(result.response) : 0;
}

function txnCostUs({ responses }: TxnResponse): number {
  let costUs = 0;
  for (const { response } of responses) {
    if (response.case === "responseRange") costUs += response.value.kvs.length * readRowUs;
    else if (response.case === "responseDeleteRange") costUs += Number(response.value.deleted) * deletedRowUs;
    else if (response.case === "responseTxn") costUs += txnCostUs(response.value);
  }
  return costUs;
}

/** The key that decides a write's flow. Undefined for operations that are never delayed. */
export function scheduledKeyOf(operation: Command["operation"]): Uint8Array | undefined {
  const work = workOf(operation);
  if (work === undefined) return undefined;
  switch (work.case) {
    case "put":
    case "deleteRange":
      return work.value.key;
    case "txn":
      return firstKeysOf(work.value)?.key ?? emptyBytes;
    case "leaseGrant":
      return emptyBytes;
    default:
      return work satisfies never;
  }
}
