import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import * as fc from "fast-check";
import { decode, naturalView } from "../decoders";
import { readObject } from "./object";
import { decodeObject } from "./protobuf";

const sample = (name: string): Buffer => readFileSync(join(import.meta.dir, "testdata", name));

test.each(["Pod", "Lease"])("a %s with every field set is decoded to the JSON of Kubernetes", (kind) => {
  expect(decodeObject(sample(`${kind}.pb`))).toEqual(
    JSON.parse(gunzipSync(sample(`${kind}.json.gz`)).toString()),
  );
});

test("an unknown kind shows its fields by number", () => {
  const value = Buffer.from(sample("Lease.pb").toString("latin1").replace("Lease", "Loose"), "latin1");
  expect(decodeObject(value)).toMatchObject({ kind: "Loose", "field 1": { "field 1": "nameValue" } });
});

test("custom resources are decoded as JSON, and encrypted objects are identified", async () => {
  const managedFields = [{ manager: "helm", fieldsV1: { "f:data": { 'k:{"port":80}': { ".": {} } } } }];
  const value = Buffer.from(
    JSON.stringify({ apiVersion: "a/v1", data: [], kind: "A", metadata: { managedFields } }),
  );
  expect(naturalView(value)).toBe("kubernetes");
  expect(await readObject(value)).toMatchObject({ managers: [{ name: "helm", fields: ["data[port=80]"] }] });
  expect(await readObject(Buffer.from("k8s:enc:aescbc:v1:key1:..."))).toContain("encrypted");
});

test("a damaged object is shown or refused with a reason", async () => {
  const whole = sample("Lease.pb");
  const outcomes = new Set<boolean>();
  for (const [at, byte] of await fc.sample(fc.tuple(fc.nat(whole.length - 1), fc.nat(255)), {
    seed: 1,
    numRuns: 200,
  })) {
    for (const value of [whole.with(at, byte), whole.subarray(0, at)])
      outcomes.add((await decode(value, "kubernetes")).ok);
  }
  expect(outcomes).toEqual(new Set([true, false]));
});

test("a custom resource may start with any field, but an embedded object is not mistaken for one", () => {
  const object = { apiVersion: "a/v1", kind: "A", metadata: { name: "a" } };
  const views = [
    { action: "deny", ...object },
    { event: "created", object },
  ].map((value) => naturalView(Buffer.from(JSON.stringify(value))));
  expect(views).toEqual(["kubernetes", "json"]);
});

const byteString = (text: string): string =>
  `${(0x40 + text.length).toString(16)}${Buffer.from(text).toString("hex")}`;
const cborObject = (spec: string): Buffer => {
  const fields = ["apiVersion", "a/v1", "kind", "A", "metadata"].map(byteString).join("");
  return Buffer.from(`d9d9f7a4${fields}a0${byteString("spec")}${spec}`, "hex");
};

test.each([
  ["1903e8", 1000],
  ["3863", -100],
  ["1b7fffffffffffffff", 2n ** 63n - 1n],
  ["83f93e00fa47c35000fb3ff199999999999a", [1.5, 100_000, 1.1]],
  ["9ff4f5f6ff", [false, true, null]],
  ["bf616162c3bcff", { a: "ü" }],
  ["d64200ff", "AP8="],
])("the CBOR item %s is decoded", async (hex, spec) => {
  expect(naturalView(cborObject(hex))).toBe("kubernetes");
  expect(await readObject(cborObject(hex))).toEqual({
    object: { apiVersion: "a/v1", kind: "A", metadata: {}, spec },
    managers: [],
  });
});

test.each([
  ["9bffffffffffffffff", "unexpected end"],
  ["5bffffffffffffffff", "unexpected end"],
  ["81".repeat(1_000), "nested too deeply"],
  [`9f${"00".repeat(200_000)}ff`, "more than 200,000 items"],
  ["0000", "after the object"],
  ["1c", "unsupported"],
])("invalid CBOR is rejected with a reason: %#", async (hex, reason) => {
  expect(await readObject(cborObject(hex))).toContain(reason);
});
