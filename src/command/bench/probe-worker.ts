// oxlint-disable unicorn/require-post-message-target-origin -- the other side is a thread, not a window
/**
 * A latency probe. Every few milliseconds it sends a small serializable range request, with at most one in flight.
 * The longest response time shows how long the server was blocked. The probe has its own Worker and connection, so
 * that the load generator's busy event loop does not distort the result.
 */
import { create, toBinary } from "@bufbuild/protobuf";

import { RangeRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { Target } from "../../client/connect";
import { Connection } from "../../client/grpc-connection";
import type { ProbeReport } from "./probe";
import { methodPaths } from "./requests";
import { messageOf } from "../../base/errors";

declare const self: Worker;

const intervalMs = 5;
const request = toBinary(
  RangeRequestSchema,
  create(RangeRequestSchema, { key: Buffer.from("\0keelson-bench"), serializable: true, countOnly: true }),
);

async function probe(target: Target): Promise<void> {
  const report: ProbeReport = { longestStallMs: 0, stalledAtMs: 0, probes: 0, failed: 0 };
  const connection = await Connection.open(target);
  const startMs = performance.now();
  let sentAtMs: number | undefined;
  const observe = (nowMs: number): void => {
    if (sentAtMs === undefined || nowMs - sentAtMs <= report.longestStallMs) return;
    report.longestStallMs = nowMs - sentAtMs;
    report.stalledAtMs = sentAtMs - startMs;
  };
  const handler = {
    message: () => {},
    end: (code: number) => {
      observe(performance.now());
      sentAtMs = undefined;
      report.probes++;
      if (code !== 0) report.failed++;
    },
  };
  const timer = setInterval(() => {
    if (sentAtMs !== undefined) return;
    sentAtMs = performance.now();
    connection.call(methodPaths.range, request, handler);
  }, intervalMs);
  self.addEventListener("message", () => {
    clearInterval(timer);
    observe(performance.now());
    self.postMessage({ kind: "report", report });
    connection.close();
  });
  self.postMessage({ kind: "ready" });
}

self.addEventListener(
  "message",
  (event: MessageEvent<Target>) => {
    probe(event.data).catch((error: unknown) => {
      self.postMessage({ kind: "failed", reason: messageOf(error) });
    });
  },
  { once: true },
);
