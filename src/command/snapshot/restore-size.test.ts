/** A cluster that is rebuilt from etcd's format must fit the quota that it had. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { create, toBinary } from "@bufbuild/protobuf";
import { scratchDir } from "../../../test/tools/server";
import { Catalog } from "../../backup/catalog";
import { buildExactPoint, planRecovery, tryRecovery } from "../../backup/recovery";
import { TestCluster } from "../../backup/test-support";
import { compressedDataLevel, guardedFormat } from "../../base/feature-level";
import { databasePathOf } from "../../member/snapshots/generations";
import { MoveBatchSchema } from "../../proto/gen/keelson/move_pb";
import { takeOver } from "../../bootstrap/take-over";
import { Journal } from "../../state/database/position";
import { unencryptedRowSum } from "../../state/database/unencrypted-sum";
import { StateMachine } from "../../state/state-machine";
import { apply, convertFully, hashOf, objectValue, put } from "../../state/test-support";
import { SnapshotWriter } from "../../storage/etcd-files/snapshot-writer";
import { snapshotToDatabase } from "../../storage/snapshot-file";
import { openStateDatabase } from "../../storage/sqlite";
import { restore, type RestoreOptions } from "./restore";
import { restoreMemberFolder } from "./restore-member-folder";

const folder = scratchDir("restore-size");
const peerUrls = ["http://127.0.0.1:2380"];
const silent = () => {};

function emptyState(featureLevel: number): StateMachine {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  apply(state, { case: "clusterVersion", value: { version: "3.6.0", featureLevel } });
  state.flush();
  convertFully(state, true);
  return state;
}

function saved(featureLevel: number) {
  const state = emptyState(featureLevel);
  for (let number = 0; number < 1_000; number++) put(state, `/pods/${number}`, objectValue(number));
  state.flush();
  const file = join(folder, `${featureLevel}.db`);
  new SnapshotWriter(state.database).writeFile(file);
  return { state, file };
}

const source = saved(compressedDataLevel);

function optionsOf(name: string, file = source.file): RestoreOptions {
  const initialCluster = [{ name, peerUrls }];
  const dataDirectory = join(folder, name);
  return {
    file,
    dataDirectory,
    name,
    initialCluster,
    clusterToken: undefined,
    bumpRevision: 0,
    markCompacted: false,
  };
}

function expectLikeSource(state: StateMachine): void {
  expect(hashOf(state).hash).toBe(hashOf(source.state).hash);
  expect(state.fileBytes).toBeLessThan(1.05 * source.state.fileBytes);
}

function expectRestored({ dataDirectory }: RestoreOptions): void {
  using database = openStateDatabase(databasePathOf(dataDirectory, 1));
  const state = StateMachine.open(database);
  expectLikeSource(state);
  expect(state.conversion.isPending({ compression: true, nowMs: Date.now() })).toBe(false);
}

test("snapshot restore", async () => {
  const options = optionsOf("restored");
  await restore(options, silent);
  expectRestored(options);
});

test("etcdutl snapshot restore, and the takeover of its folder", async () => {
  const options = optionsOf("taken");
  await restoreMemberFolder(options, silent);
  await takeOver(options.dataDirectory, { ...options, initialAdvertisePeerUrls: peerUrls }, silent);
  expectRestored(options);
});

test("--restore-from", async () => {
  const cluster = new TestCluster();
  const runner = cluster.elect({ keep: "1" });
  cluster.apply({
    operation: { case: "clusterVersion", value: { version: "3.6.0", featureLevel: compressedDataLevel } },
  });
  cluster.state.flush();
  convertFully(cluster.state, true);
  for (let number = 0; number < 1_000; number++) {
    const value = { key: Buffer.from(`/pods/${number}`), value: Buffer.from(objectValue(number)) };
    cluster.apply({ operation: { case: "put", value } });
  }
  await runner.backUp();
  const catalog = new Catalog(cluster.store);
  const { plan } = await planRecovery(catalog, { destination: cluster.store.destination });
  const { point } = await tryRecovery(cluster.store, plan, folder, silent);
  const path = join(folder, "recovered");
  await buildExactPoint(catalog, point, path, silent);
  using database = openStateDatabase(path);
  expectLikeSource(StateMachine.open(database));
});

test("a live migration", () => {
  const state = emptyState(compressedDataLevel);
  const records = source.state.store.rows.page(0, 1_000, Infinity).map(({ record }) => record);
  records.push(...source.state.store.rows.page(records.length, 1_000).map(({ record }) => record));
  const revision = BigInt(source.state.revision);
  const batch = create(MoveBatchSchema, { fromRevision: 1n, revision, records, subs: records.map(() => 0) });
  const data = toBinary(MoveBatchSchema, batch);
  apply(state, { case: "moveIn", value: { source: 7n, step: BigInt(state.migration.status().step), data } });
  expectLikeSource(state);
});

test("a snapshot of an older feature level gives a database that older releases can open", async () => {
  const options = optionsOf("older", saved(compressedDataLevel - 1).file);
  await restore(options, silent);
  using database = openStateDatabase(databasePathOf(options.dataDirectory, 1));
  expect(new Journal(database).format).toBeLessThan(guardedFormat);
});

test("the digest that the founders of a restored cluster compare does not depend on compression", () => {
  const [plain, compressed] = [false, true].map((compression) => {
    const path = join(folder, `digest-${compression}`);
    snapshotToDatabase(source.file, path, silent, { compression });
    using database = openStateDatabase(path);
    return unencryptedRowSum(new Journal(database));
  });
  expect(compressed).toEqual(plain!);
});
