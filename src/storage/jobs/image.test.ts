import type { Database } from "bun:sqlite";
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readlinkSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../../test/tools/until";
import type { DatabaseImage, DatabaseJobs } from "../ports";
import { type Command, CommandSchema } from "../../proto/gen/keelson/command_pb";
import { StateMachine } from "../../state/state-machine";
import { systemDisk } from "../disk";
import { openLibrary } from "../libc";
import { openStateDatabase } from "../sqlite";
import { startDatabaseJobs } from "./jobs";

let directory: string;
let database: Database;
let state: StateMachine;
let jobs: DatabaseJobs;

function open(folder: string): void {
  const path = join(folder, "state.db");
  database = openStateDatabase(path);
  state = StateMachine.open(database);
  jobs = startDatabaseJobs(path, state, 0);
}

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-image-"));
  open(directory);
});
afterEach(async () => {
  await jobs.close();
  database.close();
  rmSync(directory, { recursive: true });
});

function apply(operation: Command["operation"]): void {
  state.apply(state.appliedIndex + 1, 1, create(CommandSchema, { version: 1, operation }));
}

function put(key: string, value: Uint8Array = Buffer.from("v")): void {
  apply({
    case: "put",
    value: { $typeName: "etcdserverpb.PutRequest", ...emptyPut, key: Buffer.from(key), value },
  });
}
const emptyPut = { lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };

/** Forgets all old revisions, and moves what is left into the database file. */
async function compact(): Promise<void> {
  const value = { revision: BigInt(state.revision), physical: false } as const;
  apply({ case: "compaction", value: { $typeName: "etcdserverpb.CompactionRequest", ...value } });
  while (!state.compactionStep(1_000).done);
  state.vacuumStep(1_000_000);
  expect(await jobs.checkpoint()).toBe(state.appliedIndex);
}

function openFiles(): number {
  const descriptors = readdirSync("/proc/self/fd").map((descriptor) => {
    try {
      return readlinkSync(`/proc/self/fd/${descriptor}`);
    } catch {
      return "";
    }
  });
  return descriptors.filter((path) => path.startsWith(directory)).length;
}

async function contentOf(image: DatabaseImage): Promise<Buffer> {
  const pieces: Uint8Array[] = [];
  // Reads pieces that do not end at a page, because clients may ask for any size.
  for (let offset = 0; offset < image.bytes; offset += pieces.at(-1)!.length) {
    pieces.push(await image.read(offset, 300_001));
  }
  expect(await image.read(image.bytes, 10)).toHaveLength(0);
  return Buffer.concat(pieces);
}

function sha256(bytes: Uint8Array): string {
  return new Bun.CryptoHasher("sha256").update(bytes).digest("hex");
}

test("an image is unchanged while rows are written, compacted and vacuumed at full speed", async () => {
  const value = crypto.getRandomValues(new Uint8Array(20_000));
  for (let i = 0; i < 400; i++) put(`k${i}`, value);
  const image = await jobs.holdImage();
  const before = await contentOf(image);
  expect(image).toMatchObject({ appliedIndex: 400, appliedTerm: 1, revision: 401 });
  let largest = 0;
  for (let round = 0; round < 8; round++) {
    for (let i = 0; i < 400; i++) put(`k${i}`, value);
    await compact();
    largest = Math.max(largest, jobs.walBytes);
    expect(sha256(await contentOf(image))).toBe(sha256(before));
  }
  // More than twice as much was written meanwhile.
  expect(largest).toBeLessThan(60e6);
  expect(Buffer.from(await image.digest()).toString("hex")).toBe(sha256(before));
  const path = join(directory, "read.db");
  writeFileSync(path, before);
  const examined = await jobs.examineSnapshotFile(path);
  expect(examined).toMatchObject({ appliedIndex: 400, revision: 401, bytes: image.bytes });
  expect(existsSync(`${path}-wal`)).toBe(false);
  image.close();
});

async function imageOfRandomValues(): Promise<DatabaseImage> {
  for (let i = 0; i < 400; i++) put(`k${i}`, crypto.getRandomValues(new Uint8Array(20_000)));
  return jobs.holdImage();
}

