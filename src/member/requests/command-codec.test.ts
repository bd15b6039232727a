import { expect, test } from "bun:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { decodeCommand, encodeCommand, replaceTimestamp } from "./command-codec";

const int64 = fc.oneof(fc.constant(0n), fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }));
const uint64 = fc.oneof(fc.constant(0n), fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }));
const bytes = fc.uint8Array({ maxLength: 400 });

const commands = fc
  .record({
    version: fc.nat(300),
    requestId: fc.option(fc.record({ memberId: uint64, incarnation: uint64, sequence: uint64 }), {
      nil: null,
    }),
    user: fc.constantFrom("", "", "root"),
    idempotencyKey: fc.oneof(fc.constant(new Uint8Array(0)), bytes),
    proposedAtMs: int64,
    put: fc.record({
      key: bytes,
      value: bytes,
      lease: int64,
      prevKv: fc.boolean(),
      ignoreValue: fc.boolean(),
      ignoreLease: fc.boolean(),
    }),
  })
  .map(({ put, requestId, ...envelope }) =>
    create(CommandSchema, {
      ...envelope,
      ...(requestId === null ? {} : { requestId }),
      operation: { case: "put", value: put },
    }),
  );

test("the fast put encoder matches the schema encoder byte for byte, and round-trips", async () => {
  await fc.assert(
    fc.property(commands, (command) => {
      const encoded = encodeCommand(command);
      expect(Buffer.from(encoded)).toEqual(Buffer.from(toBinary(CommandSchema, command)));
      expect(decodeCommand(encoded)).toEqual(command);
    }),
    { numRuns: 500 },
  );
});

test("every other operation round-trips", () => {
  const command = create(CommandSchema, {
    version: 1,
    operation: { case: "leaseRevoke", value: { id: 7n, expiredInTerm: 3n } },
  });
  expect(decodeCommand(encodeCommand(command))).toEqual(command);
});

test("the fast put decoder accepts and rejects unusual input exactly as the schema does", async () => {
  const attempt = (read: () => unknown): unknown => {
    try {
      return read();
    } catch {
      return "refused";
    }
  };
  await fc.assert(
    fc.property(commands, fc.nat(), fc.nat(255), fc.nat(4), (command, position, byte, cut) => {
      const bytes = Uint8Array.from(encodeCommand(command));
      bytes[position % Math.min(bytes.length, 60)] = byte;
      const damaged = bytes.subarray(0, bytes.length - cut);
      const expected = attempt(() => fromBinary(CommandSchema, damaged, { recursionLimit: 128 }));
      expect(attempt(() => decodeCommand(damaged))).toEqual(expected);
    }),
    { numRuns: 3_000 },
  );
});

test("a timestamp far from the leader's time is replaced, and nothing else changes", async () => {
  const leaderMs = 1_800_000_000_000;
  await fc.assert(
    fc.property(commands, (command) => {
      const encoded = encodeCommand(command);
      const behindMs = leaderMs - Number(command.proposedAtMs);
      const near = behindMs >= 0 && behindMs <= 100;
      // A command without a time stays as it is, because members always set one.
      const stays = near || command.proposedAtMs === 0n;
      const expected = stays ? command : { ...command, proposedAtMs: BigInt(leaderMs) };
      expect(decodeCommand(replaceTimestamp(encoded, leaderMs))).toEqual(expected);
    }),
    { numRuns: 500 },
  );
  expect(replaceTimestamp(new Uint8Array([1]), leaderMs)).toEqual(new Uint8Array([1]));
  expect(replaceTimestamp(new Uint8Array([0x12, 0xff]), leaderMs)).toEqual(new Uint8Array([0x12, 0xff]));
});
