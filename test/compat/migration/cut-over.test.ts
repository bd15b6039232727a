/** What a migration does while the source is frozen, and that this is enough to find any difference. */
import { describe, expect, test } from "bun:test";
import type { GrpcClient } from "../../../src/client/grpc-client";
import { chooseTarget } from "../../../src/migration/choose-target";
import { Comparer, HashesDiffer, hashOfKeys } from "../../../src/migration/compare";
import { hashOfSnapshot } from "../../../src/migration/hash-snapshot";
import { LiveMigration, type LiveMigrationOptions } from "../../../src/migration/live-migration";
import { takeSnapshot } from "../../../src/migration/source";
import { Store } from "../../../src/migration/store";
import type { Display, Target } from "../../../src/migration/target";
import type { EtcdRow } from "../../../src/storage/etcd-files/database";
import { scratchDir, startKeelson } from "../../tools/server";
import { etcdReleases } from "./etcd-releases";
import {
  bytes,
  hashOf,
  pairOf,
  put,
  quickEtcd as newestEtcd,
  Stage,
  valuesOf,
  withoutFreeze,
} from "./support";

const display: Display = { say() {}, during: (_line, work) => work(() => {}) };
const options: LiveMigrationOptions = {
  display,
  freezesSource: true,
  takeSnapshot: (of, progress) => takeSnapshot(of, scratchDir("snapshot"), progress),
  following() {},
  isToldToCutOver: () => true,
};
const storeOf = (...endpoints: string[]) => new Store("--from", { endpoints }, new AbortController().signal);

/** The servers of all releases at once would overload two cores. */
const sideBySide = test.concurrentIf(etcdReleases.length === 1);

test.each([
  ["etcd to Keelson", newestEtcd, startKeelson],
  ["Keelson to etcd", startKeelson, newestEtcd],
])("by default, the source acknowledges no write after a cut-over from %s", async (_, from, to) => {
  await using stage = new Stage();
  const { source, target, migrate } = await pairOf(stage, from(), to());
  await put(source, "a");
  const preview = await migrate("--dry-run").result();
  await put(source, "after the preview");
  const result = await migrate("--cut-over").result();
  expect(await put(source, "late").catch(String)).toContain("corrupt cluster");
  expect(await valuesOf(target)).toEqual({ a: "v", "after the preview": "v" });
  expect([preview, result]).toMatchObject([
    { freeze: "the source rejects writes from the cut-over on" },
    { sourceFrozen: true },
  ]);
});

test("--freeze-source=false leaves the source writable, and says so", async () => {
  await using stage = new Stage();
  const { source, migrate } = await pairOf(stage, newestEtcd(), startKeelson());
  const run = migrate("--cut-over", withoutFreeze);
  expect(await run.result()).toMatchObject({ sourceFrozen: false });
  expect(run.said()).toContain("Freeze: off");
  await put(source, "late");
});

test("a source that cannot be frozen is not cut over", async () => {
  await using stage = new Stage();
  const pair = await pairOf(stage, newestEtcd(), startKeelson());
  using source = storeOf(pair.from.url);
  using store = storeOf(pair.to.url);
  source.freeze = () => Promise.reject(new Error("refused"));
  using target = await (await chooseTarget(source, store, { display })).open();
  await expect(new LiveMigration(source, store, target, options).run()).rejects.toThrow(
    /could not be frozen.*--freeze-source=false. The source may be frozen/,
  );
  await put(pair.source, "still writable");
  expect(await put(pair.target, "early").catch(String)).toContain("after the cut-over");
});

