import { expect, test } from "bun:test";
import type { Write } from "../kv/batches";
import { type ObjectFields, objectJson } from "../undelete/test-support";
import { writeBack } from "./write-back";

const deletion = (key: string): Write => ({ key: Buffer.from(key), value: undefined, base: 1n });
const put = (key: string, fields?: ObjectFields): Write => ({
  key: Buffer.from(key),
  value: Buffer.from(objectJson(key, fields)),
  base: 0n,
});
const keysOf = (batch: readonly Write[]) => batch.map(({ key }) => Buffer.from(key).toString());

async function batchesOf(writes: readonly Write[]): Promise<string[][]> {
  const batches: string[][] = [];
  await writeBack(writes, async (batch) => void batches.push(keysOf(batch)));
  return batches.sort();
}

test("only the keys of Kubernetes get a transaction each", async () => {
  const plain = ["app/a", "app/b"];
  expect(await batchesOf(plain.map(deletion))).toEqual([plain]);
  const secrets = ["a", "b"].map((name) => `/custom/secrets/shop/${name}`);
  expect(await batchesOf(secrets.map(deletion))).toEqual(secrets.map((key) => [key]));
});

test("dependents stay in the transaction of their owner", async () => {
  const [deployment, replicaSet, map, secret] = ["deployments", "replicasets", "configmaps", "secrets"].map(
    (resource) => `/custom/${resource}/shop/web`,
  ) as [string, string, string, string];
  const writes = [
    put(deployment),
    put(replicaSet, { owner: deployment }),
    put(map, { owner: replicaSet }),
    put(secret),
  ];
  expect(await batchesOf(writes)).toEqual([[deployment, replicaSet, map], [secret]]);
});

test("a dependent that precedes its owner stays in its transaction, but siblings without their owner do not", async () => {
  const owner = "/registry/deployments/shop/web";
  const maps = ["a", "b"].map((name) => `/registry/configmaps/shop/${name}`);
  const dependents = maps.map((key) => put(key, { owner }));
  expect(await batchesOf([...dependents, put(owner)])).toEqual([[...maps, owner]]);
  expect(await batchesOf(dependents)).toEqual(maps.map((key) => [key]));
});

test("if the write of a claim fails, the writes in flight finish, and its volume is not written", async () => {
  const [claim, volume, secret] = [
    "persistentvolumeclaims/shop/data",
    "persistentvolumes/data",
    "secrets/shop/a",
  ].map((path) => `/registry/${path}`) as [string, string, string];
  const written: string[] = [];
  const send = async (batch: readonly Write[]) => {
    if (keysOf(batch).includes(claim)) throw new Error("lost");
    await Bun.sleep(5);
    written.push(...keysOf(batch));
  };
  await expect(writeBack([put(claim), put(volume), put(secret)], send)).rejects.toThrow("lost");
  expect(written).toEqual([secret]);
});