test("concurrent reads do not overwrite each other's results", async () => {
  const image = await imageOfRandomValues();
  const reads = Array.from({ length: Math.ceil(image.bytes / 8_192) }, (_, at) =>
    image.read(at * 8_192, 8_192),
  );
  expect(sha256(Buffer.concat(await Promise.all(reads)))).toBe(Buffer.from(await image.digest()).toHex());
});

test("the table of saved pages goes to the Worker once, not with every read", async () => {
  const posted = spyOn(Worker.prototype, "postMessage");
  try {
    const image = await imageOfRandomValues();
    await image.digest();
    await contentOf(image);
    const withTable = posted.mock.calls.filter(([request]) => JSON.stringify(request).includes('"places"'));
    expect(withTable).toHaveLength(1);
  } finally {
    posted.mockRestore();
  }
});

/** How much of the file is in the page cache. */
function cachedBytes(path: string): number {
  const { mincore } = openLibrary({ mincore: { args: ["ptr", "u64", "ptr"], returns: "i32" } });
  const mapped = Bun.mmap(path);
  const pages = new Uint8Array(Math.ceil(mapped.length / 4096));
  expect(mincore(mapped, mapped.length, pages)).toBe(0);
  return pages.filter((page) => page & 1).length * 4096;
}

test.if(process.platform === "linux")("an image is read without read-ahead", async () => {
  const image = await imageOfRandomValues();
  const path = join(directory, "state.db");
  const file = systemDisk().open(path, "open");
  file.dropCache!();
  file.close();
  const beforeBytes = cachedBytes(path);
  for (let at = 0; at < 4; at++) await image.read(at * 65_536, 65_536);
  expect(cachedBytes(path) - beforeBytes).toBeLessThanOrEqual(4 * 65_536);
});

test("several images can be held at once, each at its own point in time", async () => {
  const images: DatabaseImage[] = [];
  for (let at = 1; at <= 4; at++) {
    for (let i = 0; i < 200; i++) put(`k${i}`, Buffer.alloc(2_000, at));
    images.push(await jobs.holdImage());
  }
  await jobs.checkpoint();
  for (const [at, image] of images.entries()) {
    expect(image.appliedIndex).toBe(200 * (at + 1));
    const path = join(directory, `${at}.db`);
    writeFileSync(path, await contentOf(image));
    expect((await jobs.examineSnapshotFile(path)).appliedIndex).toBe(image.appliedIndex);
    image.close();
  }
  expect(readdirSync(directory).filter((name) => name.includes("aside"))).toEqual([]);
});

test("an image contains everything applied before it was requested, even during a long entry", async () => {
  put("acknowledged");
  const held = jobs.holdImage();
  put("later");
  expect((await held).appliedIndex).toBeGreaterThanOrEqual(1);
  (await held).close();
});

test("a failure to create an image leaks no open handles", async () => {
  put("k");
  (await jobs.holdImage()).close();
  await jobs.checkpoint();
  const before = openFiles();
  const scratch = join(directory, "state.db.scratch");
  mkdirSync(scratch);
  expect(await jobs.holdImage().catch(String)).toContain("EISDIR");
  await jobs.checkpoint();
  expect(openFiles()).toBe(before);
  rmdirSync(scratch);
  (await jobs.holdImage()).close();
  await jobs.checkpoint();
  expect(openFiles()).toBe(before);
});

test("a hash without waiters is cancelled, and its image released", async () => {
  put("k");
  const image = await jobs.holdImage();
  const checked = image.digest().then(() => "it came to its end", String);
  image.close();
  expect(await checked).toContain("was released");
});

test("reading an image fails when the jobs are closed", async () => {
  put("k");
  const image = await jobs.holdImage();
  await jobs.close("a snapshot is replacing the database");
  expect(await image.read(0, 10).catch(String)).toContain("is replacing the database");
  expect(await jobs.holdImage().catch(String)).toContain("is replacing the database");
});

test("the exit of a scrub's Worker does not checkpoint while an image is held", async () => {
  put("before");
  const image = await jobs.holdImage();
  const before = await contentOf(image);
  for (let i = 0; i < 20; i++) put(`k${i}`);
  state.flush();
  const reader = jobs.openRowReader();
  await reader.totals();
  const openBefore = openFiles();
  reader.close();
  await until("the Worker has closed its connection", () => openFiles() < openBefore);
  expect((await contentOf(image)).equals(before)).toBe(true);
});
