/** The metadata of custom resources is read without decoding their other members. */
import { expect, test } from "bun:test";
import { decodeCbor } from "./cbor";
import { storedObjectOf } from "./stored-object";

function head(major: number, count: number) {
  if (count < 24) return Buffer.of((major << 5) | count);
  return Buffer.of((major << 5) | 26, count >>> 24, count >>> 16, count >>> 8, count);
}

function itemOf(value: unknown): Buffer {
  if (typeof value === "boolean") return Buffer.of(value ? 0xf5 : 0xf4);
  if (typeof value === "number")
    return Number.isInteger(value) ? head(0, value) : Buffer.from(`fb${"3fe0".padEnd(16, "0")}`, "hex");
  if (typeof value === "string") return Buffer.concat([head(2, value.length), Buffer.from(value)]);
  if (value instanceof Uint8Array) return Buffer.concat([head(6, 22), head(2, value.length), value]);
  if (Array.isArray(value)) return Buffer.concat([head(4, value.length), ...value.map(itemOf)]);
  const members = Object.entries(value as object);
  return Buffer.concat([head(5, members.length), ...members.flat().map(itemOf)]);
}

const cborOf = (value: object) => Buffer.concat([Buffer.of(0xd9, 0xd9, 0xf7), itemOf(value)]);
const jsonOf = (value: object) => Buffer.from(JSON.stringify(value));

const key = "/registry/example.com/databases/shop/main";
const [apiVersion, kind] = ["example.com/v1", "Database"];
const ownerReferences = [{ apiVersion: "apps/v1", controller: true, name: "web", uid: "u0" }];
const metadata = { name: "main", namespace: "shop", ownerReferences, uid: "u1" };
const spec = {
  metadata: { uid: "other" },
  list: [1, 70_000, 0.5, [], {}, false],
  bytes: Buffer.alloc(30, 0xa1),
};
const expected = {
  type: "Database.example.com",
  uid: "u1",
  owners: [{ name: "web", uid: "u0", apiVersion: "apps/v1", isController: true }],
};

test.each([
  ["after the metadata", { apiVersion, kind, metadata, spec }],
  ["before the metadata", { kind, spec, metadata, apiVersion }],
  ["before the kind", { apiVersion, metadata, spec, kind }],
  ["also as a label", { apiVersion, kind, metadata: { labels: { a: "", spec: "" }, ...metadata }, spec }],
  ["only within a text", { apiVersion, data: ',"spec":', kind, metadata }],
])("a custom resource is recognized with spec %s", (_, object) => {
  expect(decodeCbor(cborOf(object))).toMatchObject({ kind, metadata });
  expect(storedObjectOf(key, jsonOf(object))).toMatchObject(expected);
  expect(storedObjectOf(key, cborOf(object))).toMatchObject(expected);
});

test("a custom resource with too many items for the CBOR decoder is recognized", () => {
  const value = cborOf({ kind, spec: Array<number>(200_000).fill(1), metadata, apiVersion });
  expect(() => decodeCbor(value)).toThrow("more than");
  expect(storedObjectOf(key, value)).toMatchObject(expected);
});

test("truncated CBOR, and a count far beyond the data, are not objects", () => {
  const value = cborOf({ kind, spec, metadata, apiVersion });
  for (let length = 0; length < value.length; length++)
    expect(storedObjectOf(key, value.subarray(0, length))).toBeUndefined();
  expect(storedObjectOf(key, Buffer.from(`d9d9f7a141619b${"ff".repeat(8)}01`, "hex"))).toBeUndefined();
});