describe.each(etcdReleases)("etcd %s", (_release, quickEtcd) => {
  sideBySide.each([
    ["hashkv", startKeelson],
    ["keys", quickEtcd],
  ] as const)(
    "compared by %s, a frozen source is asked only for what has just changed",
    async (comparedBy, start) => {
      await using stage = new Stage();
      const [from, to] = await Promise.all([stage.own(quickEtcd()), stage.own(start())]);
      const [client, copy] = [stage.client(from.url), stage.client(to.url)];
      for (let ID = 1n; ID <= 10n; ID++) {
        await client.call("leaseGrant", { ID, TTL: 600n });
        if (ID > 1n) await put(client, `held/${ID}`, "v", ID);
      }
      using source = storeOf(from.url);
      using store = storeOf(to.url);
      const asked: string[] = [];
      const [call, freeze] = [source.call.bind(source), source.freeze.bind(source)];
      source.call = (name, request, timeoutMs) => {
        asked.push("rangeEnd" in request ? "all keys" : name);
        return call(name, request, timeoutMs);
      };
      source.freeze = async (on) => {
        for (const ID of [1n, 2n]) {
          await client.call("leaseRevoke", { ID });
          await client.call("leaseGrant", { ID, TTL: 900n });
        }
        for (const key of ["last", "last", "brief"]) await put(client, key);
        await client.call("deleteRange", { key: bytes("brief") });
        await freeze(on);
        expect(asked).not.toContain("hashKV");
        asked.length = 0;
      };
      using target = await (await chooseTarget(source, store, { display })).open();
      const said: string[] = [];
      const migration = new LiveMigration(source, store, target, {
        ...options,
        display: { ...display, say: (line) => void said.push(line) },
      });
      expect(await migration.run()).toMatchObject({ comparedBy, revision: 15, leases: 10 });
      expect(asked.filter((name) => /hashKV|all keys|TimeToLive/.test(name))).toEqual([
        "leaseTimeToLive",
        "leaseTimeToLive",
      ]);
      await freeze(false);
      expect(await valuesOf(copy)).toEqual(await valuesOf(client));
      if (comparedBy === "hashkv") {
        expect(await hashOf(copy)).toEqual(await hashOf(client));
        for (const ID of [1n, 2n]) expect((await copy.call("leaseTimeToLive", { ID })).grantedTTL).toBe(900n);
      }

      // Later writes do not change the final hash. It is available until both sides are compacted.
      const hash =
        comparedBy === "keys" ? await hashOfKeys(source, 15, false) : String((await hashOf(copy)).hash);
      for (const side of [client, copy]) {
        const { revision } = (await put(side, "later")).header!;
        expect(await migration.finalHash()).toBe(hash);
        expect(said.at(-1)!.includes("final check was skipped")).toBe(
          comparedBy === "hashkv" && side === copy,
        );
        await side.call("compact", { revision: comparedBy === "keys" ? revision : 14n });
      }
      expect(await migration.finalHash()).toBeUndefined();
    },
  );

  sideBySide.each([
    ["a write", (client: GrpcClient) => put(client, "b")],
    ["a compaction", (client: GrpcClient) => client.call("compact", { revision: 3n, physical: true })],
  ])("the result has the hash of the last revision if %s follows the bulk", async (_what, change) => {
    await using stage = new Stage();
    const [from, to] = await Promise.all([stage.own(quickEtcd()), stage.own(startKeelson())]);
    const client = stage.client(from.url);
    for (const value of ["1", "2"]) await put(client, "a", value);
    const migration = stage.migrate("--from", from.url, "--to", to.url);
    await migration.says("following");
    await change(client);
    migration.child.kill("SIGUSR2");
    expect(await migration.result()).toMatchObject({
      hash: String((await hashOf(stage.client(to.url))).hash),
    });
    expect(migration.said()).toMatch(/migration complete[^]*hashing revision/);
  });

  sideBySide("a snapshot has etcd's hash and key count, also after deletes and compactions", async () => {
    await using stage = new Stage();
    const { url } = await stage.own(quickEtcd());
    const client = stage.client(url);
    using source = storeOf(url);
    for (const step of "+a +b +a +c -b compact +c +b -a compact +a -a -b -c compact +a".split(" ")) {
      if (step === "compact")
        await client.call("compact", { revision: BigInt(await source.revision()), physical: true });
      else if (step[0] === "+") await put(client, step[1]!);
      else await client.call("deleteRange", { key: bytes(step[1]!) });
      using snapshot = await takeSnapshot(source, scratchDir("snapshot"), () => {});
      expect(await hashOfSnapshot(snapshot, async () => {}), step).toEqual({
        hash: (await hashOf(client)).hash,
        keys: await source.count(),
      });
    }
  });

  sideBySide("the unsettled hash of a source without keys is no difference", async () => {
    await using stage = new Stage();
    const [from, to] = await Promise.all([stage.own(quickEtcd()), stage.own(startKeelson())]);
    const client = stage.client(from.url);
    await put(client, "a");
    await client.call("deleteRange", { key: bytes("a") });
    await client.call("compact", { revision: 1n, physical: true });
    using source = storeOf(from.url);
    using store = storeOf(to.url);
    using target = await (await chooseTarget(source, store, { display })).open();
    const migration = new LiveMigration(source, store, target, options);
    await migration.run();
    const call = source.call.bind(source);
    source.call = async (name, request) => ({ ...(await call(name, request)), hash: 1 });
    expect(await migration.finalHash()).toBe(String((await hashOf(stage.client(to.url))).hash));
  });

  const withOtherValue = (row: EtcdRow) => ({
    ...row,
    record: Buffer.from(row.record).fill("?", row.record.length - 1),
  });

  sideBySide.each<[string, (rows: EtcdRow[], pass: number) => EtcdRow[], isCutOver: boolean]>([
    ["a value that is copied wrongly", (rows, pass) => (pass === 0 ? rows.map(withOtherValue) : rows), false],
    ["a key that the snapshot lacks", (rows) => rows.slice(1), false],
    ["a wrong value in the snapshot", (rows) => rows.map(withOtherValue), true],
  ])("%s fails the migration", async (_what, change, isCutOver) => {
    await using stage = new Stage();
    const [from, to] = await Promise.all([stage.own(quickEtcd()), stage.own(startKeelson())]);
    const client = stage.client(from.url);
    for (const key of ["a", "b"]) await put(client, key, "value");
    await client.call("compact", { revision: 3n, physical: true });
    using source = storeOf(from.url);
    using store = storeOf(to.url);
    using target = await (await chooseTarget(source, store, { display })).open();
    const migration = new LiveMigration(source, store, target, {
      ...options,
      async takeSnapshot(of, progress) {
        const snapshot = await takeSnapshot(of, scratchDir("snapshot"), progress);
        const rows = [...snapshot.rows()];
        let pass = 0;
        return Object.assign(snapshot, { rows: () => change(rows, pass++) });
      },
    });
    expect(
      await migration
        .run()
        .then(() => migration.finalHash())
        .catch(String),
    ).toContain("the hashes differ");
    expect(await source.isFrozen()).toBe(isCutOver);
  });

  /** Each writes two revisions, which differ on the last member of the target. */
  const differences: readonly [
    string,
    isExact: boolean,
    (client: GrpcClient, isOdd: boolean) => Promise<unknown>,
  ][] = [
    [
      "an overwritten value",
      true,
      (client, isOdd) => put(client, "a", String(isOdd)).then(() => put(client, "a")),
    ],
    [
      "a value, with new revisions",
      false,
      (client, isOdd) => put(client, "a").then(() => put(client, "a", String(isOdd))),
    ],
    [
      "a compacted revision",
      true,
      async (client, isOdd) => {
        await put(client, "a", String(isOdd));
        await client.call("compact", { revision: (await put(client, "b")).header!.revision });
      },
    ],
  ];

  sideBySide.each(differences)("a difference after the bulk is found: %s", async (_what, isExact, write) => {
    await using stage = new Stage();
    const servers = await Promise.all(Array.from({ length: isExact ? 3 : 2 }, () => stage.own(quickEtcd())));
    const urls = servers.map(({ url }) => url);
    for (const url of urls) await put(stage.client(url), "bulk");
    using source = storeOf(urls[0]!);
    using store = storeOf(...urls.slice(1));
    const target = { revision: 2, isExact, async compact(_revision: number) {} };
    const comparer = new Comparer(source, store, target as Target, display);
    expect(await comparer.compare()).toBe(isExact ? "hashkv" : "keys");
    for (const url of urls) await write(stage.client(url), url === urls.at(-1));
    target.revision = 4;
    expect(await comparer.compare().catch((error: unknown) => error)).toBeInstanceOf(HashesDiffer);
  });
});
