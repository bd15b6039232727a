/** Large Kubernetes deletions return byte for byte, also if the member is killed halfway through the writes. */
import { expect, test } from "bun:test";
import { callOnce } from "../../src/command/bench/client";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { runProcess } from "../bench/load";
import { FamilyClient } from "../bench/undelete/family-client";
import {
  type Family,
  type RelatedObject,
  RelatedObjects,
  returningOf,
} from "../bench/undelete/related-objects";
import { isFullLevel } from "../tools/level";
import { keelsonCommand, type Server, startKeelson } from "../tools/server";

/** On a busy machine, the member may finish before the test gets to kill it. The accident is then repeated. */
const attemptsMax = 5;
const megabytes = isFullLevel ? 100 : 10;

function undelete(server: Server, { root }: Family) {
  const target = root.kind === "Namespace" ? ["--namespace", root.name] : [root.key];
  const flags = ["--endpoints", server.url, "--yes", "--write-out", "json"];
  return runProcess([...keelsonCommand(), "undelete", ...target, ...flags]);
}

async function keyCount({ connection }: FamilyClient): Promise<number> {
  const request = { key: Buffer.from("/"), rangeEnd: Buffer.from("0"), countOnly: true };
  return Number((await callOnce(connection, KV.method.range, request)).count);
}

/** Runs the command, and kills the member once it has created a third of the objects. */
async function interruptedUndelete(server: Server, client: FamilyClient, family: Family) {
  const killAtCount = (await keyCount(client)) + returningOf(family).length / 3;
  const command = undelete(server, family);
  while (Bun.peek.status(command) === "pending" && (await keyCount(client)) < killAtCount) await Bun.sleep(1);
  await server.kill();
  return command;
}

/** The keys that were created before their owner, or whose owner is missing. */
function orphansAmong(created: ReadonlyMap<RelatedObject, bigint>): string[] {
  return [...created]
    .filter(([{ owner }, revision]) => owner !== undefined && (created.get(owner) ?? Infinity) > revision)
    .map(([{ key }]) => key);
}

async function expectComplete(server: Server, client: FamilyClient, family: Family, existing: number) {
  const { exitCode, output, errors } = await undelete(server, family);
  expect(exitCode, errors).toBe(0);
  expect((JSON.parse(output) as { result: object }).result).toMatchObject({
    created: returningOf(family).length - existing,
    existing,
    skipped: 0,
    conflicts: 0,
  });
  const created = await client.requireReturned(family);
  expect(orphansAmong(created)).toEqual([]);
  return created;
}

async function expectReturns(objects: RelatedObjects, family: Family, bystander: Family): Promise<void> {
  const count = returningOf(family).length;
  let server = await startKeelson();
  let client = await FamilyClient.open(server, objects);
  try {
    for (const one of [bystander, family]) await client.create(one);
    const untouched = await client.existing(bystander);
    await client.delete(family);
    expect(await keyCount(client)).toBe(untouched.size);
    await expectComplete(server, client, family, 0);

    for (let attempt = 1; ; attempt++) {
      await client.delete(family);
      const { exitCode, errors } = await interruptedUndelete(server, client, family);
      client[Symbol.dispose]();
      server = await startKeelson({ dataDir: server.dataDir });
      client = await FamilyClient.open(server, objects);

      const atKill = await client.existing(family);
      expect(atKill.size, errors).toBeGreaterThanOrEqual(count / 3);
      expect(orphansAmong(atKill)).toEqual([]);
      const atEnd = await expectComplete(server, client, family, atKill.size);
      expect([...atKill].filter(([object, created]) => atEnd.get(object) !== created)).toEqual([]);
      if (atKill.size > (count * 3) / 4 && attempt < attemptsMax) continue;
      expect(atKill.size).toBeLessThanOrEqual((count * 3) / 4);
      // A definition is written first, and a namespace last.
      expect(atKill.has(family.root)).toBe(family.root.key.includes("/customresourcedefinitions/"));
      expect(exitCode).not.toBe(0);
      break;
    }
    expect(await client.existing(bystander)).toEqual(untouched);
  } finally {
    client[Symbol.dispose]();
    await server.kill();
  }
}

test("a namespace of 5,000 objects returns, also after a kill halfway", async () => {
  const objects = new RelatedObjects();
  await expectReturns(objects, objects.namespace("shop", 5_000), objects.namespace("shop-2", 20));
});

test(`a namespace of ${megabytes} MB returns, also after a kill halfway`, async () => {
  const objects = new RelatedObjects(100_000);
  const shop = objects.namespace("shop", 12 * megabytes);
  expect(returningOf(shop).reduce((sum, one) => sum + objects.value(one).length, 0)).toBeGreaterThan(
    megabytes * 1e6,
  );
  await expectReturns(objects, shop, objects.namespace("shop-2", 20));
});

test("a definition with 1,000 resources returns, also after a kill halfway", async () => {
  const objects = new RelatedObjects();
  await expectReturns(objects, objects.definition(["shop"], 1_000), objects.namespace("shop", 20));
});
