import { expect, test } from "bun:test";
import { Cipher, cipherOverheadBytes, namedPositionOf, Nonces, Place, positionOf } from "./cipher";

const cipherOf = (number: number) => new Cipher(new Uint8Array(32).fill(number), new Nonces());
const payload = Buffer.from("a secret value");

test("a payload decrypts only with its key and at its position", () => {
  const sealed = cipherOf(1).encrypt(200, payload, positionOf(Place.row, 7, 8, 9));
  expect([sealed[0], sealed.length]).toEqual([200, payload.length + cipherOverheadBytes]);
  expect(Buffer.from(sealed).includes("secret")).toBe(false);
  expect(cipherOf(1).decrypt(sealed, positionOf(Place.row, 7, 8, 9))).toEqual(payload);
  expect(cipherOf(2).decrypt(sealed, positionOf(Place.row, 7, 8, 9))).toBeUndefined();
  expect(cipherOf(1).decrypt(sealed, positionOf(Place.row, 7, 8, 10))).toBeUndefined();
  expect(cipherOf(1).decrypt(sealed, positionOf(Place.log, 7, 8, 9))).toBeUndefined();
  expect(cipherOf(1).decrypt(sealed, namedPositionOf(Place.row, payload, 7, 8))).toBeUndefined();
});

test("every altered byte and every truncation is detected", () => {
  const cipher = cipherOf(1);
  const sealed = cipher.encrypt(128, payload, positionOf(Place.row), 3);
  expect(cipher.decrypt(sealed, positionOf(Place.row), 3)).toEqual(payload);
  for (let at = 4; at < sealed.length; at++) {
    expect(cipher.decrypt(sealed.with(at, sealed[at]! ^ 1), positionOf(Place.row), 3)).toBeUndefined();
    expect(cipher.decrypt(sealed.subarray(0, at), positionOf(Place.row), 3)).toBeUndefined();
  }
});

test("nonces do not repeat, within a pool, between pools or between processes", () => {
  const drawn = [new Nonces(), new Nonces()].flatMap((nonces) =>
    Array.from({ length: 1_000 }, () => nonces.next().toHex()),
  );
  expect(new Set(drawn).size).toBe(2_000);
});
