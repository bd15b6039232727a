import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { create } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { slowTest } from "../../../test/tools/slow-test";
import { byLevel } from "../../../test/tools/level";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { rebaseState } from "../../state/restore/rebase";
import { StateMachine } from "../../state/state-machine";
import { apply, bytes, compact, hashOf, noteKind, put, remove } from "../../state/test-support";
import { checkSnapshot, snapshotToDatabase } from "../snapshot-file";
import { openStateDatabase } from "../sqlite";
import { BoltReader } from "./bolt-reader";
import { bucketOf, type Entry, planBoltFile } from "./bolt-writer";
import { otherTables } from "./export";
import { SnapshotWriter } from "./snapshot-writer";

const root = mkdtempSync(join(tmpdir(), "keelson-writer-"));
afterAll(() => rmSync(root, { recursive: true }));
let count = 0;
const newPath = () => join(root, `${count++}`);
const newState = () => StateMachine.open(openStateDatabase(":memory:"));

function saved(state: StateMachine): string {
  state.flush();
  const path = newPath();
  new SnapshotWriter(state.database).writeFile(path);
  return path;
}

function restored(file: string): StateMachine {
  const path = newPath();
  snapshotToDatabase(file, path, () => {}, { skipHashCheck: readFileSync(file).length % 512 === 0 });
  return StateMachine.open(openStateDatabase(path));
}

const fileOf = (...buckets: Parameters<typeof planBoltFile>[0]) =>
  Buffer.concat(planBoltFile(buckets).map((part) => part.make()));

/** Checks what bbolt's own check misses, and etcd later fails on. */
function walk(file: Buffer, page: number): { keys: string[]; depth: number; pages: number } {
  const at = page * 4096;
  expect(file.readUInt32LE(at)).toBe(page);
  const pages = 1 + file.readUInt32LE(at + 12);
  const elements = Array.from({ length: file.readUInt16LE(at + 10) }, (_, n) => at + 16 + 16 * n);
  const keyOf = (element: number, field: number) => {
    const start = element + file.readUInt32LE(element + field);
    return file.toString("latin1", start, start + file.readUInt32LE(element + field + 4));
  };
  if (file[at + 8] === 2) return { keys: elements.map((element) => keyOf(element, 4)), depth: 1, pages };
  const children = elements.map((element) => walk(file, file.readUInt32LE(element + 8)));
  expect(children.length).toBeGreaterThan(1);
  expect(elements.map((element) => keyOf(element, 0))).toEqual(children.map(({ keys }) => keys[0]!));
  expect(new Set(children.map(({ depth }) => depth)).size).toBe(1);
  return {
    keys: children.flatMap(({ keys }) => keys),
    depth: children[0]!.depth + 1,
    pages: children.reduce((sum, child) => sum + child.pages, pages),
  };
}

slowTest.each([900, 3_900, 9_000])(
  "with keys of %i bytes, no branch page has a single child, and each key is its child's first",
  (keyBytes) => {
    for (let length = 0; length < 60; length++) {
      const keys = Array.from({ length }, (_, n) => String(n).padStart(keyBytes, "0"));
      const file = fileOf(
        bucketOf(
          "b",
          keys.map((key) => [bytes(key), new Uint8Array(3_000)]),
        ),
      );
      const tree = walk(file, file.readUInt32LE(file.length - 4096 + 33));
      expect(tree.keys).toEqual(keys);
      expect(tree.pages + 4).toBe(file.length / 4096);
    }
  },
);

test("any history round-trips with its hash, at any stage of compaction", async () => {
  const step = fc.tuple(fc.nat(9), fc.nat(5), fc.constantFrom(0, 3, 2_100, 4_050, 70_000));
  const property = fc.property(fc.array(step, { maxLength: 80, size: "max" }), (steps) => {
    const state = newState();
    for (const [kind, key, size] of steps) {
      if (kind < 6) put(state, `k\xff${key}`, "v".repeat(size));
      else if (kind < 8) remove(state, `k\xff${key}`, kind === 6 ? "" : "l");
      else if (kind === 8) compact(state, Math.max(1, state.revision - key));
      else state.compactionStep(1 + 4 * key);
    }
    const file = saved(state);
    expect(checkSnapshot(file, () => {}).keys).toBe(state.sizes().keys);
    const back = restored(file);
    expect(hashOf(back)).toEqual(hashOf(state));
    back.database.close(true);
  });
  await fc.assert(property, { seed: 14, numRuns: byLevel({ quick: 3, ci: 30 }) });
});

