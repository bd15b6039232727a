import { afterEach, beforeEach, expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { existsSync, mkdirSync, mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Scrub } from "../../member/integrity/scrub";
import { systemClock } from "../../base/system";
import type { DatabaseJobs } from "../ports";
import { RangeRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { LoadingState } from "../../state/database/generation";
import { StateMachine } from "../../state/state-machine";
import { openStateDatabase } from "../sqlite";
import { DatabaseFullError } from "./job-thread";
import { startDatabaseJobs } from "./jobs";
import { saveImage } from "./test-support";

let directory: string;
let path: string;
let state: StateMachine;
let jobs: DatabaseJobs;
let database: ReturnType<typeof openStateDatabase>;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-jobs-"));
  path = join(directory, "state.db");
  database = openStateDatabase(path);
  state = StateMachine.open(database);
  jobs = startDatabaseJobs(path, state);
});

afterEach(async () => {
  await jobs.close();
  database.close();
  rmSync(directory, { recursive: true });
});

function put(key: string, value: string | Uint8Array = "v"): void {
  state.apply(
    state.appliedIndex + 1,
    1,
    create(CommandSchema, {
      version: 1,
      operation: {
        case: "put",
        value: { key: Buffer.from(key), value: typeof value === "string" ? Buffer.from(value) : value },
      },
    }),
  );
}

/** Returns the message of the error with which a promise is rejected. */
async function failureOf(promise: Promise<unknown>): Promise<string> {
  return promise.then(
    () => "it did not fail",
    (error: Error) => error.message,
  );
}

/** Checks the rows of the database and returns the error, if any. */
async function checkedRows(): Promise<string> {
  state.flush();
  const scrub = new Scrub({
    state,
    clock: systemClock,
    bounds: undefined,
    openReader: () => jobs.openRowReader(),
    damage: { current: undefined, note() {} },
    report() {},
  });
  return scrub.run().then(
    () => "sound",
    (error: Error) => error.message,
  );
}

test("a checkpoint covers the entries applied when it started", async () => {
  expect(jobs.coveredIndex).toBe(0);
  for (let i = 0; i < 100; i++) put(`k${i}`);
  expect(await jobs.checkpoint()).toBe(100);
  put("later");
  expect(jobs.coveredIndex).toBe(100);
  // The database file must contain the covered entries without its WAL.
  const alone = join(directory, "alone.db");
  await Bun.write(alone, Bun.file(path));
  const copy = openStateDatabase(alone);
  expect(StateMachine.open(copy).appliedIndex).toBe(100);
  copy.close();
});

test("a large WAL is restarted instead of growing without bound", async () => {
  const value = new Uint8Array(1024 ** 2);
  let largest = 0;
  for (let round = 0; round < 6; round++) {
    for (let i = 0; i < 20; i++) put(`k${i}`, value);
    state.keys.range(create(RangeRequestSchema, { key: Buffer.from("k1") }));
    expect(await jobs.checkpoint()).toBe(state.appliedIndex);
    expect(jobs.holding).toBe(false);
    largest = Math.max(largest, jobs.walBytes);
  }
  // 120 MiB were written.
  expect(largest).toBeLessThan(70 * 1024 ** 2);
});

test("a snapshot file holds exactly the state at one entry, despite concurrent writes", async () => {
  for (let i = 0; i < 500; i++) put(`k${i}`, `${i}`);
  const target = join(directory, "snapshot.db");
  const index = state.appliedIndex;
  const taken = saveImage(jobs, target);
  for (let i = 0; i < 500; i++) {
    put(`k${i}`, "later");
    if (i % 50 === 0) {
      state.flush();
      await Bun.sleep(1);
    }
  }
  const file = await taken;
  expect(file.appliedIndex).toBeGreaterThanOrEqual(index);
  expect(file.bytes % 512).toBe(0);
  expect(statSync(target).size).toBe(file.bytes);
  expect(existsSync(`${target}-wal`)).toBe(false);
  const copy = openStateDatabase(target);
  const restored = StateMachine.open(copy);
  expect(restored.appliedIndex).toBe(file.appliedIndex);
  expect(restored.revision).toBe(file.revision);
  copy.close();
});

test("a snapshot file's contents and integrity are checked in a Worker", async () => {
  for (let i = 0; i < 50; i++) put(`k${i}`);
  const target = join(directory, "snapshot.db");
  const taken = await saveImage(jobs, target);
  expect(await jobs.examineSnapshotFile(target)).toEqual(taken);
  expect([taken.appliedIndex, taken.appliedTerm]).toEqual([50, 1]);
  const bytes = new Uint8Array(await Bun.file(target).arrayBuffer());
  expect(Buffer.from(taken.digest).toString("hex")).toBe(
    new Bun.CryptoHasher("sha256").update(bytes).digest("hex"),
  );
  expect(existsSync(`${target}-wal`)).toBe(false);
  const place = Buffer.from(bytes).lastIndexOf("k7");
  bytes[place] = bytes[place]! ^ 1;
  await Bun.write(target, bytes);
  expect((await jobs.examineSnapshotFile(target)).digest).not.toEqual(taken.digest);
  // A row that was damaged before the hash was computed is found when the file is loaded.
  const damaged = openStateDatabase(target);
  const loading = new LoadingState(damaged);
  expect(() => {
    while (!loading.step());
  }).toThrow("does not match its checksum");
  damaged.close();
  await Bun.write(target, bytes.subarray(0, bytes.length - 4096));
  expect(await failureOf(jobs.examineSnapshotFile(target))).toContain("malformed");
});

