/** The fields of etcd's log message "apply request took too long", for slow writes and reads. */
import { formatGoDuration } from "../base/text/duration";
import {
  CompactionRequestSchema,
  DeleteRangeRequestSchema,
  PutRequestSchema,
  type RangeRequest,
  RangeRequestSchema,
  TxnRequestSchema,
} from "../proto/gen/etcd/rpc_pb";
import type { Command } from "../proto/gen/keelson/command_pb";
import { loggable } from "../proto/loggable";

export type SlowApplyFields = Readonly<Record<string, string>>;

/** The log fields for a slow range request. They include the number and size of the key-values found, or the error. */
export function slowRange(
  request: RangeRequest,
  tookMs: number,
  expectedMs: number,
  found: { readonly keys: number; readonly bytes: number } | Error,
): SlowApplyFields {
  const refused = found instanceof Error;
  return {
    took: formatGoDuration(tookMs),
    "expected-duration": formatGoDuration(expectedMs),
    prefix: "read-only range ",
    request: loggable(RangeRequestSchema, request),
    response: refused ? "" : `range_response_count:${found.keys} size:${found.bytes}`,
    ...(refused ? { error: found.message } : {}),
  };
}

/** The log fields for a command that was slow to apply. */
export function slowCommand(
  command: Command | undefined,
  tookMs: number,
  expectedMs: number,
): SlowApplyFields {
  const id = command?.requestId?.sequence ?? 0n;
  return {
    took: formatGoDuration(tookMs),
    "expected-duration": formatGoDuration(expectedMs),
    prefix: "",
    request: `header:<ID:${id} > ${command === undefined ? "" : operationText(command.operation)}`,
    response: "",
  };
}

function operationText({ case: kind, value }: Command["operation"]): string {
  switch (kind) {
    case "put":
      return `put:<${loggable(PutRequestSchema, value)}>`;
    case "deleteRange":
      return `delete_range:<${loggable(DeleteRangeRequestSchema, value)}> `;
    case "txn":
      return `txn:<${loggable(TxnRequestSchema, value)}>`;
    case "compaction":
      return `compaction:<${loggable(CompactionRequestSchema, value)}> `;
    case "leaseGrant":
      return `lease_grant:<ttl:${value.TTL}-second id:${value.ID.toString(16)}>`;
    case "leaseRevoke":
      return `lease_revoke:<id:${value.id.toString(16)}>`;
    default:
      return kind === undefined
        ? ""
        : `${kind.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)}:<>`;
  }
}
