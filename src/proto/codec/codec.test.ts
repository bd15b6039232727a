import { expect, test } from "bun:test";
import {
  create,
  type DescField,
  type DescMessage,
  fromBinary,
  ScalarType,
  toBinary,
} from "@bufbuild/protobuf";
import { byLevel } from "../../../test/tools/level";
import { SeededRng } from "../../base/rng";
import {
  file_etcd_rpc,
  PutRequestSchema,
  type TxnRequest,
  TxnRequestSchema,
  TxnResponseSchema,
  RangeRequestSchema,
} from "../gen/etcd/rpc_pb";
import { CommandSchema, file_keelson_command } from "../gen/keelson/command_pb";
import { decodeUsual } from "./decode";
import { Encoder } from "./encode";
import { allocateWithMargins } from "./margins";

const rng = new SeededRng(7);
const chance = (part: number): boolean => rng.below(part) === 0;
const pick = <T>(list: readonly T[]): T => list[rng.below(list.length)]!;
const bytes = (max: number): Uint8Array => Uint8Array.from({ length: rng.below(max) }, () => rng.below(256));
const schemas = [...file_etcd_rpc.messages, ...file_keelson_command.messages];
const frequent = [PutRequestSchema, RangeRequestSchema, TxnRequestSchema, TxnResponseSchema, CommandSchema];

function valueOf(field: DescField, depth: number, odd: boolean): unknown {
  if (field.message !== undefined) return messageOf(field.message, depth + 1, odd);
  const bits = rng.bits64() >> BigInt(chance(4) ? 0 : rng.below(65));
  switch (field.scalar) {
    case ScalarType.BOOL:
      return chance(2);
    case ScalarType.BYTES:
      return bytes(chance(200) ? 40_000 : chance(5) ? 300 : 5);
    case ScalarType.STRING:
      return pick(["", "alice", "größe 🙂", ...(odd ? ["\ufeffa", "\ud800"] : [])]);
    case ScalarType.INT64:
      return BigInt.asIntN(64, bits);
    case ScalarType.UINT64:
    case ScalarType.FIXED64:
      return bits;
    case ScalarType.FIXED32:
    case ScalarType.UINT32:
      return Number(BigInt.asUintN(odd ? 32 : 28, bits));
    default:
      return rng.below(200) - (odd ? 20 : 0);
  }
}

/** With `odd`, it also has values that are left to the library. */
function messageOf(schema: DescMessage, depth: number, odd: boolean) {
  const message: Record<string, unknown> = {};
  for (const member of schema.members) {
    if (depth > 4 || chance(4)) continue;
    const field = member.kind === "oneof" ? pick(member.fields) : member;
    const value = () => valueOf(field, depth, odd);
    if (member.kind === "oneof") message[member.localName] = { case: field.localName, value: value() };
    else if (field.fieldKind === "list")
      message[field.localName] = Array.from({ length: rng.below(3) }, value);
    else message[field.localName] = value();
  }
  return create(schema, message);
}

test("every message encodes as with the library, and later encodings do not overwrite it", () => {
  const encoder = new Encoder();
  const pairs = Array.from({ length: 10_000 }, () => {
    const schema = pick(chance(2) ? frequent : schemas);
    const message = messageOf(schema, 0, chance(4));
    return [encoder.encode(schema, message), toBinary(schema, message)];
  });
  for (const [ours, theirs] of pairs) expect(ours).toEqual(theirs!);
});

test("frequent messages are decoded on the fast path, with the library's result", () => {
  for (let round = 0; round < 5_000; round++) {
    const schema: DescMessage = pick(frequent);
    const encoded = toBinary(schema, messageOf(schema, 0, false));
    expect(decodeUsual(schema, encoded)).toEqual(fromBinary(schema, encoded));
  }
});

