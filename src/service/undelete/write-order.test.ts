/** The order that keeps the garbage collector from deleting dependents again. `collector.system.test.ts` tries the real one. */
import { expect, test } from "bun:test";
import { slowTest } from "../../../test/tools/slow-test";
import { stages } from "../../values/kubernetes/undelete-rules";
import { Tally } from "../kv/batches";
import { resultOf } from "./report";
import { definitionKey, TestStore } from "./test-support";
import { writePlan } from "./write";

const [role, secret] = ["/registry/clusterroles/installer", "/registry/secrets/shop/password"];
const clusterDatabase = "/registry/example.com/databases/main";

/** Creates each key with its owner, and deletes them all. */
function afterDeletion(owners: Record<string, string | undefined>): TestStore {
  const store = new TestStore();
  for (const [key, owner] of Object.entries(owners)) store.putObject(key, { owner });
  for (const key of Object.keys(owners)) store.remove(key);
  return store;
}

const planOf = async (store: TestStore, name: string) => (await store.plan({ kind: "key", name }))!;

async function stagesOf(store: TestStore, name: string): Promise<Record<string, readonly string[]>> {
  const plan = await planOf(store, name);
  const named = Object.entries(stages).map(([stage, at]) => [stage, plan.stages[at]!] as const);
  return Object.fromEntries(named.filter(([, keys]) => keys.length > 0));
}

const afterDefinitionDeletion = () =>
  afterDeletion({ [definitionKey]: undefined, [clusterDatabase]: undefined, [secret]: clusterDatabase });

test("the dependents of a cluster-scoped custom resource wait for its definition, also in a second run", async () => {
  const store = afterDefinitionDeletion();
  expect(await stagesOf(store, definitionKey)).toEqual({
    customResources: [clusterDatabase],
    definitions: [definitionKey],
    ofUnwatchedOwners: [secret],
  });
  await (await planOf(store, definitionKey)).write(stages.others);
  expect(await stagesOf(store, definitionKey)).toEqual({ ofUnwatchedOwners: [secret] });
});

test("they wait only for their owner if the definition was not deleted", async () => {
  const store = new TestStore();
  store.putObject(definitionKey);
  store.putObject(clusterDatabase);
  store.putObject(secret, { owner: clusterDatabase });
  for (const key of [clusterDatabase, secret]) store.remove(key);
  expect(await stagesOf(store, clusterDatabase)).toEqual({
    others: [clusterDatabase],
    ofClusterOwners: [secret],
  });
});

test("a definition with an owner still precedes the dependents of its resources", async () => {
  const database = "/registry/example.com/databases/shop/main";
  const store = afterDeletion({
    [role]: undefined,
    [definitionKey]: role,
    [database]: undefined,
    [secret]: database,
  });
  expect(await stagesOf(store, role)).toEqual({
    customResources: [database],
    others: [role],
    ofClusterOwners: [definitionKey],
    ofLateOwners: [secret],
  });
});

slowTest("an undelete can be canceled while it waits for the garbage collector", async () => {
  const store = afterDefinitionDeletion();
  await (await planOf(store, definitionKey)).write(stages.others);
  const read: string[] = [];
  const writer = {
    read: (keys: readonly string[]) => (read.push(...keys), []),
    commit: () => Promise.reject(new Error("canceled")),
    progress() {},
    space: () => undefined,
  };
  await expect(writePlan(await planOf(store, definitionKey), writer, new Tally())).rejects.toThrow(
    "canceled",
  );
  expect(read).toEqual([]);
});

slowTest(
  "a dependent is skipped if its owner in an earlier stage was recreated by another client",
  async () => {
    const plan = await planOf(afterDeletion({ [role]: undefined, [secret]: role }), role);
    const writer = {
      read: (keys: readonly string[]) => keys.map((key) => ({ key, value: Buffer.from("1"), lease: 0n })),
      commit: async () => false,
      progress() {},
      space: () => undefined,
    };
    const tally = new Tally();
    expect(resultOf(plan, 0, tally, await writePlan(plan, writer, tally))).toMatchObject({
      created: 0,
      firstConflicts: [role],
      skipped: 1,
      firstSkipped: [{ key: secret, text: `it needs ${role}, which was not restored` }],
    });
  },
);
