import { Database } from "bun:sqlite";
import { afterEach, beforeEach, expect, test } from "bun:test";
import { appendFileSync, mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { slowTest } from "../../../test/tools/slow-test";
import { SeededRng } from "../../base/rng";
import type { DatabaseJobs } from "../ports";
import { DamagedStateError } from "../../state/database/damage";
import { StateMachine } from "../../state/state-machine";
import { compactFully, hashOf, put, reopened } from "../../state/test-support";
import { openStateDatabase } from "../sqlite";
import { startDatabaseJobs } from "./jobs";
import { eraseUnused } from "./unused-space";

let directory: string;
let state: StateMachine;
let jobs: DatabaseJobs;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-erase-"));
  state = StateMachine.open(openStateDatabase(join(directory, "state.db")));
  jobs = startDatabaseJobs(join(directory, "state.db"), state);
});

afterEach(async () => {
  await jobs.close();
  state.database.close();
  rmSync(directory, { recursive: true });
});

/** Sizes from a few bytes to several overflow pages. */
const sizeOf = (rng: SeededRng) => 1 + rng.below([20, 300, 4_200, 20_000][rng.below(4)]!);
const hasRemnants = () =>
  ["state.db", "state.db-wal"].some((name) => readFileSync(join(directory, name)).includes("XXXX"));

slowTest("no byte of a removed row is left in the file or the WAL, although writes continue", async () => {
  const rng = new SeededRng(1);
  const write = (letter: string, key = `k${rng.below(1_000)}`) => put(state, key, letter.repeat(sizeOf(rng)));
  for (let at = 0; at < 3_000; at++) write(at % 3 === 0 ? "y" : "X", at % 3 === 0 ? `stays${at}` : undefined);
  for (let at = 0; at < 1_000; at++) write("y", `k${at}`);
  compactFully(state);
  await jobs.completeCheckpoint();
  expect(hasRemnants()).toBe(true);

  const writer = setInterval(() => {
    if (jobs.holding) return;
    for (let at = 0; at < 5; at++) write("z");
    state.vacuumStep(2);
  }, 2);
  const told: number[] = [];
  await jobs.eraseUnusedSpace((done, total) => told.push(done / total)).finally(() => clearInterval(writer));
  expect([told.length > 1, told.at(-1), hasRemnants()]).toEqual([true, 1, false]);

  // Pages that the connection had cached must not bring anything back.
  for (let at = 0; at < 200; at++) write("z");
  compactFully(state);
  await jobs.completeCheckpoint();
  expect(hasRemnants()).toBe(false);
  expect(state.database.query("PRAGMA integrity_check").values()).toEqual([["ok"]]);
  expect(hashOf(state)).toEqual(hashOf(reopened(state)));
});

test("an erasure waits for an image, whose bytes must not change", async () => {
  for (const letter of "Xy") put(state, "key", letter.repeat(10_000));
  compactFully(state);
  const image = await jobs.holdImage();
  const digest = await image.digest();
  const erased = jobs.eraseUnusedSpace(() => {});
  for (let at = 0; at < 3; at++) await jobs.checkpoint();
  expect([await image.digest(), hasRemnants()]).toEqual([digest, true]);
  image.close();
  await erased;
  expect(hasRemnants()).toBe(false);
});

test("pages that a checkpoint has left beyond the end of the database do not fail an erasure", async () => {
  const path = join(directory, "state.db");
  for (const letter of "XXXy") put(state, "key", letter.repeat(100_000));
  await jobs.completeCheckpoint();
  compactFully(state);
  const before = readFileSync(path);
  while (!state.vacuumStep(100));
  await jobs.completeCheckpoint();
  // SQLite does not truncate the file if a commit arrives during the checkpoint.
  appendFileSync(path, before.subarray(statSync(path).size));
  expect([statSync(path).size, hasRemnants()]).toEqual([before.length, true]);
  const told: number[] = [];
  await jobs.eraseUnusedSpace((done, total) => {
    if (told.push(done / total) === 1) put(state, "later", "z");
  });
  expect([told[0]! < 1, told.at(-1), hasRemnants()]).toEqual([true, 1, false]);
});

test("indexes keep their content, and an inconsistent page is left as it is", () => {
  const rng = new SeededRng(2);
  using database = openStateDatabase(":memory:");
  for (let at = 0; at < 1_500; at++)
    database.run("INSERT INTO settings VALUES (?, '', ?)", [
      `${rng.below(1e9)}`.padEnd(sizeOf(rng) / 4, at % 2 === 0 ? "X" : "y"),
      at % 2,
    ]);
  database.run("DELETE FROM settings WHERE checksum = 0");
  const erase = (bytes: Buffer, numbers: number[]) =>
    eraseUnused(
      {
        bytes: bytes.length,
        read: (offset, target) => void bytes.copy(target, 0, offset),
        write: (offset, part) => bytes.set(part, offset),
      },
      numbers,
    );
  const bytes = Buffer.from(database.serialize());
  expect(bytes.includes("XXXX")).toBe(true);
  erase(
    bytes,
    Array.from({ length: bytes.length / 4_096 + 1 }, (_, at) => at + 1),
  );
  expect(bytes.includes("XXXX")).toBe(false);
  using copy = Database.deserialize(bytes);
  expect(copy.query("PRAGMA integrity_check").values()).toEqual([["ok"]]);
  expect(copy.query("SELECT * FROM settings").values()).toEqual(
    database.query("SELECT * FROM settings").values(),
  );

  // The first page now claims one cell less than it has.
  bytes[104]!--;
  const before = Buffer.from(bytes);
  expect(() => erase(bytes, [1])).toThrow(DamagedStateError);
  expect(bytes.equals(before)).toBe(true);
});
