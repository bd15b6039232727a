import { expect, test } from "bun:test";
import { create, fromBinary } from "@bufbuild/protobuf";
import { concatBytes } from "../../base/bytes";
import { type TxnResponse, TxnResponseSchema } from "../../proto/gen/etcd/rpc_pb";
import { encodeTxn, isLargeTxn } from "./encode-txn";

const kvs = (count: number) =>
  Array.from({ length: count }, (_, i) => ({
    key: Buffer.from(`k${i}`),
    value: new Uint8Array(100).fill(i),
    createRevision: 3n,
    modRevision: BigInt(i),
    version: 2n,
  }));
const header = { revision: 9n, memberId: 2n ** 64n - 1n };

/** A response with every kind of operation. Some are large, and some are in a nested transaction. */
function example(count: number): TxnResponse {
  return create(TxnResponseSchema, {
    header,
    succeeded: true,
    responses: [
      {
        response: { case: "responseRange", value: { header, kvs: kvs(count), more: true, count: 70_000n } },
      },
      { response: { case: "responsePut", value: { header, prevKv: kvs(1)[0]! } } },
      { response: { case: undefined } },
      {
        response: {
          case: "responseTxn",
          value: {
            header,
            responses: [
              {
                response: {
                  case: "responseDeleteRange",
                  value: { header, deleted: 5n, prevKvs: kvs(count) },
                },
              },
              { response: { case: "responseRange", value: {} } },
            ],
          },
        },
      },
    ],
  });
}

test("a response encoded in slices is identical, and other work runs in between", async () => {
  const response = example(2_600);
  let pauses = 0;
  const { chunks } = await encodeTxn(response, async () => void pauses++);
  expect(fromBinary(TxnResponseSchema, concatBytes(chunks))).toEqual(response);
  expect(pauses).toBeGreaterThanOrEqual(10);
});

test("a few large records are also encoded in slices", async () => {
  const large = create(TxnResponseSchema, {
    responses: [
      {
        response: {
          case: "responseRange",
          value: { kvs: Array.from({ length: 20 }, () => ({ value: new Uint8Array(1_000_000) })) },
        },
      },
    ],
  });
  expect(isLargeTxn(large)).toBe(true);
  let pauses = 0;
  const { chunks } = await encodeTxn(large, async () => void pauses++);
  expect(pauses).toBeGreaterThanOrEqual(10);
  expect(fromBinary(TxnResponseSchema, concatBytes(chunks))).toEqual(large);
});

test("cancellation between slices stops the encoding", async () => {
  const gone = () => Promise.reject(new Error("gone"));
  await expect(encodeTxn(example(2_600), gone)).rejects.toThrow("gone");
});

test("only large responses are sliced, counting nested ones", () => {
  expect(isLargeTxn(example(501))).toBe(true);
  expect(isLargeTxn(example(500))).toBe(false);
});
