/** Overload on a real process: what is too much is refused at once, and nothing of it stays. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { spawn } from "node:child_process";
import { connect } from "node:http2";
import { join } from "node:path";
import { waitingRangesMax } from "../../src/base/limits";
import { KV, Maintenance, RangeRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import { frame, GrpcClient, methodPath, refusal } from "../tools/grpc-client";
import { type Server, startKeelson } from "../tools/server";
import { withinDeadline } from "../tools/deadline";

const keys = 30_000;
const valueBytes = 2_000;
const floodMs = 10_000;
const floodScript = join(import.meta.dir, "../tools/list-flood.ts");

const all = { key: Buffer.of(0), rangeEnd: Buffer.of(0) };
let server: Server;
let client: GrpcClient;

beforeAll(async () => {
  server = await startKeelson();
  client = new GrpcClient(server.url);
  const value = Buffer.alloc(valueBytes, "v");
  for (let from = 0; from < keys; from += 100) {
    const success = Array.from({ length: 100 }, (_, at) => ({
      request: { case: "requestPut" as const, value: { key: Buffer.from(`key/${from + at}`), value } },
    }));
    await client.call(KV.method.txn, { success });
  }
});

afterAll(async () => {
  client.close();
  await server.stop(3_000);
});

interface List {
  readonly status: string;
  readonly bytes: number;
}

/** A list whose answer is counted, not kept. */
function list(session = client.session, keysOnly = false): Promise<List> {
  const { promise, resolve } = Promise.withResolvers<List>();
  const stream = session.request({
    ":method": "POST",
    ":path": methodPath(KV.method.range),
    "content-type": "application/grpc",
    te: "trailers",
  });
  let bytes = 0;
  let status = "none";
  const read = (headers: Record<string, unknown>): void => {
    if (headers["grpc-status"] === undefined) return;
    status = `${String(headers["grpc-status"])} ${String(headers["grpc-message"] ?? "")}`.trim();
  };
  stream.on("response", read);
  stream.on("trailers", read);
  stream.on("data", (chunk: Buffer) => (bytes += chunk.length));
  stream.on("error", () => {});
  stream.on("close", () => resolve({ status, bytes }));
  stream.end(frame(toBinary(RangeRequestSchema, create(RangeRequestSchema, { ...all, keysOnly }))));
  return promise;
}

async function answersPromptly(): Promise<void> {
  const { status, bytes } = await withinDeadline(5_000, list);
  expect(status).toBe("0");
  expect(bytes).toBeGreaterThan(keys * valueBytes);
}

/** Resident memory after the collector had its time. */
async function settledBytes(below: number, withinMs: number): Promise<number> {
  const until = performance.now() + withinMs;
  for (;;) {
    const bytes = server.residentBytes();
    if (bytes < below || performance.now() > until) return bytes;
    await Bun.sleep(500);
  }
}

test("after ten seconds of cancelled full lists, a list succeeds and memory is released", async () => {
  await answersPromptly();
  await Bun.sleep(4_000);
  const before = server.residentBytes();
  const flood = spawn(process.execPath, [floodScript, server.url, "4", String(floodMs)]);
  let asked = "";
  flood.stdout.on("data", (chunk: Buffer) => (asked += chunk.toString()));
  const flooded = new Promise((resolve) => flood.once("close", resolve));
  const until = performance.now() + floodMs;
  while (performance.now() < until) {
    await client.call(KV.method.put, { key: Buffer.from("beside"), value: Buffer.from("1") });
    await Bun.sleep(50);
  }
  await flooded;
  expect(Number(asked)).toBeGreaterThan(5_000);
  await Bun.sleep(500);
  await answersPromptly();
  const allowed = before + 100 * 1024 ** 2;
  expect(await settledBytes(allowed, 60_000)).toBeLessThan(allowed);
});

test("lists beyond the queue limit are rejected immediately, and the server recovers in half a second", async () => {
  const crowd = connect(server.url);
  crowd.on("error", () => {});
  const answers = Array.from({ length: waitingRangesMax + 1_000 }, () => list(crowd, true));
  const { code, text } = refusal("overloaded");
  const refused = answers.map(async (answer) => {
    const { status } = await answer;
    return status === "0" ? new Promise<never>(() => {}) : status;
  });
  expect(await withinDeadline(5_000, () => Promise.race(refused))).toBe(`${code} ${text}`);
  crowd.destroy();
  // Start the 500 ms wait only when the server responds again, in case it was paused while the connection closed.
  await client.call(Maintenance.method.status, {});
  await Bun.sleep(500);
  await answersPromptly();
});
