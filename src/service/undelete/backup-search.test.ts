import { expect, test } from "bun:test";
import { pathOf } from "../../backup/segment";
import { nextWindow } from "./backup-windows";
import { TestStore } from "./test-support";

const hourMs = 3_600_000;
const target = { kind: "key", name: "lost" } as const;

/** Four hourly backups. The key is created before the first, updated after the second, and then deleted. */
async function fourHours(): Promise<TestStore> {
  const store = new TestStore();
  const runner = store.elect({ logInterval: "1s", keep: "100" });
  store.put("lost");
  for (let hour = 0; hour < 4; hour++) {
    await runner.tick();
    store.put("other");
    if (hour === 1) {
      store.put("lost", "2");
      store.remove("lost");
    }
    store.put("other");
    store.compact();
    await runner.archive(false);
    store.nowMs += hourMs;
  }
  return store;
}

test("an earlier backup and the log replace a damaged backup", async () => {
  const store = await fourHours();
  const intact = await store.find(target);
  const { name } = (await store.contents()).backups[2]!;
  store.files.set(`${name}.db`, Buffer.from("damaged"));
  expect(await store.find(target)).toMatchObject({ ...intact, kind: "exact" });
  expect(store.warnings).toEqual([expect.stringContaining(name)]);
});

test("after a damaged log segment, the result is the backup before it, and is not called exact", async () => {
  const store = await fourHours();
  const { backups, segments } = await store.contents();
  const segment = segments.find(({ revision }) => revision > backups[2]!.revision)!;
  store.files.set(pathOf(segment), Buffer.from("damaged"));
  expect(await store.find(target)).toMatchObject({ kind: "gap", gap: { point: { name: backups[2]!.name } } });
  expect(store.warnings).toEqual([expect.stringContaining(pathOf(segment))]);
});

test("a window spans several backups only if their log is cheaper than an import, and is needed", async () => {
  const store = await fourHours();
  const contents = await store.contents();
  const startOf = (bytes: number, sinceMs: number) => {
    const backups = contents.backups.map((backup) => ({ ...backup, bytes }));
    return backups.indexOf(nextWindow({ ...contents, backups }, store.state.revision, sinceMs)!.backup);
  };
  expect([startOf(1, 0), startOf(1e9, 0), startOf(1e9, store.nowMs - 1.5 * hourMs)]).toEqual([0, 3, 1]);
});

test("if the start of a deletion may be in backups that cannot be read, the error offers the retained part", async () => {
  const store = new TestStore();
  const runner = store.elect({ logInterval: "1s" });
  for (const key of ["a/1", "a/2"]) store.put(key);
  await runner.tick();
  store.remove("a/1");
  store.compact();
  store.remove("a/2");
  await runner.archive(false);
  const prefix = { kind: "prefix", name: "a/" } as const;
  expect((await store.plan(prefix))!.order).toEqual(["a/1", "a/2"]);
  store.step = () => Promise.reject(new Error("connection refused"));
  await expect(store.find(prefix)).rejects.toThrow(/connection refused; .* --to-revision 4$/);
});
