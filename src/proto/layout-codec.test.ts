import { expect, test } from "bun:test";
import {
  create,
  type DescField,
  type DescMessage,
  type Message,
  ScalarType,
  toBinary,
  toJson,
} from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { type RangeResponse, RangeResponseSchema } from "./gen/etcd/rpc_pb";
import { decodeMessage, encodeMessage, FieldCutter } from "./layout-codec";
import { describeApi } from "./write-layouts";

function valueOf(field: DescField, depth: number): fc.Arbitrary<unknown> {
  if (field.message) return messageOf(field.message, depth + 1);
  if (field.enum) return fc.nat(field.enum.values.length - 1);
  if (field.scalar === ScalarType.INT64) return fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n);
  if (field.scalar === ScalarType.UINT64) return fc.bigInt(0n, 2n ** 64n - 1n);
  if (field.scalar === ScalarType.UINT32) return fc.nat(2 ** 32 - 1);
  if (field.scalar === ScalarType.BOOL) return fc.boolean();
  return field.scalar === ScalarType.STRING
    ? fc.string({ unit: "grapheme" })
    : fc.uint8Array({ maxLength: 200, size: "max" });
}

function messageOf(schema: DescMessage, depth = 0): fc.Arbitrary<Message> {
  const members = (depth > 3 ? [] : schema.members).map((member) => {
    if (member.kind === "oneof") {
      const cases = member.fields.map((field) =>
        fc.record({ case: fc.constant(field.localName), value: valueOf(field, depth) }),
      );
      return [member.localName, fc.oneof(...cases)];
    }
    const value = valueOf(member, depth);
    return [member.localName, member.fieldKind === "list" ? fc.array(value, { maxLength: 3 }) : value];
  });
  return fc.record(Object.fromEntries(members), { requiredKeys: [] }).map((fields) => create(schema, fields));
}

test("every message is encoded and decoded as by the protobuf library", async () => {
  const schemas = [...describeApi().messages];
  expect(schemas.length).toBeGreaterThan(50);
  for (const schema of schemas) {
    const agrees = fc.property(messageOf(schema), (message) => {
      const bytes = Buffer.from(toBinary(schema, message));
      expect(encodeMessage(schema.typeName, message)).toEqual(bytes);
      expect(toJson(schema, decodeMessage(schema.typeName, bytes))).toEqual(toJson(schema, message));
    });
    await fc.assert(agrees, { seed: 1, numRuns: 15 });
  }
});

test("a message yields the same keys with any chunk size", async () => {
  const { typeName } = RangeResponseSchema;
  const agrees = fc.property(
    messageOf(RangeResponseSchema),
    fc.integer({ min: 1, max: 300 }),
    (message, size) => {
      const bytes = encodeMessage(typeName, message);
      const cutter = new FieldCutter();
      const kvs = [];
      for (let at = 0; at < bytes.length; at += size) {
        const fields = cutter.add(bytes.subarray(at, at + size));
        if (fields !== undefined) kvs.push(...decodeMessage<RangeResponse>(typeName, fields).kvs);
      }
      expect(cutter.isBetweenFields).toBe(true);
      expect(kvs).toEqual(decodeMessage<RangeResponse>(typeName, bytes).kvs);
    },
  );
  await fc.assert(agrees, { seed: 1 });
});

test("unknown fields are skipped, and a truncated message is rejected", () => {
  const read = (hex: string) =>
    decodeMessage<RangeResponse>(RangeResponseSchema.typeName, Buffer.from(hex, "hex"));
  expect(read("7a02010278012007").count).toBe(7n);
  for (const hex of ["20", "2080", "1205", "7a05"]) expect(() => read(hex)).toThrow("truncated");
});
