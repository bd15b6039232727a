/** Previews of the retained history, which copy only the keys that have changed. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { SeededRng } from "../../src/base/rng";
import { RevisionRows } from "../../src/state/mvcc/revision-rows";
import { OpenedSnapshot } from "../../src/storage/jobs/opened-snapshot";
import { RestoreClient } from "../tools/restores";
import { until } from "../tools/until";
import { runCommand } from "./commands";
import { RestHarness } from "./harness";

let store: RestHarness;
let api: RestoreClient;
beforeAll(async () => {
  store = await RestHarness.start();
  api = new RestoreClient(store.url);
});
afterAll(() => store.stop());

const state = () => store.server.member.state;

async function compactPhysically(): Promise<void> {
  await api.ok("POST", "/maintenance/compact", {});
  const { position } = state().store.journal;
  await until("the rows are removed", () => position.sweptRevision === position.compactedRevision);
}

/** Returns all pages of a comparison. A page may name its start in any way that leads to the same rows. */
async function pagesOf(preview: string, query: string): Promise<object[]> {
  const pages: object[] = [];
  for (let from: unknown = "r/a/1"; from !== undefined;) {
    const { next, ...page } = await api.ok("GET", `${preview}/keys?${query}&limit=3&from=${from as string}`);
    pages.push(page);
    from = next;
  }
  return pages;
}

test.each(["a revision", "a compacted moment"])(
  "a preview of %s matches that of a snapshot, through writes and compactions",
  async (source) => {
    const rng = new SeededRng(source.length);
    const keys = ["a/", "a/x/", "b/", "c/", "d"].flatMap((folder) =>
      [0, 1, 2, 3].map((at) => `r/${folder}${at}`),
    );
    async function write(count: number): Promise<void> {
      for (let left = count; left > 0; left--) {
        const key = keys[rng.below(keys.length)]!;
        await (rng.below(3) === 0 ? api.send("DELETE", `/kv/${key}`) : api.put({ [key]: `${rng.below(2)}` }));
      }
    }
    await write(30);
    const [{ revision }, values] = [state(), await api.values("r/")];
    await api.run("/snapshots");
    if (source !== "a revision") await api.ok("PUT", "/moments/point", {});
    await write(8);
    if (source !== "a revision") await compactPhysically();
    const snapshot = await api.open();
    const history = await api.open({ at: source === "a revision" ? `${revision}` : "point" });
    expect(await api.ok("GET", history)).toMatchObject({ holds: { keys: Object.keys(values).length } });
    for (let round = 0; round < 4; round++) {
      for (const query of ["prefix=r/", "prefix=r/&delimiter=/", "prefix=r/a/&delimiter=/&differing=true"])
        expect(await pagesOf(history, query)).toEqual(await pagesOf(snapshot, query));
      await write(6);
      if (round % 2 === 1) await compactPhysically();
      if (round === 1) await api.run("/maintenance/defragment", {});
      for (const key of keys) {
        const response = await api.send("GET", `${history}/value?key=${key}`);
        expect([key, response.ok ? await response.text() : undefined]).toEqual([key, values[key]]);
      }
    }
    await api.run(`${history}/copy`, { prefix: "r/", deleteAdded: true });
    expect(await api.values("r/")).toEqual(values);
    for (const preview of [snapshot, history]) await api.ok("DELETE", preview);
    expect(state().store.pins.count).toBe(0);
  },
);

test("a preview is rejected once the whole store has been replaced", async () => {
  await api.put({ "w/a": "first" });
  const history = await api.open({ at: `${state().revision}` });
  await api.put({ "w/a": "second" });
  await api.run("/snapshots");
  await api.run(`${await api.open()}/restore`, { withUsers: false });
  for (const path of ["keys", "value?key=w/a"])
    await expect(api.ok("GET", `${history}/${path}`)).rejects.toThrow("open a new preview");
  await expect(api.run(`${history}/copy`, { key: "w/a" })).rejects.toThrow("open a new preview");
});

test.each(["--to-revision", "--to"])("restore %s reads only the keys that have changed", async (flag) => {
  for (let first = 0; first < 3_000; first += 100) {
    const keys = Array.from({ length: 100 }, (_, at) => `many/${first + at}`);
    await api.ok("POST", "/txn", { then: keys.map((key) => ({ put: { key, value: "old" } })) });
  }
  const point = flag === "--to" ? "many" : `${state().revision}`;
  if (flag === "--to") await api.ok("PUT", "/moments/many", {});
  for (let at = 0; at < 10; at++) await api.put({ [`many/${at * 300}`]: "new" });
  if (flag === "--to") await compactPhysically();
  // A Worker that follows the store reads all its rows.
  using follow = spyOn(OpenedSnapshot.prototype, "follow");
  using read = spyOn(RevisionRows.prototype, "readLazily");
  for (const [scope, text] of [
    ["--dry-run", "10 keys to overwrite"],
    ["--only-key=many/300", "1 key written"],
  ] as const)
    expect((await runCommand(store.url, ["restore", flag, point, scope, "--yes"])).out).toContain(text);
  expect(follow.mock.calls.length).toBe(0);
  expect(read.mock.calls.length).toBeWithin(1, 100);
});
