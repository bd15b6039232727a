import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { existsSync, mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../../test/tools/until";
import { AlarmType } from "../../proto/gen/etcd/rpc_pb";
import { StateMachine } from "../../state/state-machine";
import { apply, compact, hashOf, put, remove } from "../../state/test-support";
import { beginSnapshot } from "../../storage/jobs/pinned-snapshot";
import { snapshotToDatabase } from "../../storage/snapshot-file";
import { openStateDatabase } from "../../storage/sqlite";
import { systemClock } from "../../base/system";
import { raiseAlarm } from "../operations";
import { PinnedSnapshots } from "./pinned";

let directory: string;
let target: string;
let state: StateMachine;
let pinned: PinnedSnapshots;
let fatal: unknown[];
let spareBytes: number;
let held: { bytes: number; isAtLimit: boolean; isUrgent: boolean };

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-pinned-"));
  target = join(directory, "snapshot.db");
  const path = join(directory, "state.db");
  state = StateMachine.open(openStateDatabase(path));
  fatal = [];
  spareBytes = Infinity;
  held = { bytes: 0, isAtLimit: false, isUrgent: false };
  pinned = new PinnedSnapshots({
    state,
    clock: systemClock,
    beginSnapshot,
    databasePath: () => path,
    holding: () => false,
    space: () => ({ isShort: false, hasSpareBytes: (bytes = 0) => bytes <= spareBytes, held }),
    report() {},
    observer: undefined,
    fatal: (error) => fatal.push(error),
  });
});
afterEach(() => {
  pinned.stop();
  state.database.close();
  rmSync(directory, { recursive: true });
});

function fill(megabytes: number): void {
  for (let at = 0; at < 10 * megabytes; at++) put(state, `k${at % 30}`, "v".repeat(100_000));
}
const failureOf = (work: Promise<unknown>) =>
  work.then(
    () => undefined,
    (error: unknown) => error,
  );

test("a chunk is not overwritten while it is being read, however far ahead the Worker is", async () => {
  fill(10);
  const snapshot = await pinned.pin();
  let offset = 0;
  for await (const piece of snapshot.pieces(snapshot.bytes - 5)) {
    // The Worker answers this after all that it reads ahead.
    expect(Buffer.compare(await snapshot.read(offset, piece.length), piece)).toBe(0);
    offset += piece.length;
  }
  expect(offset).toBe(snapshot.bytes - 5);
});

test("a snapshot is unaffected by later writes and compactions, and holds no transaction open", async () => {
  fill(10);
  apply(state, { case: "leaseGrant", value: { ID: 5n, TTL: 60n } });
  compact(state, 90);
  state.compactionStep(40);
  const [hash, { appliedIndex }] = [hashOf(state), state];
  const snapshot = await pinned.pin();
  await snapshot.read(0, 100_000);
  remove(state, "k", "l");
  apply(state, { case: "leaseRevoke", value: { id: 5n } });
  compact(state, state.revision);
  expect(state.compactionStep(1_000)).toMatchObject({ waiting: true, removed: 0 });
  state.flush();
  expect(state.database.query("PRAGMA wal_checkpoint(TRUNCATE)").values()).toEqual([[0, 0, 0]]);
  const told: number[] = [];
  await snapshot.writeFile(target, (done) => told.push(done));
  expect(told.length).toBeGreaterThan(2);
  expect([told.at(-1), statSync(target).size, statSync(target).mode & 0o777]).toEqual([
    snapshot.bytes,
    snapshot.bytes,
    0o600,
  ]);
  expect(await snapshot.fileSha256()).toBe(Bun.SHA256.hash(await Bun.file(target).bytes(), "hex"));
  expect(snapshotToDatabase(target, `${target}.back`, () => {})).toMatchObject({ appliedIndex, leases: 1 });
  using back = openStateDatabase(`${target}.back`);
  expect(hashOf(StateMachine.open(back))).toEqual(hash);
  snapshot.close();
  expect(state.compactionStep(1_000).waiting).toBe(false);
});

