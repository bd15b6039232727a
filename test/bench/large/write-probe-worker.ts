// oxlint-disable unicorn/require-post-message-target-origin -- the other side is a thread, not a window
/** The thread of `write-probe.ts`. It does nothing else, so that a busy load generator does not delay its writes. */
import { create } from "@bufbuild/protobuf";
import { messageOf } from "../../../src/base/errors";
import type { Target } from "../../../src/client/connect";
import { Connection } from "../../../src/client/grpc-connection";
import { callOnce } from "../../../src/command/bench/client";
import { benchValue } from "../../../src/command/bench/requests";
import { Compare_CompareTarget, KV, TxnRequestSchema } from "../../../src/proto/gen/etcd/rpc_pb";

declare const self: Worker;

export interface ProbeReport {
  /** `dueAtMs` counts from 1970. */
  readonly writes: { readonly dueAtMs: number; readonly latencyMs: number }[];
  readonly errors: string[];
}

const intervalMs = 5;
const value = benchValue(500, 1);
const prefix = `/probe/${crypto.randomUUID()}/`;
/** Keys without a write in flight, with their mod revisions. */
const idle: { key: Buffer; revision: bigint }[] = [];
let keyCount = 0;
let isStopped = false;
const nowMs = (): number => performance.timeOrigin + performance.now();

async function write(connection: Connection, dueAtMs: number, report: ProbeReport): Promise<void> {
  const { key, revision } = idle.shift() ?? { key: Buffer.from(prefix + keyCount++), revision: 0n };
  const request = create(TxnRequestSchema, {
    compare: [
      { key, target: Compare_CompareTarget.MOD, targetUnion: { case: "modRevision", value: revision } },
    ],
    success: [{ request: { case: "requestPut", value: { key, value } } }],
  });
  try {
    const response = await callOnce(connection, KV.method.txn, request);
    if (!response.succeeded) throw new Error("the comparison failed without a concurrent write");
    idle.push({ key, revision: response.header!.revision });
    report.writes.push({ dueAtMs, latencyMs: nowMs() - dueAtMs });
  } catch (error) {
    report.errors.push(messageOf(error));
  }
}

async function probe(target: Target): Promise<void> {
  const report: ProbeReport = { writes: [], errors: [] };
  isStopped = false;
  try {
    const connection = await Connection.open(target);
    const writes: Promise<void>[] = [];
    for (let dueAtMs = nowMs(); ; dueAtMs += intervalMs) {
      while (nowMs() < dueAtMs) await Bun.sleep(Math.ceil(dueAtMs - nowMs()));
      writes.push(write(connection, dueAtMs, report));
      if (isStopped) break;
    }
    const timeout = setTimeout(() => connection.close(), 30_000);
    await Promise.all(writes);
    clearTimeout(timeout);
    connection.close();
  } catch (error) {
    report.errors.push(messageOf(error));
  }
  self.postMessage(report);
}

self.addEventListener("message", ({ data }: MessageEvent<Target | "stop">) => {
  if (data === "stop") isStopped = true;
  else void probe(data);
});
self.postMessage("ready");
