/** Encodes the results of client writes, to store them under idempotency keys or send them to other members. */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import type { Revision } from "../../base/ids";
import { type KeptResult, KeptResultSchema } from "../../proto/gen/keelson/command_pb";
import { varintSize } from "../../proto/wire";
import { DamagedStateError } from "../database/damage";
import { fieldBytes } from "../txn/response-records";
import type { ApplyResult } from "../results";

/** How deep a result may be nested. Transactions are nested at most a hundred deep. */
const depthMax = 128;
/** The first byte of a `KeptResult` whose field `oversized` is set. */
const oversizedTag = (6 << 3) | 2;

/**
 * The encoded result. Undefined for results that are not stored, such as refusals, which have changed
 * nothing.
 */
export function encodeResult(result: ApplyResult): Uint8Array | undefined {
  const message = storedResultOf(result);
  return message === undefined ? undefined : toBinary(KeptResultSchema, message);
}

export function decodeResult(bytes: Uint8Array): ApplyResult {
  return resultOf(fromBinary(KeptResultSchema, bytes, { recursionLimit: depthMax }));
}

/** Reads the revision, which is the first field of every result, without decoding the rest. */
export function revisionOfResult(bytes: Uint8Array): Revision {
  const outer = new BinaryReader(bytes);
  outer.tag();
  const inner = new BinaryReader(outer.bytes());
  inner.tag();
  return Number(inner.int64());
}

/** How much an encoded result counts towards the limit on stored results. */
export function keptBytesOf(bytes: Uint8Array): number {
  const result = bytes[0] === oversizedTag ? decodeResult(bytes) : undefined;
  return result?.kind === "oversized" ? result.keptBytes : bytes.length;
}

/** The encoded size of a result that has a revision, and other fields of `contentBytes` bytes. */
export function encodedResultBytes(revision: Revision, contentBytes: number): number {
  return fieldBytes(1 + varintSize(revision) + contentBytes);
}

function storedResultOf(result: ApplyResult): KeptResult | undefined {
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
    case "oversized": {
      const value = { revision, keptBytes: BigInt(result.keptBytes) };
      return create(KeptResultSchema, { result: { case: "oversized", value } });
    }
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
    case "oversized": {
      const { revision, keptBytes } = result.value;
      return { kind: "oversized", revision: Number(revision), keptBytes: Number(keptBytes) };
    }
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
      throw new DamagedStateError("a stored idempotent result is empty");
  }
}
