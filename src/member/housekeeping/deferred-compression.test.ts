import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import { refuse } from "../../base/errors";
import { hardeningLevel } from "../../base/feature-level";
import { CompactionRequestSchema, PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { hashOf, objectValue } from "../../state/test-support";
import { KeyRing } from "../../storage/encryption/key-ring";
import { testMasterKey } from "../../storage/encryption/test-support";
import type { Member } from "../member";
import type { MemberOptions } from "../options";

const keys = 1_000;

function start(world: World, isBusy: boolean, options: Partial<MemberOptions> = {}): Member {
  world.busyShare = isBusy ? 1 : 0.7;
  const bounds = { deferralMarginBytes: 64 * 1024, compressedRunBytesMin: 10_000, ...options.bounds };
  const member = world.start({ compression: true, ...options, bounds });
  world.clock.run(2_000);
  return member;
}

/** Writes 10 keys every 100 ms. */
function load(world: World, member: Member, from = 0, to = keys, valueOf = objectOf): void {
  for (let first = from; first < to; first += 10) {
    const puts = Array.from({ length: 10 }, (_, at) => {
      const value = create(PutRequestSchema, {
        key: Buffer.from(`/pods/${first + at}`),
        value: valueOf(first + at),
      });
      return member.write({ case: "put", value });
    });
    world.clock.settle(Promise.all(puts));
    world.clock.run(100);
  }
}

function objectOf(number: number): Uint8Array {
  return Buffer.from(objectValue(number).repeat(2));
}

function uncompressedRows({ state }: Member): number {
  const query = "SELECT count(*) FROM revisions WHERE substr(record, 1, 1) != x'01'";
  return Number(state.database.query(query).values()[0]![0]);
}

/** A member with spare processor time has written all keys. */
const reference = (() => {
  const world = new World();
  const member = start(world, false);
  load(world, member);
  const { state, log } = member;
  return {
    rows: uncompressedRows(member),
    hash: hashOf(state).hash,
    fileBytes: state.fileBytes,
    logBytes: log.sizeBytes,
  };
})();

test("a busy member writes its log and rows uncompressed, and compresses the rows when it has spare time", () => {
  const world = new World();
  const member = start(world, true);
  load(world, member);
  expect(member.log.sizeBytes).toBeGreaterThan(2 * reference.logBytes);
  world.clock.run(10_000);
  expect([reference.rows, uncompressedRows(member), hashOf(member.state).hash]).toEqual([
    0,
    keys,
    reference.hash,
  ]);
  world.busyShare = 0;
  world.clock.run(3_000);
  expect([uncompressedRows(member), hashOf(member.state).hash]).toEqual([0, reference.hash]);
  expect(member.state.fileBytes).toBeLessThan(1.25 * reference.fileBytes);
});

test("deferred compression reads only the rows from the first deferred one on", () => {
  const world = new World();
  const member = start(world, false);
  load(world, member, 0, 900);
  world.busyShare = 1;
  world.clock.run(300);
  load(world, member, 900);
  expect(member.state.store.rows.deferred).toEqual({ after: 900, last: keys });
});

test("rows that a compaction has removed are never compressed", () => {
  const world = new World();
  const member = start(world, true);
  load(world, member);
  load(world, member);
  const { codec } = member.state.store.rows;
  const convert = codec.convert.bind(codec);
  let converted = 0;
  codec.convert = (row) => (converted++, convert(row));
  const value = create(CompactionRequestSchema, { revision: BigInt(member.state.revision) });
  world.clock.settle(member.write({ case: "compaction", value }));
  world.busyShare = 0;
  world.clock.run(5_000);
  expect([converted, uncompressedRows(member)]).toEqual([keys, 0]);
});

test.each([true, false])("deferred compression continues after crashes (power failure: %p)", (losesPower) => {
  const world = new World();
  const options = { bounds: { conversionRows: 1 } };
  let member = start(world, true, options);
  load(world, member);
  world.clock.settle(member.storage.housekeeping.completeCheckpoint());
  let interruptions = 0;
  for (let runMs = 300; uncompressedRows(member) > 0; runMs += 37) {
    world.busyShare = 0;
    world.clock.run(runMs);
    world.clock.settle(member.storage.housekeeping.completeCheckpoint());
    world.clock.run(33);
    if (uncompressedRows(member) > 0 && uncompressedRows(member) < keys) interruptions++;
    world.crash(losesPower);
    member = start(world, true, options);
    expect(hashOf(member.state).hash).toBe(reference.hash);
  }
  expect(interruptions).toBeGreaterThan(1);
  expect([world.fatal, world.logged.filter(({ level }) => level === "error")]).toEqual([[], []]);
});

test("deferred compression survives commits that fail on a full disk", () => {
  const world = new World();
  const member = start(world, true, { bounds: { conversionRows: 1 } });
  load(world, member);
  world.busyShare = 0;
  world.clock.run(600);
  world.fillDataDisk(true);
  world.clock.run(3_000);
  expect([member.state.journal.commitRefused, hashOf(member.state).hash]).toEqual([true, reference.hash]);
  world.fillDataDisk(false);
  world.clock.run(8_000);
  world.crash(false);
  const again = start(world, true);
  expect([uncompressedRows(again), hashOf(again.state).hash, world.fatal]).toEqual([0, reference.hash, []]);
});

test.each([false, true])(
  "a load that fits the quota compressed neither raises NOSPACE nor loses history (snapshot open: %p)",
  (isPinned) => {
    const world = new World();
    const member = start(world, true, {
      quotaBytes: Math.ceil(1.3 * reference.fileBytes),
      quotaCompactionKeepMs: 1,
    });
    const pin = isPinned ? member.state.store.pins.hold(-1) : undefined;
    load(world, member, 0, 100);
    expect(uncompressedRows(member)).toBeGreaterThan(0);
    load(world, member, 100);
    expect(uncompressedRows(member) > 0).toBe(isPinned);
    pin?.release();
    world.clock.run(3_000);
    expect([uncompressedRows(member), hashOf(member.state).hash]).toEqual([0, reference.hash]);
    expect([member.space.quotaRefusals, member.healer.done.compactions]).toEqual([0, 0]);
  },
);

test("deferred compression does not reduce the number of objects that fit the quota, also after a restart", () => {
  const [atOnce, deferred] = [false, true].map((isBusy) => {
    const world = new World();
    const options = { quotaBytes: 1024 ** 2 };
    const first = start(world, isBusy, options);
    load(world, first, 0, 200);
    expect(uncompressedRows(first) > 0).toBe(isBusy);
    world.busyShare = 0;
    world.clock.run(5_000);
    world.crash(false);
    const member = start(world, false, options);
    expect(() => load(world, member, 200, 10_000)).toThrow(refuse("noSpace"));
    // Automatic compaction and the clearing of the alarm use this figure, so it must agree with the refusal.
    expect(Math.abs(member.space.usedBytes - options.quotaBytes)).toBeLessThan(16 * 1024);
    return member.state.revision;
  });
  expect(deferred).toBeGreaterThanOrEqual(atOnce!);
});

test("the quota still limits incompressible values on a busy member", () => {
  const world = new World();
  const quotaBytes = 2 * 1024 ** 2;
  const member = start(world, true, { quotaBytes });
  expect(() => load(world, member, 0, 5_000, () => randomBytes(2_000))).toThrow(refuse("noSpace"));
  expect(member.state.fileBytes).toBeLessThan(1.15 * quotaBytes);
});

test("a busy member compresses at once when its disk has little free space", () => {
  const world = new World();
  const member = start(world, true, { bounds: { deferralMarginBytes: 64 * 1024 ** 2 } });
  load(world, member, 0, 500);
  expect(uncompressedRows(member)).toBe(500);
  world.disk.budgetBytes = world.disk.usedBytes + 60 * 1024 ** 2;
  world.clock.run(2_000);
  load(world, member, 500);
  expect(uncompressedRows(member)).toBe(0);
});

test("rows are not deferred while older releases may be members", () => {
  const world = new World();
  const member = start(world, true, { newestLevel: hardeningLevel });
  load(world, member, 0, 100);
  expect(uncompressedRows(member)).toBe(0);
});

test("deferred rows are encrypted at once, and do not delay the state encrypted", () => {
  const world = new World();
  const opening = KeyRing.open({ directory: "/data", disk: world.disk, masterKey: testMasterKey(1) });
  const member = start(world, true, { keyRing: world.clock.settle(opening) });
  load(world, member, 0, 100);
  world.clock.settle(member.storage.encryption.rotate());
  load(world, member, 100);
  world.clock.run(20_000);
  expect(uncompressedRows(member)).toBeGreaterThan(0);
  expect(member.storage.encryption.status()).toMatchObject({ state: "encrypted", dataKeyCount: 1 });
  const readable = member.state.database.query(
    "SELECT count(*) FROM revisions WHERE instr(record, CAST('spec' AS BLOB))",
  );
  expect(readable.values()).toEqual([[0]]);
});
