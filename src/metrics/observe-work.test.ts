import { describe, expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import {
  CompareSchema,
  type RequestOp,
  RequestOpSchema,
  type ResponseOp,
  ResponseOpSchema,
  TxnRequestSchema,
  TxnResponseSchema,
} from "../proto/gen/etcd/rpc_pb";
import { type Command, CommandSchema } from "../proto/gen/keelson/command_pb";
import { createMetrics } from "./metrics";
import { workObserver } from "./observe-work";
import { applyObserver } from "./sample-member";

const put = (key: string, value: string): RequestOp =>
  create(RequestOpSchema, {
    request: { case: "requestPut", value: { key: Buffer.from(key), value: Buffer.from(value) } },
  });
const get = create(RequestOpSchema, { request: { case: "requestRange", value: {} } });
const nested = (success: RequestOp[], failure: RequestOp[]): RequestOp =>
  create(RequestOpSchema, { request: { case: "requestTxn", value: { success, failure } } });
const ran = (succeeded: boolean, responses: ResponseOp[] = []): ResponseOp =>
  create(ResponseOpSchema, { response: { case: "responseTxn", value: { succeeded, responses } } });

describe("a member's work", () => {
  test("only the executed operations of a transaction are counted, including nested ones", () => {
    const metrics = createMetrics();
    const request = create(TxnRequestSchema, {
      compare: [create(CompareSchema), create(CompareSchema)],
      success: [put("a", "12"), nested([put("b", "1")], [get, get])],
      failure: [put("never", "never")],
    });
    const response = create(TxnResponseSchema, {
      succeeded: true,
      responses: [create(ResponseOpSchema), ran(false)],
    });
    workObserver(metrics).txnRead(request, response);
    const { puts, putBytes, ranges, txns } = metrics.mvcc;
    expect([puts.value, putBytes.value, ranges.value, txns.value]).toEqual([1, 3, 4, 1]);
  });

  test("a single operation is not counted as a transaction, as in etcd", () => {
    const metrics = createMetrics();
    const request = create(TxnRequestSchema, { success: [get] });
    workObserver(metrics).txnRead(request, create(TxnResponseSchema, { succeeded: true }));
    expect([metrics.mvcc.ranges.value, metrics.mvcc.txns.value]).toEqual([1, 0]);
  });

  test("a defragmentation is reported while it runs, and timed", async () => {
    const metrics = createMetrics();
    const ended = workObserver(metrics).defragmentationBegins();
    expect(await metrics.text()).toContain("etcd_disk_defrag_inflight 1\n");
    ended();
    const text = await metrics.text();
    expect(text).toContain("etcd_disk_defrag_inflight 0\n");
    expect(text).toContain("etcd_disk_backend_defrag_duration_seconds_count 1\n");
  });

  test("an expired lease is counted once per cluster, on the leader that revoked it", () => {
    const metrics = createMetrics();
    const revoked = (expiredInTerm: bigint): Command =>
      create(CommandSchema, { operation: { case: "leaseRevoke", value: { id: 5n, expiredInTerm } } });
    const result = { kind: "lease-revoke", revision: 1, id: 5n, ignored: false, deleted: 0 } as const;
    const { applied } = applyObserver(metrics);
    applied(revoked(3n), result, 1, true);
    applied(revoked(3n), result, 1, false);
    applied(revoked(3n), { ...result, ignored: true }, 1, true);
    applied(revoked(0n), result, 1, true);
    expect([metrics.lease.revoked.value, metrics.lease.expired.value]).toEqual([3, 1]);
  });
});