test("mutated, truncated and concatenated messages decode as with the library, or fall back to it", () => {
  let taken = 0;
  const rounds = byLevel({ quick: 2_000, ci: 30_000 });
  for (let round = 0; round < rounds; round++) {
    const schema = pick(chance(2) ? frequent : schemas);
    const one = () => toBinary(schema, messageOf(schema, 2, true));
    let broken = new Uint8Array([...one(), ...(chance(4) ? one() : bytes(2))]);
    if (chance(4)) broken = broken.slice(0, rng.below(broken.length + 1));
    if (broken.length > 0 && chance(2)) broken[rng.below(broken.length)] = rng.below(256);
    const read = decodeUsual(schema, broken);
    if (read === undefined) continue;
    taken++;
    expect(read).toEqual(fromBinary(schema, broken));
  }
  expect(taken).toBeWithin(rounds * 0.1, rounds * 0.9);
});

test("an out-of-range number is rejected, and the next message is intact", () => {
  const encoder = new Encoder();
  const put = create(PutRequestSchema, { key: Uint8Array.of(1), prevKv: true });
  expect(() => encoder.encode(PutRequestSchema, { ...put, lease: 2n ** 63n })).toThrow();
  expect(encoder.encode(PutRequestSchema, put)).toEqual(toBinary(PutRequestSchema, put));
});

test("unknown fields are kept", () => {
  const encoded = Uint8Array.of(0x0a, 1, 7, 0x78, 5);
  expect(decodeUsual(PutRequestSchema, encoded)).toBeUndefined();
  expect(new Encoder().encode(PutRequestSchema, fromBinary(PutRequestSchema, encoded))).toEqual(encoded);
});

function receive(encoded: Uint8Array): Uint8Array {
  const buffer = allocateWithMargins(0, encoded.length);
  buffer.set(encoded);
  return buffer;
}

function commandOf(value: TxnRequest, user = "alice") {
  return create(CommandSchema, { version: 5, user, confirm: "yes", operation: { case: "txn", value } });
}

function largeTxn(): Uint8Array {
  const success = [2_000, 10, 3_000].map((length) => ({
    request: { case: "requestPut" as const, value: { key: bytes(9), value: new Uint8Array(length).fill(7) } },
  }));
  return toBinary(TxnRequestSchema, create(TxnRequestSchema, { success }));
}

test("a command is encoded around a received request, once", () => {
  const encoder = new Encoder();
  const received = receive(largeTxn());
  const txn = decodeUsual(TxnRequestSchema, received)!;
  const commands = [commandOf(txn), commandOf(txn, "bob")];
  const encoded = commands.map((command) => encoder.encode(CommandSchema, command));
  expect(encoded).toEqual(commands.map((command) => toBinary(CommandSchema, command)));
  expect(encoded.map(({ buffer }) => buffer === received.buffer)).toEqual([true, false]);
});

test("a received request is never changed, and reused only where it equals the encoding", () => {
  const encoder = new Encoder();
  let reused = 0;
  const rounds = byLevel({ quick: 200, ci: 2_000 });
  for (let round = 0; round < rounds; round++) {
    // An unknown field, a length that is not minimal, and an operation that is set twice.
    const extra = pick([[], [], [0x78, 5], [0x12, 0x80, 0], [0x12, 4, 0x0a, 0, 0x12, 0]]);
    const sent = new Uint8Array(chance(2) ? [...largeTxn(), ...extra] : [...extra, ...largeTxn()]);
    const received = receive(sent);
    const txn = fromBinary(TxnRequestSchema, received, { readUnknownFields: false });
    if (chance(6)) txn.success.reverse();
    if (chance(6)) txn.success.pop();
    const { request } = pick(txn.success);
    if (chance(4) && request.case === "requestPut") request.value.key = request.value.key.map(() => 1);
    if (chance(6) && request.case === "requestPut") request.value.value = request.value.value.map(() => 1);
    const command = commandOf(txn, chance(8) ? "u".repeat(300) : "alice");
    const expected = toBinary(CommandSchema, command);
    const encoded = encoder.encode(CommandSchema, command);
    expect(Buffer.compare(encoded, expected)).toBe(0);
    expect(Buffer.compare(received, sent)).toBe(0);
    if (encoded.buffer === received.buffer) reused++;
  }
  expect(reused).toBeWithin(rounds * 0.1, rounds * 0.75);
});
