import { afterAll, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type DataKeys, EncryptionKeyError, noKeys } from "../../base/crypto/data-keys";
import { BadSnapshot } from "../bad-snapshot";
import { systemDisk } from "../disk";
import { ContentReader } from "./content-reader";
import { encodePieces, headerBytes, StoredFile } from "./sealed-file";
import { testKeys } from "./test-support";

const chunkBytes = 65_536;
const storedChunkBytes = chunkBytes + 29;
const keys = testKeys(1);
const directory = mkdtempSync(join(tmpdir(), "keelson-sealed-"));
const path = join(directory, "file");
afterAll(() => rmSync(directory, { recursive: true }));

async function encoded(content: Buffer, withKeys: DataKeys = keys): Promise<Buffer> {
  const pieces = [content.subarray(0, 7), content.subarray(7, 100_000), content.subarray(100_000)];
  return Buffer.concat(await Array.fromAsync(encodePieces(pieces, withKeys)));
}

function readWhole(stored: Uint8Array, withKeys = keys): Buffer {
  writeFileSync(path, stored);
  using file = new StoredFile(systemDisk(), path, withKeys);
  return file.read(0, file.bytes);
}

test.each([0, 1, chunkBytes - 1, chunkBytes, chunkBytes + 1, 3 * chunkBytes])(
  "any range of a file of %d bytes is read back",
  async (bytes) => {
    const content = randomBytes(bytes);
    for (const writer of [keys, noKeys]) {
      writeFileSync(path, await encoded(content, writer));
      using file = new StoredFile(systemDisk(), path, keys);
      await using reader = await ContentReader.open(path, keys);
      expect([file.bytes, reader.bytes]).toEqual([bytes, bytes]);
      for (const offset of [0, 5, chunkBytes - 2, chunkBytes, bytes, bytes + 9]) {
        for (const length of [0, 4, chunkBytes, 10 * chunkBytes]) {
          const expected = content.subarray(offset, offset + length);
          expect([
            file.read(offset, length).equals(expected),
            (await reader.read(offset, length)).equals(expected),
          ]).toEqual([true, true]);
        }
      }
    }
  },
);

test("a file that was altered, truncated, reordered or mixed with another is damaged", async () => {
  const content = randomBytes(3 * chunkBytes + 10);
  const [stored, other] = [await encoded(content), await encoded(content)];
  const chunk = (of: Buffer, at: number) =>
    of.subarray(headerBytes + at * storedChunkBytes).subarray(0, storedChunkBytes);
  const assembled = (...chunks: Buffer[]) => Buffer.concat([stored.subarray(0, headerBytes), ...chunks]);
  expect(readWhole(assembled(...[0, 1, 2, 3].map((at) => chunk(stored, at))))).toEqual(content);
  for (const wrong of [
    ...[headerBytes - 1, 70_000, stored.length - 1].map((at) => stored.with(at, stored[at]! ^ 1)),
    ...[
      headerBytes,
      headerBytes + 5,
      headerBytes + 3 * storedChunkBytes,
      headerBytes + storedChunkBytes + 5,
      stored.length - 1,
    ].map((end) => stored.subarray(0, end)),
    assembled(...[1, 0, 2, 3].map((at) => chunk(stored, at))),
    assembled(chunk(other, 0), ...[1, 2, 3].map((at) => chunk(stored, at))),
  ])
    expect(() => readWhole(wrong)).toThrow(BadSnapshot);
  expect(() => readWhole(stored, testKeys(2))).toThrow(EncryptionKeyError);
});
