import { expect, test } from "bun:test";
import type { TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import { Tally, type Write } from "../kv/batches";
import { type ObjectFields, objectJson } from "../undelete/test-support";
import { Dependencies } from "./dependencies";
import { WriteBack } from "./write-back";

type Objects = Record<string, ObjectFields>;

const keysOf = ({ success }: TxnRequest) =>
  success.map(({ request }) => Buffer.from((request.value as { key: Uint8Array }).key).toString());

/** Writes the objects, and returns the keys of each committed transaction. `commit` can make a transaction fail. */
async function written(objects: Objects, commit = async (_keys: string[]) => true) {
  const dependencies = new Dependencies();
  const valueOf = (key: string) => Buffer.from(objectJson(key, objects[key]));
  for (const key of Object.keys(objects)) await dependencies.addValue(key, valueOf(key));
  const [batches, tally] = [[] as string[][], new Tally()];
  const writeBack = new WriteBack({
    dependencies,
    tally,
    isPresent: () => false,
    commit: async (txn) => (await commit(keysOf(txn))) && batches.push(keysOf(txn)) > 0,
  });
  await writeBack.writeObjects(Object.keys(objects), (keys) =>
    keys.map((key) => ({ key: Buffer.from(key), value: valueOf(key), base: 0n })),
  );
  return { batches, tally, withheld: Object.fromEntries(writeBack.withheld) };
}

const [deployment, replicaSet, map, secret, claim] = [
  "deployments",
  "replicasets",
  "configmaps",
  "secrets",
  "persistentvolumeclaims",
].map((resource) => `/custom/${resource}/shop/web`) as [string, string, string, string, string];
const volume = "/custom/persistentvolumes/data";
const volumeWith = (persistentVolumeReclaimPolicy: string): ObjectFields => ({
  spec: { persistentVolumeReclaimPolicy, claimRef: { namespace: "shop", name: "web", uid: claim } },
});
const many = (resource: string, count: number, fields: ObjectFields = {}): Objects =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`/custom/${resource}/shop/n${at}`, fields]));

test("only the deletes that may concern Kubernetes get a transaction each", async () => {
  const batches: string[][] = [];
  const commit = async (txn: TxnRequest) => batches.push(keysOf(txn)) > 0;
  const deletion = (key: string): Write => ({ key: Buffer.from(key), value: undefined, base: 1n });
  const writeBack = new WriteBack({
    dependencies: new Dependencies(),
    commit,
    tally: new Tally(),
    isPresent: () => false,
  });
  await writeBack.writeOthers([map, secret, "app/a", "app/b"].map(deletion));
  expect(batches.sort()).toEqual([[map], [secret], ["app/a", "app/b"]]);
});

test("dependents follow their owner in its transaction, however many keys lie between them", async () => {
  const unrelated = many("configmaps", 200);
  const objects = {
    [map]: { owner: replicaSet },
    ...unrelated,
    [deployment]: {},
    [replicaSet]: { owner: deployment },
  };
  expect(new Set((await written(objects)).batches)).toEqual(
    new Set([[deployment, replicaSet, map], ...Object.keys(unrelated).map((key) => [key])]),
  );
});

test("siblings without their owner get a transaction each", async () => {
  const siblings = many("configmaps", 2, { owner: deployment });
  expect((await written(siblings)).batches).toEqual(Object.keys(siblings).map((key) => [key]));
});

test.each([60, 63, 64])(
  "a family that fits into a batch is not split after %d other objects",
  async (count) => {
    const dependents = many("secrets", 63, { owner: deployment });
    const { batches } = await written({ ...many("configmaps", count), [deployment]: {}, ...dependents });
    expect(batches.at(-1)).toEqual([deployment, ...Object.keys(dependents)]);
  },
);

test("the batches of a larger family wait for its owner", async () => {
  const dependents = many("configmaps", 300, { owner: deployment });
  const slowOwner = (keys: string[]) => Bun.sleep(keys.includes(deployment) ? 5 : 0).then(() => true);
  const { batches } = await written({ ...dependents, [deployment]: {} }, slowOwner);
  expect(batches.flat()).toEqual([deployment, ...Object.keys(dependents)]);
});

test("a cycle of owners and a long chain are written completely", async () => {
  const cycle = await written({ [map]: { owner: secret }, [secret]: { owner: map } });
  expect(cycle.batches).toEqual([[secret, map]]);
  const keys = Object.keys(many("secrets", 3_000));
  const chain = await written(Object.fromEntries(keys.map((key, at) => [key, { owner: keys[at + 1] }])));
  expect(chain.batches.flat()).toEqual(keys.toReversed());
});

test("everything that needs a conflicting object is withheld, and nothing else", async () => {
  const objects = {
    [deployment]: {},
    [claim]: { owner: deployment },
    [volume]: volumeWith("Delete"),
    [secret]: {},
  };
  const { batches, tally, withheld } = await written(objects, async (keys) => !keys.includes(deployment));
  expect(withheld).toEqual({ [claim]: deployment, [volume]: claim });
  expect([batches, tally.puts, tally.modified]).toEqual([[[secret]], 1, 1]);
});

test("a retained volume does not need its claim", async () => {
  const { batches } = await written(
    { [claim]: {}, [volume]: volumeWith("Retain") },
    async (keys) => !keys.includes(claim),
  );
  expect(batches).toEqual([[volume]]);
});

test("if the write of a claim fails, the writes in flight finish, and no volume is written", async () => {
  const finished: string[] = [];
  const commit = async (keys: string[]) => {
    if (keys.includes(claim)) throw new Error("lost");
    await Bun.sleep(5);
    return finished.push(...keys) > 0;
  };
  await expect(written({ [claim]: {}, [volume]: {}, [secret]: {} }, commit)).rejects.toThrow("lost");
  expect(finished).toEqual([secret]);
});
