import { expect, test } from "bun:test";
import { nobody } from "../api/caller";
import { PlainCall } from "../api/plain-call";
import type { ServiceAccess } from "./store";
import { keysOf } from "./stream";

test("a canceled request ends its range stream, and does not take the keys so far for all", async () => {
  const served = Promise.withResolvers<void>();
  async function rangeStream(stream: { send(message: object): boolean; drained(): Promise<void> }) {
    for (let part = 0; part < 100; part++)
      if (!stream.send({ rangeResponse: { kvs: [{ key: part }] } })) await stream.drained();
    served.resolve();
  }
  const call = new PlainCall(nobody);
  const access = { services: { kv: { rangeStream } }, call } as unknown as ServiceAccess;
  const keys = keysOf(access, { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) }, 1);
  await keys.next();
  call.cancel();
  await served.promise;
  await expect(Array.fromAsync(keys)).rejects.toThrow("canceled");
});
