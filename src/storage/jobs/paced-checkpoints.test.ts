import type { Database } from "bun:sqlite";
import { afterEach, beforeEach, expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { StateMachine } from "../../state/state-machine";
import { connect } from "../connection";
import type { DatabaseJobs } from "../ports";
import { openStateDatabase } from "../sqlite";
import { startDatabaseJobs } from "./jobs";

let directory: string;
let path: string;
let database: Database;
let state: StateMachine;
let jobs: DatabaseJobs;
const value = crypto.getRandomValues(new Uint8Array(20_000));
const paces = process.platform === "linux";

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-paced-"));
  path = join(directory, "state.db");
  database = openStateDatabase(path);
  state = StateMachine.open(database);
  jobs = startDatabaseJobs(path, state, 0);
});

afterEach(async () => {
  await jobs.close();
  database.close();
  rmSync(directory, { recursive: true });
});

function put(count: number): void {
  const operation = { case: "put", value: { key: Buffer.from("k"), value } } as const;
  for (let done = 0; done < count; done++)
    state.apply(state.appliedIndex + 1, 1, create(CommandSchema, { version: 1, operation }));
}

const walSalt = (): string => readFileSync(`${path}-wal`).toString("hex", 16, 24);

test.if(paces)(
  "a paced checkpoint writes slowly, and leaves a database file that is complete by itself",
  async () => {
    put(250);
    expect(await jobs.checkpoint(() => true)).toBe(250);
    // 5 MB go to each of two files, at 50 MB/s.
    expect(jobs.pacedMs).toBeGreaterThan(180);
    using alone = connect(path, "immutable");
    expect(alone.query("SELECT applied_index FROM position").values()).toEqual([[250]]);
    expect(alone.query("PRAGMA integrity_check").values()).toEqual([["ok"]]);
  },
);

test("until a paced checkpoint has synced the file, it covers nothing and the WAL is not restarted", async () => {
  put(250);
  state.flush();
  const salt = walSalt();
  const seen = new Set<string>();
  let isCopied = false;
  await jobs.checkpoint(() => {
    isCopied ||= Bun.file(path).size > 250 * value.length;
    // The first write after a checkpoint is where SQLite would restart the WAL.
    if (isCopied) put(1);
    state.flush();
    seen.add(`${jobs.coveredIndex} ${walSalt()}`);
    return true;
  });
  expect([isCopied, ...seen]).toEqual([true, `0 ${salt}`]);
  expect(jobs.coveredIndex).toBe(state.appliedIndex);
});

test.each([
  ["an image", () => jobs.holdImage()],
  ["a complete checkpoint", () => jobs.completeCheckpoint()],
  ["a shutdown", () => jobs.close()],
])("pacing ends when %s waits for it", async (_, wait) => {
  put(1_000);
  let asked = 0;
  let waiting: Promise<unknown> | undefined;
  const checkpointed = await jobs.checkpoint(() => {
    if (++asked === 2) waiting = wait();
    return true;
  });
  await waiting;
  // At the limited rate, it would have asked about twenty times.
  expect([checkpointed, asked < 6]).toEqual([1_000, true]);
});

test("an image is unchanged by paced checkpoints beside writes", async () => {
  put(250);
  const image = await jobs.holdImage();
  const read = async () => Bun.hash(await image.read(0, image.bytes));
  const before = await read();
  const compaction = { case: "compaction", value: { revision: BigInt(state.revision) } } as const;
  state.apply(state.appliedIndex + 1, 1, create(CommandSchema, { version: 1, operation: compaction }));
  while (!state.compactionStep(1_000).done);
  put(150);
  await jobs.checkpoint(() => {
    put(5);
    state.flush();
    return true;
  });
  expect(await read()).toBe(before);
  image.close();
});
