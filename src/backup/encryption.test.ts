import { expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../test/tools/server";
import { generateIdentity, parseIdentities } from "../base/crypto/age/keys";
import { withIdentities } from "./encryption";
import { fetchSnapshot } from "./fetch";
import { planRestore, type RestorePoint } from "./restore-plan";
import { TestCluster } from "./test-support";
import { verifyPlan } from "./verify";

const [first, second] = [generateIdentity(), generateIdentity()];
type Key = typeof first;

async function opened(cluster: TestCluster, keys: readonly Key[], point: RestorePoint = {}) {
  const store = withIdentities(
    cluster.store,
    keys.flatMap(({ text }) => parseIdentities(text)),
  );
  return [store, planRestore("/memory", await cluster.contents(), point)] as const;
}

async function verified(cluster: TestCluster, ...keys: readonly Key[]) {
  return verifyPlan(...(await opened(cluster, keys)), scratchDir("verify"), () => {});
}

async function restoredRevision(cluster: TestCluster, keys: readonly Key[], point?: RestorePoint) {
  const folder = scratchDir("fetch");
  try {
    return await fetchSnapshot(...(await opened(cluster, keys, point)), join(folder, "file"), () => {});
  } catch (error) {
    expect(readdirSync(folder)).toEqual([]);
    throw error;
  }
}

/** A backup at revision 2, and a log up to revision 3. */
async function backedUp(recipients = [first.recipient], keep = "100") {
  const cluster = Object.assign(new TestCluster(), { recipients });
  const runner = cluster.elect({ logInterval: "1s", keep });
  cluster.put("marked-key", "marked-value");
  await runner.tick();
  cluster.put("marked-key", "later");
  await runner.archive(false);
  return { cluster, runner };
}

test("files are encrypted, and are verified as far as the identities allow", async () => {
  const { cluster, runner } = await backedUp();
  for (const [path, file] of cluster.files) {
    expect(file.includes("marked")).toBe(false);
    if (!/^lease-|\.json$/.test(path)) expect(file.toString("latin1")).toStartWith("age-encryption.org/v1\n");
  }
  expect((await cluster.contents()).backups[0]).not.toHaveProperty("hashkv");
  await runner.check(true);
  expect(cluster.health()).toMatchObject({ failing: false, newest: { recipients: [first.recipient] } });
  expect(await verified(cluster)).toMatchObject({ sound: true, verification: "ciphertext-checksum" });
  expect(await verified(cluster, first)).toMatchObject({
    sound: true,
    verification: "restore",
    comparedRevision: "3",
  });
  await expect(verified(cluster, second)).rejects.toThrow(`is encrypted to ${first.recipient}`);
  await expect(restoredRevision(cluster, [])).rejects.toThrow("no identity was provided");
});

test("the manifest's hash is compared if no segment has one", async () => {
  const cluster = Object.assign(new TestCluster(), { recipients: [first.recipient] });
  cluster.put("a");
  await cluster.elect().tick();
  expect(await verified(cluster, first)).toMatchObject({ comparedRevision: "2" });
});

test.each([".db", ".age"])("a changed or truncated %s file is found without an identity", async (suffix) => {
  for (const isTruncated of [false, true]) {
    const { cluster, runner } = await backedUp();
    const [path, file] = [...cluster.files].findLast(([name]) => name.endsWith(suffix))!;
    if (isTruncated) cluster.files.set(path, file.subarray(0, -1));
    else file[60]! ^= 1;
    expect(await verified(cluster)).toMatchObject({ sound: false });
    await expect(restoredRevision(cluster, [first])).rejects.toMatchObject({ kind: "damaged" });
    await runner.check(true);
    expect(cluster.warnings).not.toEqual([]);
  }
});

test("backups of an earlier series still count as needing a previous identity", async () => {
  const { cluster } = await backedUp([first.recipient]);
  cluster.recipients = [second.recipient];
  cluster.forcedAtIndex = cluster.state.appliedIndex;
  const { series } = cluster.progress!;
  await cluster.elect().backUp();
  expect([cluster.progress!.series === series, cluster.progress!.oldIdentityBackups]).toEqual([false, 1]);
});

test("unencrypted backups of an earlier series are counted", async () => {
  const { cluster } = await backedUp([]);
  cluster.recipients = [first.recipient];
  cluster.forcedAtIndex = cluster.state.appliedIndex;
  await cluster.elect().backUp();
  expect(cluster.health().unencryptedBackups).toBe(1);
});

test("each change of recipients takes a backup, and retention removes the unencrypted ones", async () => {
  const { cluster, runner } = await backedUp([], "3");
  const { series } = cluster.progress!;
  const changeTo = async (...keys: readonly Key[]) => {
    cluster.recipients = keys.map(({ recipient }) => recipient);
    cluster.apply(undefined);
    cluster.put("a");
    await runner.tick();
    cluster.put("b");
    await runner.archive(false);
  };
  await changeTo(first);
  expect(cluster.health()).toMatchObject({ series, unencryptedBackups: 1 });
  expect(cluster.progress!.oldIdentityBackups).toBe(0);
  await changeTo(second);
  expect(cluster.progress!.oldIdentityBackups).toBe(1);
  expect(await restoredRevision(cluster, [second])).toBe(7);
  expect(await restoredRevision(cluster, [first], { revision: 5 })).toBe(5);
  expect(await restoredRevision(cluster, [], { revision: 3 })).toBe(3);
  await runner.backUp();
  expect(cluster.health()).toMatchObject({ series, unencryptedBackups: 0 });
  expect([...cluster.files.keys()].filter((path) => path.endsWith(".gz"))).toEqual([]);
  expect(cluster.warnings).toEqual([]);
  await changeTo();
  expect(cluster.warnings).toEqual([expect.stringContaining("no longer encrypted")]);
});

test.each([
  ["another key", [first], [second]],
  ["no key", [first], []],
  ["a key", [], [second]],
])(
  "after a change of recipients to %s and back, a new backup is taken before the status is healthy",
  async (_, current, passing) => {
    for (const isLeaderChanged of [false, true]) {
      const { cluster, runner } = await backedUp(current.map(({ recipient }) => recipient));
      for (const keys of [passing, current]) {
        cluster.recipients = keys.map(({ recipient }) => recipient);
        cluster.put("a");
        await runner.archive(false);
        expect(cluster.health()).toMatchObject({ failing: true, overdue: false });
      }
      await (isLeaderChanged ? cluster.elect({ logInterval: "1s" }) : runner).tick();
      expect(cluster.health()).toMatchObject({ failing: false, newest: { revision: 5 } });
      expect(await restoredRevision(cluster, current)).toBe(5);
    }
  },
);

test.each(["its leader", "the next leader"])(
  "a backup is repeated if the recipients change and revert during it and %s records it",
  async (recorder) => {
    const { cluster, runner } = await backedUp();
    cluster.nowMs += 3_600_000;
    cluster.step = async (what) => {
      if (!/^write .*json$/.test(what)) return;
      cluster.step = () => {};
      cluster.recipients = [second.recipient];
      cluster.put("a");
      await runner.archive(false);
      cluster.recipients = [first.recipient];
      if (recorder === "the next leader") cluster.term++;
    };
    await runner.tick();
    const next = cluster.elect({ logInterval: "1s" });
    if (recorder === "the next leader") await next.tick();
    expect(cluster.health()).toMatchObject({ failing: true, newest: { revision: 3 } });
    await next.tick();
    expect(cluster.health().failing).toBe(false);
    expect(await restoredRevision(cluster, [first])).toBe(4);
  },
);

test("a backup of an earlier release, whose log may have other recipients, is followed by a new one", async () => {
  const { cluster, runner } = await backedUp();
  const { name, takenAtMs, revision, bytes, tookMs, recipients } = cluster.progress!.newest!;
  cluster.progress = {
    ...cluster.progress!,
    newest: { name, takenAtMs, revision, bytes, tookMs, recipients },
  };
  await runner.tick();
  await runner.tick();
  expect((await cluster.contents()).backups.map((one) => one.revision)).toEqual([3, 2]);
});

test("an unencrypted upload stops when recipients are set", async () => {
  const cluster = new TestCluster();
  cluster.step = () => cluster.progress?.claims && (cluster.recipients = [first.recipient]);
  const runner = cluster.elect();
  await runner.tick();
  await runner.tick();
  expect((await cluster.contents()).backups).toMatchObject([{ encryption: {} }]);
  // The snapshot, its manifest and the lease.
  expect(cluster.files.size).toBe(3);
});

test("a new leader continues its own encrypted log, but not that of a copy", async () => {
  const { cluster } = await backedUp();
  const { series } = cluster.progress!;
  const copy = cluster.clone();
  copy.nowMs += 100;
  const runners = [cluster, copy].map((one) => one.elect({ logInterval: "1s" }));
  for (const one of [cluster, copy]) one.put("a");
  for (const runner of runners) await runner.archive(false);
  expect(cluster.progress!.series).toBe(series);
  expect(copy.progress!.notice).toContain("did not write");
});
