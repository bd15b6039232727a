import { expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { slowTest } from "../../test/tools/slow-test";
import { scratchDir } from "../../test/tools/server";
import { extractArchive } from "../../test/tools/archive";
import { generateIdentity, parseIdentities } from "../base/crypto/age/keys";
import { EtcdDatabase } from "../storage/etcd-files/database";
import { SettingsTable } from "../state/database/settings-table";
import { TimeMarks } from "../state/history/time-marks";
import { StoredResults } from "../state/idempotency/stored-results";
import { Catalog } from "./catalog";
import { withIdentities } from "./encryption";
import { planRestore } from "./restore-plan";
import { decodeSegment, encodeEntries, encodeSegment, hashOfSegment, pathOf } from "./segment";
import { ArchiveHasher } from "./state-hash";
import { FolderStore } from "../destination/folder-store";
import type { Store } from "../destination/store";
import { TestCluster } from "./test-support";
import { verifyPlan } from "./verify";

async function verified(store: Store, progress: (done: number, total: number) => void = () => {}) {
  const plan = planRestore(store.destination, await new Catalog(store).contents(), {});
  return verifyPlan(store, plan, scratchDir("verify"), progress);
}

/** A backup at revision 2, and with `logInterval` a log up to revision 4 that includes a compaction. */
async function backedUp(logInterval: string) {
  const cluster = new TestCluster();
  const runner = cluster.elect({ logInterval });
  cluster.put("a", "first");
  await runner.tick();
  cluster.put("a", "second");
  cluster.apply({ operation: { case: "compaction", value: { revision: 3n } } });
  cluster.put("b", "original");
  await runner.archive(false);
  return { cluster, runner };
}

test.each([
  ["off", "2"],
  ["1s", "4"],
])("with log interval %s, the newest point matches the recorded hash", async (logInterval, revision) => {
  const { cluster } = await backedUp(logInterval);
  const shares: number[] = [];
  const result = await verified(cluster.store, (done, total) => shares.push(done / total));
  expect(result).toMatchObject({ sound: true, revision, comparedRevision: revision });
  expect([shares, shares.at(-1)]).toEqual([shares.toSorted((a, b) => a - b), 1]);
});

test("a log with valid checksums that replays to different data is detected", async () => {
  const { cluster } = await backedUp("1s");
  const segment = (await cluster.contents()).segments.at(-1)!;
  const file = cluster.files.get(pathOf(segment))!;
  const entries = encodeEntries(await decodeSegment(segment, file));
  entries.write("replaced", entries.indexOf("original"));
  cluster.files.set(pathOf(segment), await encodeSegment(segment, [entries], hashOfSegment(file)));
  expect(await verified(cluster.store)).toMatchObject({
    sound: false,
    problem: expect.stringContaining("at revision 4, the restored store has the hash"),
  });
});

test("writes after the newest hash are reported as not compared, until the leader records the next", async () => {
  const { cluster, runner } = await backedUp("1s");
  cluster.put("c");
  const paused = spyOn(ArchiveHasher.prototype, "update").mockResolvedValue();
  await runner.archive(false).finally(() => paused.mockRestore());
  expect(await verified(cluster.store)).toMatchObject({
    sound: true,
    revision: "5",
    comparedRevision: "4",
    compared: expect.stringContaining("after that revision, only"),
  });
  await runner.archive(false);
  expect(await verified(cluster.store)).toMatchObject({ revision: "5", comparedRevision: "5" });
});

test("a slow hash does not block archiving, and delays the next hash by 100 times its duration", async () => {
  let [nowMs, slices, hashes] = [0, 0, 0];
  const answer = { hash: 7, compactRevision: -1, hashRevision: 2, revision: 2 };
  const next = () => ((nowMs += 10), ++slices % 50 === 0 ? answer : undefined);
  const state = {
    revision: 2,
    compactedRevision: -1,
    keys: { hashKV: () => (hashes++, { next, close() {} }) },
  };
  const hasher = new ArchiveHasher({
    state,
    monotonicMs: () => nowMs,
    yield: () => Bun.sleep(0),
    isCurrent: () => true,
  });
  await hasher.update(false);
  expect([nowMs, hasher.unrecorded]).toEqual([100, undefined]);
  while (hasher.unrecorded === undefined) await Bun.sleep(1);
  state.revision++;
  nowMs = 49_999;
  await hasher.update(false);
  expect(hashes).toBe(1);
  nowMs++;
  await hasher.update(false);
  expect(hashes).toBe(2);
});

test("a damaged backup is reported even if the log bypasses it", async () => {
  const { cluster, runner } = await backedUp("1s");
  const { name } = await runner.backUp();
  await runner.archive(true);
  cluster.files.get(`${name}.db`)![40]! ^= 1;
  expect(await verified(cluster.store)).toMatchObject({
    sound: false,
    problem: expect.stringContaining(`${name}.db is corrupt`),
    comparedRevision: "4",
  });
});

test("a series of release 0.2.0 is restored, and the result says that it has no hash", async () => {
  const folder = scratchDir("verify-released");
  const archive = join(import.meta.dir, "../../test/fixtures/2c1b7407/safeguards.tar.gz");
  extractArchive(archive, folder, "backups");
  const result = await verified(new FolderStore(join(folder, "backups")));
  expect(result).toMatchObject({ sound: true, revision: "9", compared: expect.stringContaining("no hash") });
  expect(result.comparedRevision).toBeUndefined();
});

const noUsers = { enabled: false, revision: 2n, users: [], roles: [] };

slowTest.each<[string, () => Disposable]>([
  ["leases", () => spyOn(EtcdDatabase.prototype, "leases").mockReturnValue([])],
  ["auth user", () => spyOn(EtcdDatabase.prototype, "auth").mockReturnValue(noUsers)],
  ["auth password revision", () => spyOn(SettingsTable.prototype, "import").mockReturnValue()],
  ["time_marks", () => spyOn(TimeMarks.prototype, "add").mockReturnValue()],
  ["kept_results", () => spyOn(StoredResults.prototype, "insert").mockImplementation((row) => row)],
])("a restore that loses the rows of %s fails the verification", async (part, loseRows) => {
  for (const identities of [[], parseIdentities(generateIdentity().text)]) {
    const cluster = new TestCluster();
    cluster.recipients = identities.map(({ recipient }) => recipient);
    const runner = cluster.elect();
    const key = Buffer.from("a");
    cluster.apply({
      operation: { case: "put", value: { key } },
      idempotencyKey: key,
      requestHash: new Uint8Array(32),
    });
    cluster.apply({ operation: { case: "leaseGrant", value: { ID: 1n, TTL: 60n } } });
    cluster.apply({
      operation: { case: "auth", value: { change: { case: "userAdd", value: { name: "alice" } } } },
    });
    await runner.tick();
    const store = withIdentities(cluster.store, identities);
    expect(await verified(store)).toMatchObject({ sound: true, verification: "restore" });
    using _ = loseRows();
    expect(await verified(store)).toMatchObject({ sound: false, problem: expect.stringContaining(part) });
  }
});
