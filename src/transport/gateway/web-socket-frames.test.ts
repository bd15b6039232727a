/** Tests with frames that are divided anywhere or invalid in some way. */
import { describe, expect, test } from "bun:test";
import { isUtf8 } from "node:buffer";
import { SeededRng } from "../../base/rng";
import { closeCodeOf, FrameError, FrameReader, Opcode, Utf8Check } from "./web-socket-frames";

/** A frame as a client sends it, with a masked payload. */
function masked(opcode: number, payload: Buffer, final = true): Buffer {
  const { length } = payload;
  const head = Buffer.alloc(length < 126 ? 2 : length < 65_536 ? 4 : 10);
  head[0] = (final ? 0x80 : 0) | opcode;
  if (length < 126) head[1] = 0x80 | length;
  else if (length < 65_536) {
    head[1] = 0x80 | 126;
    head.writeUInt16BE(length, 2);
  } else {
    head[1] = 0x80 | 127;
    head.writeBigUInt64BE(BigInt(length), 2);
  }
  const mask = Buffer.from([1, 2, 3, 4]);
  return Buffer.concat([head, mask, payload.map((byte, at) => byte ^ mask[at & 3]!)]);
}

test("UTF-8 validation is correct wherever the text is split", () => {
  const text = Buffer.from("a\u00e4\u20ac\u{1f600}z");
  const takes = (bytes: Buffer, pieceBytes: number): boolean => {
    const check = new Utf8Check();
    for (let at = 0; at < bytes.length; at += pieceBytes) {
      if (!check.takes(bytes.subarray(at, at + pieceBytes), at + pieceBytes >= bytes.length)) return false;
    }
    return true;
  };
  for (let pieceBytes = 1; pieceBytes <= text.length; pieceBytes++) {
    expect(takes(text, pieceBytes)).toBe(true);
    for (let length = 2; length < text.length; length++) {
      const cut = text.subarray(0, length);
      expect(takes(cut, pieceBytes)).toBe(isUtf8(cut));
    }
    for (const broken of [
      [0xc0, 0x80],
      [0xed, 0xa0, 0x80],
      [0x61, 0x80],
      [0xff, 0x61],
      [0xf4, 0x90, 0x80, 0x80],
    ]) {
      expect(takes(Buffer.from(broken), pieceBytes)).toBe(false);
    }
  }
});

test("a close frame has either no status code or a valid one", () => {
  const closing = (...bytes: number[]): number | undefined => {
    try {
      return closeCodeOf(Buffer.from(bytes));
    } catch (error) {
      return -(error as FrameError).closeCode;
    }
  };
  expect(closing()).toBeUndefined();
  expect(closing(0x03, 0xe8)).toBe(1000);
  expect(closing(0x0f, 0xa0, 0x61)).toBe(4000);
  expect(closing(0x03)).toBe(-1002);
  for (const code of [0, 999, 1004, 1005, 1006, 1015, 1016, 2999, 5000]) {
    expect(closing(code >> 8, code & 0xff)).toBe(-1002);
  }
  expect(closing(0x03, 0xe8, 0xff)).toBe(-1007);
});

describe("client frames", () => {
  test("parse the same however they are split", () => {
    const rng = new SeededRng(1);
    const messages = [0, 1, 125, 126, 70_000].map((bytes) => Buffer.alloc(bytes, bytes % 251));
    const sent = Buffer.concat([
      ...messages.map((message) => masked(Opcode.binary, message)),
      masked(Opcode.text, Buffer.from("a"), false),
      masked(Opcode.ping, Buffer.from("p")),
      masked(Opcode.continuation, Buffer.from("b")),
    ]);
    for (let round = 0; round < 50; round++) {
      const reader = new FrameReader(100_000);
      const read: Buffer[] = [];
      const pings: string[] = [];
      let message: Buffer[] = [];
      for (let at = 0; at < sent.length;) {
        const bytes = 1 + rng.below(round < 25 ? 40_000 : 10);
        for (const { opcode, final, payload } of reader.push(sent.subarray(at, at + bytes))) {
          if (opcode === Opcode.ping) pings.push(payload.toString());
          else {
            message.push(payload);
            if (!final) continue;
            read.push(Buffer.concat(message));
            message = [];
          }
        }
        at += bytes;
      }
      expect(read.map(({ length }) => length)).toEqual([0, 1, 125, 126, 70_000, 2]);
      expect(read.slice(0, 5).every((bytes, at) => bytes.equals(messages[at]!))).toBe(true);
      expect(read[5]!.toString()).toBe("ab");
      expect(pings).toEqual(["p"]);
    }
  });

  test("are streamed: only headers are buffered, not large payloads", () => {
    const reader = new FrameReader(8 * 1024 ** 2);
    const sent = masked(Opcode.text, Buffer.alloc(6 * 1024 ** 2, "x"));
    let handedOn = 0;
    for (let at = 0; at < sent.length; at += 65_536) {
      for (const { payload } of reader.push(sent.subarray(at, at + 65_536))) handedOn += payload.length;
      expect(reader.heldBytes).toBeLessThan(14);
      expect(handedOn).toBeGreaterThan(Math.min(at, 6 * 1024 ** 2) - 65_536);
    }
    expect(handedOn).toBe(6 * 1024 ** 2);
  });

  test("that violate the protocol are rejected with the reason", () => {
    const code = (bytes: readonly number[]): number | undefined => {
      try {
        for (const _frame of new FrameReader(1_000).push(Buffer.from(bytes)));
        return undefined;
      } catch (error) {
        return (error as FrameError).closeCode;
      }
    };
    expect(code([0x81, 0x01, 0x61])).toBe(1002);
    expect(code([0xc1, 0x80, 0, 0, 0, 0])).toBe(1002);
    expect(code([0x83, 0x80, 0, 0, 0, 0])).toBe(1002);
    expect(code([0x09, 0x80, 0, 0, 0, 0])).toBe(1002);
    expect(code([0x89, 0xfe, 0, 126])).toBe(1002);
    expect(code([0x81, 0xff, 0, 0, 0, 9, 0, 0, 0, 0])).toBe(1009);
    expect(code([0x81, 0x80, 0, 0, 0, 0])).toBeUndefined();
    // A continuation without a message, and a new message
    // within another one. Control frames are allowed there.
    expect(code([0x80, 0x80, 0, 0, 0, 0])).toBe(1002);
    expect(code([0x01, 0x80, 0, 0, 0, 0, 0x81, 0x80, 0, 0, 0, 0])).toBe(1002);
    expect(code([0x01, 0x80, 0, 0, 0, 0, 0x89, 0x80, 0, 0, 0, 0, 0x80, 0x80, 0, 0, 0, 0])).toBeUndefined();
    // Invalid UTF-8 is an error in a text message, but not in a binary one.
    expect(code([0x81, 0x81, 0, 0, 0, 0, 0xff])).toBe(1007);
    expect(code([0x82, 0x81, 0, 0, 0, 0, 0xff])).toBeUndefined();
  });
});
