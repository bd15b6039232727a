import { expect, test } from "bun:test";
import { create, type DescMessage, type MessageInitShape } from "@bufbuild/protobuf";
import { formatGoDuration } from "../base/text/duration";
import {
  DeleteRangeRequestSchema,
  PutRequestSchema,
  RangeRequestSchema,
  TxnRequestSchema,
} from "./gen/etcd/rpc_pb";
import { loggable } from "./loggable";

const bytes = (text: string): Uint8Array => Buffer.from(text);

function shown<Schema extends DescMessage>(schema: Schema, shape: MessageInitShape<Schema>): string {
  return loggable(schema, create(schema, shape));
}

test("requests are formatted as in the etcd 3.6 log, without values", () => {
  expect(
    shown(PutRequestSchema, { key: bytes("fruit/apple"), value: bytes("secretvalue2"), prevKv: true }),
  ).toBe('key:"fruit/apple" value_size:12 prev_kv:true ');
  expect(shown(RangeRequestSchema, { key: bytes("fruit/"), rangeEnd: bytes("fruit0"), limit: 5n })).toBe(
    'key:"fruit/" range_end:"fruit0" limit:5 ',
  );
  expect(shown(RangeRequestSchema, { key: bytes('aé\nb"c') })).toBe('key:"a\\303\\251\\nb\\"c" ');
  expect(shown(DeleteRangeRequestSchema, { key: bytes("x"), rangeEnd: Buffer.of(0) })).toBe(
    'key:"x" range_end:"\\000" ',
  );
  const t = { key: bytes("t") };
  const range = { request: { case: "requestRange" as const, value: t } };
  expect(
    shown(TxnRequestSchema, {
      compare: [{ ...t, target: 3, targetUnion: { case: "value", value: bytes("secret1") } }],
      success: [{ request: { case: "requestPut", value: { ...t, value: bytes("secret2") } } }, range],
      failure: [range, { request: { case: "requestDeleteRange", value: { key: bytes("u") } } }],
    }),
  ).toBe(
    'compare:<target:VALUE key:"t" value_size:7 > success:<request_put:<key:"t" value_size:7 > request_range:<key:"t" > > ' +
      'failure:<request_range:<key:"t" >  request_delete_range:<key:"u" > >',
  );
});

test("long requests are truncated", () => {
  const long = shown(RangeRequestSchema, { key: Buffer.alloc(1_500_000), rangeEnd: bytes("z") });
  expect(long.endsWith('…" range_end:"z" ')).toBe(true);
  const range = { request: { case: "requestRange" as const, value: { key: Buffer.alloc(400) } } };
  expect(shown(TxnRequestSchema, { success: Array.from({ length: 128 }, () => range) }).length).toBeLessThan(
    5_000,
  );
});

test("durations are formatted as in Go", () => {
  expect([0, 0.0005, 0.606081, 3.387969, 201.5, 1_500, 60_500, 3_723_000].map(formatGoDuration)).toEqual([
    "0s",
    "500ns",
    "606.081µs",
    "3.387969ms",
    "201.5ms",
    "1.5s",
    "1m0.5s",
    "1h2m3s",
  ]);
});

test("operations beyond the end of the line are not formatted", () => {
  const range = { request: { case: "requestRange", value: { key: bytes("key") } } } as const;
  const txn = create(TxnRequestSchema, { success: Array.from({ length: 500 }, () => range) });
  Object.defineProperty(txn.success, 499, {
    get() {
      throw new Error("the last operation was read");
    },
  });
  expect(loggable(TxnRequestSchema, txn)).toEndWith("…");
});
