/** Encodes the results of client writes, to store them under idempotency keys or send them to other members. */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { type KeptResult, KeptResultSchema } from "../proto/gen/keelson/command_pb";
import { DamagedStateError } from "./damage";
import type { ApplyResult } from "./results";

/** How deep a result may be nested. Transactions are nested at most a hundred deep. */
const depthMax = 128;

/**
 * The encoded result. Undefined for results that are not stored, such as refusals, which have changed
 * nothing.
 */
export function encodeResult(result: ApplyResult): Uint8Array | undefined {
  const message = keptResultOf(result);
  return message === undefined ? undefined : toBinary(KeptResultSchema, message);
}

export function decodeResult(bytes: Uint8Array): ApplyResult {
  return resultOf(fromBinary(KeptResultSchema, bytes, { recursionLimit: depthMax }));
}

function keptResultOf(result: ApplyResult): KeptResult | undefined {
  const revision = BigInt(result.revision);
  switch (result.kind) {
    case "put": {
      const { version, previous } = result;
      const value = { revision, version: BigInt(version), ...(previous === undefined ? {} : { previous }) };
      return create(KeptResultSchema, { result: { case: "put", value } });
    }
    case "delete-range": {
      const value = { revision, deleted: BigInt(result.deleted), previous: [...result.previous] };
      return create(KeptResultSchema, { result: { case: "deleteRange", value } });
    }
    case "txn":
      return create(KeptResultSchema, {
        result: { case: "txn", value: { revision, response: result.response } },
      });
    case "lease-grant": {
      const value = { revision, id: result.id, ttlSeconds: BigInt(result.ttlSeconds) };
      return create(KeptResultSchema, { result: { case: "leaseGrant", value } });
    }
    case "lease-revoke": {
      const value = { revision, id: result.id, deleted: BigInt(result.deleted) };
      return create(KeptResultSchema, { result: { case: "leaseRevoke", value } });
    }
    default:
      return undefined;
  }
}

function resultOf({ result }: KeptResult): ApplyResult {
  switch (result.case) {
    case "put": {
      const { revision, version, previous } = result.value;
      return { kind: "put", revision: Number(revision), version: Number(version), previous };
    }
    case "deleteRange": {
      const { revision, deleted, previous } = result.value;
      return { kind: "delete-range", revision: Number(revision), deleted: Number(deleted), previous };
    }
    case "txn":
      return { kind: "txn", revision: Number(result.value.revision), response: result.value.response! };
    case "leaseGrant": {
      const { revision, id, ttlSeconds } = result.value;
      return {
        kind: "lease-grant",
        revision: Number(revision),
        id,
        ttlSeconds: Number(ttlSeconds),
        repeated: true,
      };
    }
    case "leaseRevoke": {
      const { revision, id, deleted } = result.value;
      return {
        kind: "lease-revoke",
        revision: Number(revision),
        id,
        ignored: false,
        deleted: Number(deleted),
        repeated: true,
      };
    }
    case undefined:
      throw new DamagedStateError("a kept result says nothing");
  }
}
