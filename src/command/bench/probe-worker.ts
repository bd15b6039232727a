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
import { serveJobs } from "../../base/worker-thread";

const intervalMs = 5;
const request = toBinary(
  RangeRequestSchema,
  create(RangeRequestSchema, { key: Buffer.from("\0keelson-bench"), serializable: true, countOnly: true }),
);

/** Returns the function that stops the probe. */
async function probe(target: Target): Promise<() => ProbeReport> {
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
  return () => {
    clearInterval(timer);
    observe(performance.now());
    // Closing fails the read in flight, which must not count.
    const result = { ...report };
    connection.close();
    return result;
  };
}

let stop: () => ProbeReport;

serveJobs<Target | "stop">(async (job) => (job === "stop" ? stop() : void (stop = await probe(job))));