/** Makes a compaction wait that would remove every row. */
function needSpace(): void {
  remove(state, "k", "l");
  compact(state, state.revision);
  held.isUrgent = true;
}

test.each(["random", "sequential"] as const)(
  "a %s reader continues from a copy once compaction needs the rows",
  async (use) => {
    fill(10);
    const reference = await pinned.pin();
    const expected = await reference.read(0, reference.bytes);
    reference.close();
    const snapshot = await pinned.pin(undefined, use);
    const [files, head] = [readdirSync(directory), await snapshot.read(0, 3_000_001)];
    needSpace();
    await until("the rows are released", () => state.store.pins.count === 0);
    while (!state.compactionStep(1_000).done);
    state.flush();
    expect(Buffer.concat([head, await snapshot.read(head.length, Infinity)]).equals(expected)).toBe(true);
    if (use === "random") expect(Buffer.compare(await snapshot.read(0, head.length), head)).toBe(0);
    expect(readdirSync(directory)).toEqual(files);

    spareBytes = -1;
    await until(
      "the copy is dropped",
      async () => (await failureOf(snapshot.read(snapshot.bytes, 1))) !== undefined,
    );
    expect(String(await failureOf(snapshot.digest()))).toContain("writes needed the disk space");
  },
);

test("without space for a copy, a snapshot continues until writes are at risk", async () => {
  fill(5);
  const snapshot = await pinned.pin();
  spareBytes = 0;
  needSpace();
  await Bun.sleep(250);
  expect([state.store.pins.count, (await snapshot.read(0, 10)).length]).toEqual([1, 10]);
  held.isAtLimit = true;
  await until("the rows are released", () => state.store.pins.count === 0);
  expect(String(await failureOf(snapshot.read(0, 10)))).toContain(
    "not enough disk space for a temporary copy",
  );
});

test("without space for a copy, a snapshot does not keep compaction from ending NOSPACE", async () => {
  fill(5);
  const snapshot = await pinned.pin();
  spareBytes = 0;
  apply(state, raiseAlarm(1n, AlarmType.NOSPACE));
  needSpace();
  await until("the rows are released", () => state.store.pins.count === 0);
  expect(String(await failureOf(snapshot.read(0, 10)))).toContain("not enough disk space");
});

test("a new snapshot waits for a compaction that readers have delayed", async () => {
  held.isUrgent = true;
  const pinning = pinned.pin();
  await Bun.sleep(20);
  expect(state.store.pins.count).toBe(0);
  held.isUrgent = false;
  expect((await pinning).revision).toBe(state.revision);
});

test("an existing file is not overwritten", async () => {
  fill(5);
  const snapshot = await pinned.pin();
  await Bun.write(target, "mine");
  expect(String(await failureOf(snapshot.writeFile(target)))).toContain("EEXIST");
  expect(await Bun.file(target).text()).toBe("mine");
});

test("cancellation and shutdown abort the work immediately, leaving no file or pin", async () => {
  fill(40);
  expect(String(await failureOf(pinned.pin((cancel) => cancel())))).toContain("aborted");
  const snapshot = await pinned.pin();
  expect(String(await failureOf(snapshot.writeFile(target, () => pinned.stop())))).toContain(
    "the member is shutting down",
  );
  await until("the file is removed", () => !existsSync(target));
  expect(state.store.pins.count).toBe(0);
});

test("a snapshot has all applied entries: a full disk rejects it, and a failed commit exits the process", async () => {
  Object.defineProperty(state.journal, "commitRefused", { get: () => true, set() {} });
  expect(String(await failureOf(pinned.pin()))).toContain("not enough disk space for a snapshot");
  expect(fatal).toEqual([]);
  spyOn(state, "flush").mockImplementation(() => {
    throw new Error("disk I/O error");
  });
  expect([await failureOf(pinned.pin())]).toEqual(fatal);
});