test("a snapshot file has rows of every kind", async () => {
  const operation = { case: "put" as const, value: { key: Buffer.from("k"), value: Buffer.from("v") } };
  const command = create(CommandSchema, {
    version: 1,
    idempotencyKey: Buffer.from("once"),
    requestHash: Buffer.from("hash"),
    proposedAtMs: 1_000_000n,
    operation,
  });
  let applied = state.apply(state.appliedIndex + 1, 1, command);
  while (applied.pending) applied = state.resume();
  const tables = state.database
    .query<{ name: string }, []>("SELECT name FROM sqlite_master WHERE type = 'table'")
    .all();
  expect(tables.length).toBeGreaterThan(6);
  const taken = await saveImage(jobs, join(directory, "snapshot.db"));
  expect(taken.revision).toBe(state.revision);
  expect(await checkedRows()).toBe("sound");
});

test("all threads keep the priority of the process during a long job", async () => {
  const script = `
    import { readdirSync, readFileSync } from "node:fs";
    import { StateMachine } from ${JSON.stringify(join(import.meta.dir, "../../state/state-machine"))};
    import { openStateDatabase } from ${JSON.stringify(join(import.meta.dir, "../sqlite"))};
    import { startDatabaseJobs } from ${JSON.stringify(join(import.meta.dir, "jobs"))};
    const state = StateMachine.open(openStateDatabase("${join(directory, "low.db")}"));
    const jobs = startDatabaseJobs("${join(directory, "low.db")}", state);
    const seen = new Set();
    const niceOf = (thread) => {
      try {
        return Number(readFileSync("/proc/self/task/" + thread + "/stat", "utf8").split(") ")[1].split(" ")[16]);
      } catch {
        // The thread has ended since it was listed.
        return inherited;
      }
    };
    const inherited = niceOf(process.pid);
    await (await jobs.holdImage()).digest(() => {
      for (const thread of readdirSync("/proc/self/task")) seen.add(niceOf(thread) - inherited);
    });
    await jobs.close();
    console.log([...seen].join());
  `;
  const child = Bun.spawnSync([process.execPath, "-e", script]);
  expect([child.exitCode, child.stderr.toString(), child.stdout.toString().trim()]).toEqual([0, "", "0"]);
});

test("an image that is being read does not block closing", async () => {
  const value = crypto.getRandomValues(new Uint8Array(64 * 1024));
  for (let i = 0; i < 1_000; i++) put(`k${i}`, value);
  const outcome = failureOf((await jobs.holdImage()).digest());
  const queued = failureOf(jobs.holdImage());
  const checkpointed = jobs.checkpoint();
  await jobs.close();
  expect([await outcome, await queued]).toEqual([
    "the member is shutting down",
    "the member is shutting down",
  ]);
  expect(await checkpointed).toBe(1_000);
});

test("the check accepts intact rows and reports a modified one", async () => {
  for (let i = 0; i < 20; i++) put(`k${i}`);
  expect(await checkedRows()).toBe("sound");
  state.flush();
  database.run("UPDATE revisions SET record = zeroblob(length(record)) WHERE sequence = 7");
  expect(await checkedRows()).toMatch(/is damaged: row 7 does not match its checksum/);
  database.run("DELETE FROM revisions WHERE sequence = 7");
  expect(await checkedRows()).toMatch(/is damaged: .*row 7 is missing/);
});

test("a failed open is retried, but a failed checkpoint is not", async () => {
  put("k");
  expect(await jobs.checkpoint()).toBe(1);
  const place = join(directory, "elsewhere");
  const elsewhere = startDatabaseJobs(join(place, "state.db"), state);
  expect(await elsewhere.checkpoint().catch((error: unknown) => error)).toBeInstanceOf(DatabaseFullError);
  mkdirSync(place);
  await Bun.write(join(place, "state.db"), "no database at all".repeat(1_000));
  await Bun.write(join(place, "state.db-wal"), "");
  expect(await failureOf(elsewhere.checkpoint())).toContain("not a database");
  await Bun.write(join(place, "state.db"), Bun.file(path));
  expect(await failureOf(elsewhere.checkpoint())).toContain("not a database");
  expect(elsewhere.coveredIndex).toBe(0);
  await elsewhere.close();
});