/** A state with a row in each table that travels. */
function richState(): StateMachine {
  const state = newState();
  for (const ID of [-5n, 2n ** 62n + 1n]) apply(state, { case: "leaseGrant", value: { ID, TTL: 600n } });
  apply(state, { case: "leaseCheckpoint", value: { checkpoints: [{ ID: -5n, remainingTTL: 7n }] } });
  apply(state, { case: "auth", value: { change: { case: "userAdd", value: { name: "jörg" } } } });
  apply(state, { case: "auth", value: { change: { case: "roleAdd", value: { name: "reader" } } } });
  apply(state, { case: "record", value: { kind: "note", name: "a", value: "ü" } });
  for (const n of [1, 2, 3]) {
    const command = create(CommandSchema, {
      version: 1,
      proposedAtMs: BigInt(n * 5_000),
      idempotencyKey: bytes(`once-${n}`),
      requestHash: bytes("hash"),
      operation: { case: "put", value: { key: bytes("a"), lease: -5n } },
    });
    state.apply(state.appliedIndex + 1, 1, command);
  }
  return state;
}

test("every table is covered by the export, and round-trips row for row", () => {
  const state = richState();
  const back = restored(saved(state));
  const tables = state.database.query("SELECT name FROM sqlite_master WHERE type = 'table'").values().flat();
  expect(tables.toSorted()).toEqual([...otherTables, "position", "revisions"].toSorted());
  for (const table of tables) {
    const rowsOf = ({ database }: StateMachine) =>
      database.query(`SELECT * FROM ${String(table)} ORDER BY 1`).values();
    expect(rowsOf(back)).toEqual(rowsOf(state));
  }
  expect(back.times.timeOf(3)).toBe(10_000);
});

test("a file with format 1 of Keelson's bucket stays readable", () => {
  // Written once from `richState`. Never write it anew.
  const fixture = join(import.meta.dir, "../../../test/fixtures/own-bucket-1.db.gz");
  const file = newPath();
  writeFileSync(file, Bun.gunzipSync(readFileSync(fixture)));
  const back = restored(file);
  expect([
    back.appliedIndex,
    back.times.timeOf(3),
    back.storedResults.lastMs,
    back.namedRecords.get(noteKind, "a")?.value,
  ]).toEqual([9, 10_000, 15_000, "ü"]);
  expect(hashOf(back)).toEqual(hashOf(richState()));
});

/** A copy of a snapshot in whose own bucket a text is replaced. */
function edited(file: string, from: string, to: string): string {
  const reader = new BoltReader(file);
  const entriesOf = (name: string) =>
    Array.from(reader.entries(name), ({ key, value }): Entry => [
      Buffer.from(key),
      bytes(value.toString("latin1").replace(from, to)),
    ]);
  const path = newPath();
  writeFileSync(path, fileOf(...reader.bucketNames().map((name) => bucketOf(name, entriesOf(name)))));
  reader.close();
  return path;
}

test("Keelson's bucket is ignored after later writes by etcd, and rejected if newer or corrupt", () => {
  const file = saved(richState());
  const stale = restored(edited(file, '"revision":4', '"revision":3'));
  expect([stale.revision, stale.times.timeOf(4), stale.storedResults.lastMs]).toEqual([4, undefined, 0]);
  expect(() => restored(edited(file, '"format":1', '"format":3'))).toThrow("written by a newer Keelson");
  for (const damage of ['[2,"x"]', "[2,"])
    expect(() => restored(edited(file, "[2,5000]", damage))).toThrow("is damaged");
});

test("a revision that was bumped without a write is preserved", () => {
  const state = richState();
  state.flush();
  rebaseState(state.database, {
    founders: [],
    index: 1,
    term: 1,
    bumpRevision: 2 ** 40,
    markCompacted: false,
  });
  const back = restored(saved(StateMachine.open(state.database)));
  expect(back.revision).toBe(2 ** 40 + 4);
  put(back, "later");
  expect(hashOf(restored(saved(back)))).toEqual(hashOf(back));
});

test("reads in any order produce the same file, despite concurrent writes", () => {
  const state = richState();
  for (let n = 0; n < 5_000; n++) put(state, `k${n}`, "v".repeat(300));
  const whole = readFileSync(saved(state));
  const writer = new SnapshotWriter(state.database, () => expect(state.database.inTransaction).toBe(false));
  remove(state, "a", "z");
  apply(state, { case: "leaseRevoke", value: { id: -5n } });
  state.flush();
  for (const offset of [900_001, 0, whole.length - 40, 12_287, whole.length - 3, whole.length + 1]) {
    expect(whole.subarray(offset, offset + 600_000).equals(writer.read(offset, 600_000))).toBe(true);
  }
});

test.each([
  "UPDATE revisions SET sub = 9 WHERE sequence = 2",
  "DELETE FROM revisions WHERE sequence = 2",
  "UPDATE leases SET granted_ttl_seconds = 1",
  "UPDATE settings SET value = 'on 9' WHERE name = 'auth'",
  "UPDATE time_marks SET time_ms = time_ms + 1",
  "UPDATE kept_results SET time_ms = 1",
  "DELETE FROM kept_results",
])("corrupt data is not given a new checksum: %s", (sql) => {
  const state = richState();
  state.flush();
  state.database.run(sql);
  expect(() => saved(state)).toThrow("damaged");
});
