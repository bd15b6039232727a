import { expect, test } from "bun:test";
import { readObject } from "../../../src/values/kubernetes/object";
import { decodeObject } from "../../../src/values/kubernetes/protobuf";
import { sumOf } from "../process-cost";
import { KubernetesObjects } from "./objects";

const objects = new KubernetesObjects({ valueBytes: 4096, randomShare: 0 });
const indexes = Array.from({ length: 320 }, (_, index) => index);
const under = (prefix: string) => indexes.filter((index) => objects.key(index).includes(prefix));

function compressedShare(values: readonly Buffer[]): number {
  const compressed = sumOf(values, (value) => Bun.zstdCompressSync(value, { level: 1 }).length);
  return compressed / sumOf(values, ({ length }) => length);
}

test("values are Kubernetes objects named after the last segment of their key", async () => {
  for (const index of [...under("/pods/").slice(0, 5), ...under("/minions/").slice(0, 5)]) {
    const decoded = decodeObject(objects.value(index));
    expect(decoded).toMatchObject({ metadata: { name: objects.key(index).toString().split("/").at(-1) } });
    expect(JSON.stringify(decoded)).not.toMatch(/"field \d/);
  }
  expect(await readObject(objects.value(under(".example.com/")[0]!))).toHaveProperty("managers.length", 2);
  expect(under("/secrets/")).toHaveLength(32);
});

test("keys and values are unique, reproducible, and of the requested mean size", () => {
  const values = indexes.flatMap((index) => [objects.value(index), objects.value(index, 1)]);
  expect(new Set(values.map((value) => value.toString("latin1"))).size).toBe(values.length);
  expect(new Set(indexes.map((index) => objects.key(index).toString().slice(-5))).size).toBe(indexes.length);
  expect(new KubernetesObjects({ valueBytes: 4096, randomShare: 0 }).value(7, 1)).toEqual(values[15]!);
  expect(sumOf(values, ({ length }) => length) / values.length / 4096).toBeCloseTo(1, 1);
});

test("values compress no better than those of a real API server", () => {
  const pods = under("/pods/").map((index) => objects.value(index));
  expect(compressedShare(pods)).toBeGreaterThan(0.45);
  expect(compressedShare([Buffer.concat(pods)])).toBeWithin(0.15, 0.3);
  const secrets = new KubernetesObjects({ valueBytes: 4096, incompressible: true });
  expect(compressedShare([Buffer.concat(indexes.map((index) => secrets.value(index)))])).toBeGreaterThan(
    0.99,
  );
});

test("by default, the last quarter of each value is incompressible", () => {
  const usual = new KubernetesObjects({ valueBytes: 4096 });
  const quarters = under("/pods/").flatMap((index) =>
    [0, 1].map((version) => {
      const value = usual.value(index, version);
      const kept = Math.floor(0.75 * value.length) - 2;
      expect(value.subarray(0, kept)).toEqual(objects.value(index, version).subarray(0, kept));
      return value.subarray(kept + 4);
    }),
  );
  expect(compressedShare([Buffer.concat(quarters)])).toBeGreaterThan(0.99);
});
