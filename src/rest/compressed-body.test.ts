import { describe, expect, test } from "bun:test";
import { brotliCompressSync, deflateSync, gzipSync } from "node:zlib";
import { decompressed } from "./compressed-body";
import type { Problem } from "../api/http/problem";

const text = "a value that is said again and again. ".repeat(100);
const packings = { gzip: gzipSync, deflate: deflateSync, br: brotliCompressSync };

async function refusal(bytes: Uint8Array, coding: string, bytesMax: number): Promise<Problem> {
  try {
    await decompressed(bytes, coding, bytesMax);
  } catch (error) {
    return error as Problem;
  }
  throw new Error("it was taken");
}

describe("a compressed body", () => {
  for (const [coding, pack] of Object.entries(packings)) {
    test(`${coding} is decoded, up to the size limit for plain bodies`, async () => {
      const packed = pack(text);
      expect(
        Buffer.from(await decompressed(packed, ` ${coding.toUpperCase()} `, text.length)).toString(),
      ).toBe(text);
      expect((await refusal(packed, coding, text.length - 1)).status).toBe(413);
      expect((await refusal(packed.subarray(0, 20), coding, 1_000)).status).toBe(400);
      expect((await refusal(Buffer.from("as it is"), coding, 1_000)).status).toBe(400);
    });
  }

  test("an unknown encoding is rejected with the list of supported ones", async () => {
    for (const coding of ["zstd", "gzip, br", "utf-8"]) {
      const problem = await refusal(gzipSync(text), coding, 10_000);
      expect([problem.status, problem.details.headers]).toEqual([
        415,
        { "accept-encoding": "gzip, deflate, br" },
      ]);
    }
    expect(Buffer.from(await decompressed(Buffer.from("plain"), "identity", 10)).toString()).toBe("plain");
  });
});

test("bodies are decompressed one at a time, which leaves a thread for syncing the log", async () => {
  const sizes = [16 * 1024 ** 2, 1, 2, 3];
  const bodies = sizes.map((bytes) => gzipSync(Buffer.alloc(bytes)));
  const finished: number[] = [];
  await Promise.all(
    bodies.map(async (body) => finished.push((await decompressed(body, "gzip", sizes[0]!)).length)),
  );
  expect(finished).toEqual(sizes);
});
