import { create, fromBinary, type MessageInitShape } from "@bufbuild/protobuf";
import { expect, test } from "bun:test";
import { retryInfoTrailer } from "../../test/tools/trace-receiver";
import { GrpcCode } from "../base/errors";
import { StatusError } from "../client/unary-call";
import {
  ExportTraceServiceRequestSchema,
  type ExportTraceServiceResponse,
  ExportTraceServiceResponseSchema,
  SpanSchema,
} from "../proto/gen/opentelemetry/trace_pb";
import {
  attemptsMax,
  backoffMsMax,
  batchBytes,
  batchDelayMs,
  Exporter,
  queueBytesMax,
  retryDelayMsMax,
  stopWaitMs,
} from "./exporter";

function newExporter() {
  const counts = { exported: 0, rate_limit: 0, queue_full: 0, export_failed: 0, rejected: 0 };
  const calls: { request: Uint8Array; result: PromiseWithResolvers<ExportTraceServiceResponse> }[] = [];
  const timers = new Set<{ atMs: number; callback: () => void }>();
  const warnings: unknown[] = [];
  let nowMs = 0;
  const exporter = new Exporter({
    client: {
      export(request) {
        calls.push({ request, result: Promise.withResolvers() });
        return calls.at(-1)!.result.promise;
      },
      close: () => calls.at(-1)?.result.reject(new Error("closed")),
    },
    resource: { "service.name": "etcd" },
    clock: {
      monotonicMs: () => nowMs,
      after(delayMs, callback) {
        const timer = { atMs: nowMs + delayMs, callback };
        timers.add(timer);
        return () => void timers.delete(timer);
      },
    },
    counts: {
      exported: (spans) => (counts.exported += spans),
      dropped: (reason, spans) => (counts[reason] += spans),
    },
    warn: (message, fields) => warnings.push({ message, ...fields }),
  });
  const settle = () => new Promise(setImmediate);
  return {
    exporter,
    counts,
    calls,
    timers,
    warnings,
    add: (...names: string[]) => exporter.add(names.map((name) => create(SpanSchema, { name }))),
    async pass(durationMs: number) {
      nowMs += durationMs;
      for (const timer of timers) if (timer.atMs <= nowMs && timers.delete(timer)) timer.callback();
      await settle();
    },
    async answer(response: MessageInitShape<typeof ExportTraceServiceResponseSchema> | Error = {}) {
      const { resolve, reject } = calls.at(-1)!.result;
      if (response instanceof Error) reject(response);
      else resolve(create(ExportTraceServiceResponseSchema, response));
      await settle();
    },
  };
}

const fullBatch = "x".repeat(batchBytes);

test("spans are sent together after a delay, and count as exported only when the collector has answered", async () => {
  const { add, pass, answer, calls, counts, timers } = newExporter();
  add("a", "b");
  await pass(batchDelayMs - 1);
  add("c");
  expect(calls).toHaveLength(0);
  await pass(1);
  expect(fromBinary(ExportTraceServiceRequestSchema, calls[0]!.request).resourceSpans).toMatchObject([
    {
      resource: { attributes: [{ key: "service.name" }] },
      scopeSpans: [{ scope: { name: "keelson" }, spans: [{ name: "a" }, { name: "b" }, { name: "c" }] }],
    },
  ]);
  expect(counts.exported).toBe(0);
  await answer();
  expect([counts.exported, timers.size]).toEqual([3, 0]);
});

test("full batches are sent one at a time and without delay, until the queue is full", async () => {
  const { add, answer, calls, counts } = newExporter();
  const kept = 1 + queueBytesMax / batchBytes;
  for (let count = 0; count < 100; count++) add(fullBatch);
  expect([calls.length, counts.queue_full]).toEqual([1, 100 - kept]);
  for (let count = 0; count < kept; count++) await answer();
  expect([calls.length, counts.exported]).toEqual([kept, kept]);
});

