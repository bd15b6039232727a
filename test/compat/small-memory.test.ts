/** A member whose container has little memory. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { create, type DescMethod, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { grpcHeaders, message, raw, session } from "../../src/transport/grpc/test-support";
import { methodPath } from "../tools/grpc-client";
import { startKeelson } from "../tools/server";

const mebibyte = 1024 ** 2;
const keys = 40;
const keyOf = (at: number) => Buffer.from(`k${String(at).padStart(2, "0")}`);
const first = (count: number) => ({ key: keyOf(0), rangeEnd: keyOf(count) });
const get = (count: number) => ({ request: { case: "requestRange", value: first(count) } }) as const;

test("a member refuses responses that exceed its memory, and changes nothing", async () => {
  const preload = `--preload=${join(import.meta.dir, "../tools/small-memory.ts")}`;
  const env = { BUN_OPTIONS: preload, TEST_MEMORY_BYTES: String(120 * mebibyte) };
  // The executable cannot preload a module.
  const server = await startKeelson({ executable: "", env, flags: ["--unsafe-no-fsync"] });
  const client = session(server.url);
  const send = async <Method extends DescMethod>(
    method: Method,
    request: MessageInitShape<Method["input"]>,
    headers = {},
  ) => {
    const body = message(toBinary(method.input, create(method.input, request)));
    const answer = await raw(client, grpcHeaders(methodPath(method), headers), [body]);
    return answer.status === 0
      ? Math.round(answer.body.length / mebibyte)
      : decodeURIComponent(answer.message!);
  };
  try {
    const { put, range, txn, deleteRange } = KV.method;
    for (let at = 0; at < keys; at++) await send(put, { key: keyOf(at), value: randomBytes(mebibyte) });
    const overwrite = { request: { case: "requestPut", value: { key: keyOf(keys - 1) } } } as const;
    const gzip = { "grpc-encoding": "gzip" };
    const tooLarge = expect.stringContaining("response is too large (limit: a tenth of the member's memory)");
    expect({
      gzip: await send(range, first(keys), gzip),
      read: await send(txn, { success: [get(13)] }),
      write: await send(txn, { success: [get(13), overwrite] }),
      remove: await send(deleteRange, { ...first(13), prevKv: true }),
    }).toEqual({
      gzip: expect.stringContaining("more than half of the member's memory"),
      read: tooLarge,
      write: tooLarge,
      remove: tooLarge,
    });
    expect(await send(range, first(keys))).toBe(keys);
    expect(await send(range, first(25), gzip)).toBe(25);
    expect(await send(txn, { success: [get(11), overwrite] })).toBe(11);
    expect(await send(deleteRange, { ...first(11), prevKv: true })).toBe(11);
  } finally {
    client.destroy();
    await server.stop();
  }
});
