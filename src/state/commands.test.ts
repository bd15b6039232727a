import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import {
  DeleteRangeRequestSchema,
  PutRequestSchema,
  RequestOpSchema,
  TxnRequestSchema,
} from "../proto/gen/etcd/rpc_pb";
import { spaceBytesOf } from "./commands";

const put = create(PutRequestSchema, { key: new Uint8Array(10), value: new Uint8Array(100) });
const putOp = create(RequestOpSchema, { request: { case: "requestPut", value: put } });

test("[E15] a put costs its size plus 256 bytes, and operations that free space cost nothing", () => {
  expect(spaceBytesOf({ case: "put", value: put })).toBe(366);
  expect(spaceBytesOf({ case: "deleteRange", value: create(DeleteRangeRequestSchema) })).toBe(0);
});

test("[#22140] a txn costs as much as its more expensive branch, including nested puts", () => {
  const nested = create(RequestOpSchema, {
    request: { case: "requestTxn", value: create(TxnRequestSchema, { success: [putOp, putOp] }) },
  });
  const txn = create(TxnRequestSchema, { success: [putOp], failure: [putOp, nested] });
  expect(spaceBytesOf({ case: "txn", value: txn })).toBe(3 * 366);
});
