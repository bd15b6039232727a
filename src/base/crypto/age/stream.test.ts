import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { generateIdentity, parseIdentities } from "./keys";
import { decrypt, decryptBytes, encrypt, encryptBytes } from "./stream";

const chunkBytes = 64 * 1024;
const storedChunkBytes = chunkBytes + 16;
const [own, other] = [generateIdentity(), generateIdentity()];
const identities = parseIdentities(own.text);

/** Reuses one buffer, as a snapshot's reader may. */
function* inPieces(bytes: Buffer, size: number): Iterable<Uint8Array> {
  const piece = Buffer.alloc(size);
  for (let at = 0; at < bytes.length; at += size) yield piece.subarray(0, bytes.copy(piece, 0, at));
}

test.each([0, 1, chunkBytes, chunkBytes + 1, 9 * chunkBytes])(
  "%d bytes round-trip with any chunking",
  async (length) => {
    const plaintext = randomBytes(length);
    for (const size of [length < 2 ? 1 : 7_001, chunkBytes, 1024 ** 2]) {
      const file = await Array.fromAsync(
        encrypt(inPieces(plaintext, size), [other.recipient, own.recipient]),
      );
      const pieces = await Array.fromAsync(decrypt(inPieces(Buffer.concat(file), size), identities));
      expect(Buffer.concat(pieces).equals(plaintext)).toBe(true);
    }
  },
);

test("equal content shares no ciphertext, in one file or in two", async () => {
  const zeros = Buffer.alloc(3 * chunkBytes);
  const files = [await encryptBytes(zeros, [own.recipient]), await encryptBytes(zeros, [own.recipient])];
  const starts = files.flatMap((file) =>
    [1, 2, 3].map((back) => file.subarray(-back * storedChunkBytes).toString("hex", 0, 16)),
  );
  expect(new Set(starts).size).toBe(6);
});

test("every changed byte and every truncation of a small file is refused", async () => {
  const file = await encryptBytes(Buffer.from("secret"), [own.recipient]);
  for (let at = 0; at < file.length; at++) {
    const changed = Buffer.from(file);
    changed[at]! ^= 1;
    for (const bad of [changed, file.subarray(0, at)])
      await expect(decryptBytes(bad, identities)).rejects.toMatchObject({ name: "AgeError" });
  }
});

test("dropped, swapped and appended chunks are reported as corruption", async () => {
  const file = await encryptBytes(randomBytes(3 * chunkBytes), [own.recipient]);
  const head = file.subarray(0, -3 * storedChunkBytes);
  const chunk = (at: number) =>
    file.subarray(head.length + at * storedChunkBytes).subarray(0, storedChunkBytes);
  for (const order of [
    [0, 1],
    [1, 0, 2],
    [0, 2],
    [0, 1, 2, 2],
  ]) {
    const bad = Buffer.concat([head, ...order.map(chunk)]);
    await expect(decryptBytes(bad, identities)).rejects.toMatchObject({ kind: "damaged" });
  }
});

test("an unbounded header is reported as corruption, but a wrong identity is not", async () => {
  const file = await encryptBytes(Buffer.from("secret"), [other.recipient]);
  await expect(decryptBytes(file, identities)).rejects.toMatchObject({ kind: "no-identity" });
  function* endless() {
    for (;;) yield Buffer.alloc(4_096, "a");
  }
  await expect(Array.fromAsync(decrypt(endless(), identities))).rejects.toMatchObject({ kind: "damaged" });
});
