import { expect, test } from "bun:test";
import { CapturingLogger } from "../base/test-support";
import type { ApiServices } from "../service/services";
import type { PlainRequest } from "../transport/http/plain-request";
import { RestApi } from "./rest";

const value = new Uint8Array(1_000);

async function reported(request: Partial<PlainRequest>) {
  const reports: { status: number; requestBytes: number }[] = [];
  const kv = { putVersion: async () => ({ revision: 2, version: 1 }) };
  const previews = {
    async upload(_name: string, pieces: AsyncIterable<Uint8Array>) {
      expect(await Array.fromAsync(pieces)).toEqual([value, value]);
      return { id: "1", origin: { kind: "file", name: "a" } };
    },
  };
  await new RestApi({
    services: { kv, previews } as unknown as ApiServices,
    log: new CapturingLogger(),
    answered: (_operation, { requestBytes }, _durationMs, status) => reports.push({ status, requestBytes }),
  }).ask({
    method: "PUT",
    target: "/api/v1/kv/a",
    header: () => undefined,
    readBody: () => value,
    onClose() {},
    ...request,
  });
  return reports;
}

test("the size of a request body is reported", async () => {
  expect(await reported({})).toEqual([{ status: 201, requestBytes: 1_000 }]);
});

test("a compressed body is counted at its compressed size", async () => {
  const compressed = Bun.gzipSync(value);
  const reports = await reported({
    header: (name) => (name === "content-encoding" ? "gzip" : undefined),
    readBody: () => compressed,
  });
  expect(reports).toEqual([{ status: 201, requestBytes: compressed.length }]);
});

test("a streamed body is counted across all its chunks", async () => {
  const reports = await reported({
    method: "POST",
    target: "/api/v1/preview-uploads",
    async *pieces() {
      yield* [value, value];
    },
  });
  expect(reports).toEqual([{ status: 202, requestBytes: 2_000 }]);
});