test("a failed batch is dropped, the next one waits, and the warning appears once a minute", async () => {
  const { add, pass, answer, calls, counts, warnings } = newExporter();
  for (let count = 0; count < 3; count++) add(fullBatch);
  await answer(new Error("x".repeat(10_000)));
  expect(calls).toHaveLength(1);
  await pass(batchDelayMs);
  await answer(new Error("another text"));
  expect(warnings).toEqual([
    { message: "could not export spans to the trace collector", error: "x".repeat(300) },
  ]);
  await pass(60_000);
  await answer(new Error("later"));
  expect([calls.length, counts.export_failed, warnings.length]).toEqual([3, 3, 2]);
});

test("the pause doubles with each failure, up to a limit, and a success ends it", async () => {
  const { add, pass, answer, calls } = newExporter();
  for (let count = 0; count < 12; count++) add(fullBatch);
  for (const pauseMs of [1_000, 2_000, 4_000, 8_000, 16_000, backoffMsMax, backoffMsMax]) {
    const sent = calls.length;
    await answer(new Error("down"));
    await pass(pauseMs - 1);
    expect(calls).toHaveLength(sent);
    await pass(1);
    expect(calls).toHaveLength(sent + 1);
  }
  await answer();
  await answer(new Error("down"));
  await pass(batchDelayMs);
  expect(calls).toHaveLength(10);
});

const throttled = (seconds: number, code: GrpcCode = GrpcCode.unavailable) =>
  new StatusError(code, "slow down", retryInfoTrailer(seconds));

test.each([
  [45, 45_000],
  [0, batchDelayMs],
  [-5, batchDelayMs],
  [1e9, retryDelayMsMax],
])("after RetryInfo with %d s, the same batch is sent again in %d ms", async (seconds, pauseMs) => {
  const { add, pass, answer, calls, counts } = newExporter();
  add("a");
  await pass(batchDelayMs);
  await answer(throttled(seconds));
  add(fullBatch);
  await pass(pauseMs - 1);
  expect(calls).toHaveLength(1);
  await pass(1);
  expect(calls[1]!.request).toEqual(calls[0]!.request);
  await answer();
  await answer();
  expect(counts).toMatchObject({ exported: 2, export_failed: 0 });
});

test("a batch is dropped if the collector keeps refusing it, refuses it for good, or sends invalid details", async () => {
  const { add, pass, answer, calls, counts } = newExporter();
  for (let count = 0; count < 3; count++) add(fullBatch);
  const errors = [
    ...Array.from({ length: attemptsMax }, () => throttled(1)),
    throttled(1, GrpcCode.invalidArgument),
    new StatusError(GrpcCode.unavailable, "", "Gv8"),
  ];
  for (const error of errors) {
    await answer(error);
    await pass(backoffMsMax);
  }
  expect([calls.length, counts.export_failed]).toEqual([errors.length, 3]);
});

test("stopping sends nothing while the collector has asked for a pause", async () => {
  const { exporter, add, answer, calls, counts, timers } = newExporter();
  add(fullBatch);
  await answer(throttled(10));
  await exporter.stop();
  expect([calls.length, counts.export_failed, timers.size]).toEqual([1, 1, 0]);
});

test("a collector's warning about spans that it has accepted is logged", async () => {
  const { add, answer, counts, warnings } = newExporter();
  add(fullBatch);
  await answer({ partialSuccess: {} });
  add(fullBatch);
  await answer({ partialSuccess: { errorMessage: "attributes were truncated" } });
  expect(warnings).toEqual([
    { message: "the trace collector accepted spans with a warning", error: "attributes were truncated" },
  ]);
  expect(counts.exported).toBe(2);
});

test.each([
  [1n, 1],
  [1000n, 2],
  [-5n, 0],
])("a collector that reports %d rejected spans of two has rejected %d", async (rejectedSpans, rejected) => {
  const { add, answer, counts } = newExporter();
  add("a", fullBatch);
  await answer({ partialSuccess: { rejectedSpans } });
  expect(counts).toMatchObject({ exported: 2 - rejected, rejected });
});

test("stopping sends what is queued, and gives up on a collector that hangs", async () => {
  const { exporter, add, pass, answer, calls, counts, timers } = newExporter();
  for (const name of [fullBatch, fullBatch, "small"]) add(name);
  const stopped = exporter.stop();
  await answer();
  add("late");
  await pass(stopWaitMs);
  await stopped;
  expect([calls.length, counts.exported, counts.export_failed, timers.size]).toEqual([2, 1, 3, 0]);
});
