import { expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../test/tools/server";
import { checkSnapshot } from "../storage/snapshot-file";
import { restoreWithFallback } from "./fallback";
import { fetchSnapshot } from "./fetch";
import { UnusableBackup } from "./import-backup";
import { download } from "./replay";
import { planRestore, type RestorePoint } from "./restore-plan";
import { pathOf } from "./segment";
import { TestCluster } from "./test-support";

const folder = scratchDir("fallback");
let restores = 0;

/** Three backups, at revisions 1, 3 and 5. With the log, the archive ends at revision 6. */
async function history(logInterval: string) {
  const cluster = new TestCluster();
  const runner = cluster.elect({ logInterval, keep: "10" });
  await runner.tick();
  const timesMs = new Map<number, number>();
  for (const revision of [2, 3, 4, 5, 6]) {
    cluster.nowMs += 2_000;
    cluster.put(`key-${revision}`);
    timesMs.set(revision, cluster.nowMs);
    if (revision % 2 === 1) await runner.backUp();
    else await runner.archive(false);
  }
  const { backups, segments } = await cluster.contents();
  return {
    cluster,
    timesMs,
    segments,
    names: backups.map(({ name }) => name) as [newest: string, middle: string, oldest: string],
    damage: (path: string) => void (cluster.files.get(path)![40]! ^= 1),
    async restored(point: RestorePoint) {
      const path = join(folder, String(restores++));
      const plan = planRestore("/memory", await cluster.contents(), point);
      const { backup, warnings } = await restoreWithFallback(cluster.store, plan, (tried) =>
        fetchSnapshot(cluster.store, tried, path, () => {}),
      );
      return { revision: checkSnapshot(path, () => {}).revision, backup: backup.name, warnings };
    },
  };
}

test("every kind of point is restored from the previous backup and the log, with a warning", async () => {
  const { names, timesMs, damage, restored } = await history("1s");
  damage(`${names[0]}.db`);
  const warnings = [expect.stringContaining(`${names[0]}.db is corrupt`)];
  for (const [point, revision] of [
    [{}, 6],
    [{ revision: 5 }, 5],
    [{ revision: 6 }, 6],
    [{ timeMs: timesMs.get(5) }, 5],
    [{ timeMs: timesMs.get(6) }, 6],
    [{ name: names[0] }, 5],
  ] as const)
    expect(await restored(point)).toEqual({ revision, backup: names[1], warnings });
  damage(`${names[1]}.db`);
  expect(await restored({})).toMatchObject({ revision: 6, backup: names[2], warnings: { length: 2 } });
  damage(`${names[2]}.db`);
  await expect(restored({})).rejects.toThrow("has no intact earlier backup");
});

test("a download creates its file before it can fail, so no file appears after cleanup", async () => {
  const { cluster, names, damage } = await history("off");
  const { backup } = planRestore("/memory", await cluster.contents(), {});
  damage(`${names[0]}.db`);
  for (let attempt = 0; attempt < 20; attempt++) {
    const path = join(folder, `download-${attempt}`);
    // A small file can be read and rejected faster than another thread opens the target.
    let existedAtFirstChunk: boolean | undefined;
    const progress = () => void (existedAtFirstChunk ??= existsSync(path));
    const failure = await download(cluster.store, backup, path, progress).catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(UnusableBackup);
    expect(existedAtFirstChunk).toBe(true);
  }
});

test("log replay also bypasses a damaged manifest", async () => {
  const { names, damage, restored } = await history("1s");
  damage(`${names[0]}.json`);
  expect(await restored({})).toMatchObject({ revision: 6, backup: names[1], warnings: { length: 1 } });
});

test("log replay bypasses a deleted snapshot, and the restore fails without a log", async () => {
  const [archived, plain] = [await history("1s"), await history("off")];
  for (const { cluster, names } of [archived, plain]) cluster.files.delete(`${names[0]}.db`);
  expect(await archived.restored({})).toMatchObject({ revision: 6, warnings: { length: 1 } });
  await expect(plain.restored({})).rejects.toThrow(`--backup ${plain.names[1]}`);
});

test("with a gap in the log the restore is refused, and names the newest point before it", async () => {
  const { cluster, names, segments, damage, restored } = await history("1s");
  damage(`${names[0]}.db`);
  cluster.files.delete(pathOf(segments.at(-1)!));
  await expect(restored({})).rejects.toThrow("--to-revision 4");
  expect((await restored({ revision: 4 })).revision).toBe(4);
});

test("without a log the restore is refused, and names the newest intact backup", async () => {
  const { names, damage, restored } = await history("off");
  damage(`${names[0]}.db`);
  damage(`${names[1]}.db`);
  await expect(restored({})).rejects.toThrow(`--backup ${names[2]}`);
  damage(`${names[0]}.json`);
  await expect(restored({})).rejects.toThrow(`${names[0]}.json is truncated or corrupt`);
});
