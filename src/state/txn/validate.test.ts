import { expect, test } from "bun:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { refuse, type RefusalName } from "../../base/errors";
import {
  DeleteRangeRequestSchema,
  PutRequestSchema,
  RangeRequestSchema,
  type RequestOpSchema,
  TxnRequestSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { bytes } from "../test-support";
import { checkDeleteRange, checkPut, checkRange, checkTxn, isReadOnlyTxn } from "./validate";
import { withinDeadline } from "../../../test/tools/deadline";

type Op = MessageInitShape<typeof RequestOpSchema>;
type Txn = MessageInitShape<typeof TxnRequestSchema>;
const put = (key: string): Op => ({ request: { case: "requestPut", value: { key: bytes(key) } } });
const del = (key: string, end = ""): Op => ({
  request: { case: "requestDeleteRange", value: { key: bytes(key), rangeEnd: bytes(end) } },
});
const read = (key: string): Op => ({ request: { case: "requestRange", value: { key: bytes(key) } } });
const nest = (success: Op[], failure: Op[] = []): Op => ({
  request: { case: "requestTxn", value: { success, failure } },
});
/** A number that is not in the enum, as a client may send it. */
const unknown = (value: number): number => value;
const check = (txn: Txn, max = 128) => checkTxn(create(TxnRequestSchema, txn), max);

test.each<[string, RefusalName | undefined, Txn]>([
  ["a key that is put twice", "duplicateKey", { success: [put("a"), put("a")] }],
  ["a key that is put twice in the other branch", "duplicateKey", { failure: [put("a"), put("a")] }],
  ["a key in both branches", undefined, { success: [put("a")], failure: [put("a")] }],
  ["a put inside a deleted range, in either order", "duplicateKey", { success: [put("b"), del("a", "c")] }],
  ["a put at the end of a deleted range", undefined, { success: [del("a", "c"), put("c")] }],
  ["a put of a deleted key", "duplicateKey", { success: [del("a"), put("a")] }],
  ["overlapping deletes", undefined, { success: [del("a", "c"), del("b", "d"), del("b")] }],
  ["reads of written keys", undefined, { success: [put("a"), read("a"), del("b", "c"), read("b")] }],
  ["a nested put of the parent's key", "duplicateKey", { success: [put("a"), nest([put("a")])] }],
  [
    "a nested put within the parent's delete range",
    "duplicateKey",
    { success: [del("a", "c"), nest([], [put("b")])] },
  ],
  [
    "a parent's put within a nested delete range",
    "duplicateKey",
    { success: [nest([del("a", "c")]), put("b")] },
  ],
  ["both branches of one nested txn", undefined, { success: [nest([put("a")], [put("a")])] }],
  ["two nested txns", "duplicateKey", { success: [nest([put("a")]), nest([], [put("a")])] }],
  // As on etcd 3.6: the check does not see a delete to the end, and the transaction runs in order.
  ["a put within an open-ended delete range", undefined, { success: [del("a", "\0"), put("b")] }],
])("%s: %p", (_, refusal, txn) => {
  if (refusal === undefined) check(txn);
  else expect(() => check(txn)).toThrow(refuse(refusal).message);
});

test("probes 8, 9: the operation limit applies to the longest list, and the remainder to nested txns", () => {
  const puts = (count: number, prefix: string) =>
    Array.from({ length: count }, (_, i) => put(`${prefix}${i}`));
  check({ success: puts(128, "k") });
  expect(() => check({ success: puts(129, "k") })).toThrow("too many operations");
  check({ success: [...puts(99, "k"), nest(puts(28, "n"))] });
  expect(() => check({ success: [...puts(99, "k"), nest(puts(29, "n"))] })).toThrow("too many operations");
  let deep: Op = put("a");
  for (let i = 0; i < 127; i++) deep = nest([deep]);
  check({ success: [deep] });
  expect(() => check({ success: [nest([deep])] })).toThrow("too many operations");
});

test("operations in a txn are validated like standalone requests", () => {
  expect(() => check({ success: [put("")] })).toThrow("key is not provided");
  expect(() => check({ failure: [nest([read("")])] })).toThrow("key is not provided");
  expect(() => check({ compare: [{ target: 0 }] })).toThrow("key is not provided");
  expect(() => check({ success: [{ request: { case: undefined } }] })).toThrow("key not found");
});

test("requests with missing or contradictory parts are refused", () => {
  const key = bytes("a");
  expect(() => checkRange(create(RangeRequestSchema))).toThrow("key is not provided");
  expect(() => checkRange(create(RangeRequestSchema, { key, sortOrder: unknown(3) }))).toThrow(
    "invalid sort option",
  );
  expect(() => checkRange(create(RangeRequestSchema, { key, sortTarget: unknown(-1) }))).toThrow(
    "invalid sort option",
  );
  checkRange(create(RangeRequestSchema, { key, sortOrder: 2, sortTarget: 4 }));
  expect(() => checkDeleteRange(create(DeleteRangeRequestSchema))).toThrow("key is not provided");
  expect(() => checkPut(create(PutRequestSchema))).toThrow("key is not provided");
  const value = bytes("v");
  expect(() => checkPut(create(PutRequestSchema, { key, ignoreValue: true, value }))).toThrow(
    "value is provided",
  );
  expect(() => checkPut(create(PutRequestSchema, { key, ignoreLease: true, lease: 1n }))).toThrow(
    "lease is provided",
  );
  checkPut(create(PutRequestSchema, { key, ignoreLease: true, ignoreValue: true }));
});

test("a txn with only ranges is read-only, but a nested txn always goes through the log", () => {
  const readOnly = (txn: Txn) => isReadOnlyTxn(create(TxnRequestSchema, txn));
  expect(readOnly({})).toBe(true);
  expect(readOnly({ success: [read("a")], failure: [read("b")] })).toBe(true);
  expect(readOnly({ failure: [put("a")] })).toBe(false);
  expect(readOnly({ success: [nest([read("a")])] })).toBe(false);
});

test("txn validation takes linear time for any mix of deletes and puts", async () => {
  const names = (count: number, prefix: string) => Array.from({ length: count }, (_, at) => `${prefix}${at}`);
  const leaf = (ops: Op[]) => nest(ops.slice(0, 40), ops.slice(40));
  const tree = (prefix: string, op: (key: string) => Op) =>
    names(12, prefix).map((top) =>
      nest(names(40, `${top}/`).map((leafName) => leaf(names(80, `${leafName}/`).map(op)))),
    );
  const txn = create(TxnRequestSchema, { success: [...tree("d", (key) => del(key)), ...tree("p", put)] });
  // 40,000 puts and 40,000 deletes of other keys: comparing each pair would take more than a billion steps.
  expect(await withinDeadline(3_000, () => checkTxn(txn, 128))).toBeUndefined();
});

test("nested transactions may have 100,000 operations in all", () => {
  const tree = (...widths: number[]): Op[] => {
    const [width, ...rest] = widths;
    return width === undefined ? [] : Array<Op>(width).fill(nest(tree(...rest)));
  };
  check({ success: tree(64, 64), failure: tree(64, 64) });
  expect(() => check({ success: tree(20, 20, 20, 13) })).toThrow("too many operations");
});
