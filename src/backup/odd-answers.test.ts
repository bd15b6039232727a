/** A destination whose first answers are wrong: `destination/ask-again.ts` as backups and restores use it. */
import { expect, test } from "bun:test";
import { scratchDir } from "../../test/tools/server";
import { BackupError } from "../destination/backup-error";
import { Catalog } from "./catalog";
import { planRecovery, tryRecovery } from "./recovery";
import { TestCluster } from "./test-support";

/** Lets the first two reads after each good one fail, so every question is first answered wrongly. */
function spoilReads({ store }: TestCluster, manner: "missing" | "truncated" | "altered"): void {
  const read = store.read.bind(store);
  const counts = new Map<string, number>();
  store.read = async function* (path) {
    const content = Buffer.concat(await Array.fromAsync(read(path)));
    if (counts.set(path, (counts.get(path) ?? 0) + 1).get(path)! % 3 === 0) yield content;
    else if (manner === "missing") throw new BackupError("missing", path);
    else yield manner === "truncated" ? content.subarray(0, 20) : content.fill(7, 30, 34);
  };
}

/** A file is listed only after its folder has been listed twice without it. */
function delayListings({ store }: TestCluster, isDelayed: (name: string) => boolean = () => true): void {
  const list = store.list.bind(store);
  const counts = new Map<string, number>();
  store.list = async (folder) =>
    (await list(folder)).filter(
      (name) => !isDelayed(name) || counts.set(name, (counts.get(name) ?? 0) + 1).get(name)! > 2,
    );
}

async function backUpTwice(cluster: TestCluster) {
  const runner = cluster.elect({ logInterval: "1s" });
  for (const key of ["a", "b"]) {
    cluster.nowMs += 2_000;
    await runner.backUp();
    cluster.nowMs += 2_000;
    cluster.put(key);
    await runner.archive(false);
  }
  return runner;
}

async function expectNewestRestored({ store, progress }: TestCluster): Promise<void> {
  const { plan } = await planRecovery(new Catalog(store), { destination: store.destination });
  expect(await tryRecovery(store, plan, scratchDir("odd-answers"), () => {})).toMatchObject({
    point: { backup: progress!.newest!.name, revision: 3 },
    warnings: [],
  });
}

test.each(["missing", "truncated", "altered"] as const)(
  "a file that is %s at first causes no alarm, new series or fallback",
  async (manner) => {
    const cluster = new TestCluster();
    spoilReads(cluster, manner);
    await backUpTwice(cluster);
    await cluster.elect({ logInterval: "1s" }).check(true);
    expect(cluster.warnings).toEqual([]);
    await expectNewestRestored(cluster);
  },
);

test("listings that are out of date cause no alarm", async () => {
  const cluster = new TestCluster();
  delayListings(cluster);
  const runner = await backUpTwice(cluster);
  expect(cluster.health().problem).toBeUndefined();
  await runner.check(true);
  expect([cluster.warnings, cluster.health().problem]).toEqual([[], undefined]);
});

test("a snapshot that is not listed at first causes no fallback", async () => {
  const cluster = new TestCluster();
  await backUpTwice(cluster);
  delayListings(cluster, (name) => name === `${cluster.progress!.newest!.name}.db`);
  await expectNewestRestored(cluster);
});

test("damage is confirmed after the time for which the destination may be out of date, and only once", async () => {
  const cluster = new TestCluster();
  const { name } = await cluster.elect().backUp();
  cluster.files.set(`${name}.json`, Buffer.from("{"));
  let waitedMs = 0;
  const after = (delayMs: number, callback: () => void) => ((waitedMs += delayMs), callback(), () => {});
  const catalog = new Catalog({ ...cluster.store, staleMs: 5_000, clock: { after } });
  for (let listings = 0; listings < 2; listings++)
    expect((await catalog.contents()).problems).toHaveLength(1);
  expect(waitedMs).toBe(5_000);
});
