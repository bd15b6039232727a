import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import { refuse } from "../../base/errors";
import { CompactionRequestSchema, PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { hashOf, objectValue } from "../../state/test-support";
import { KeyRing } from "../../storage/encryption/key-ring";
import { testMasterKey } from "../../storage/encryption/test-support";
import type { Member } from "../member";
import { pausedJobs } from "../test-support";

const keys = 1_000;

function put(member: Member, number: number): Promise<unknown> {
  const [key, value] = [Buffer.from(`/pods/${number}`), Buffer.from(objectValue(number))];
  return member.write({ case: "put", value: create(PutRequestSchema, { key, value }) });
}

/** The member has crashed at the end. */
function filled(compression: boolean) {
  const world = new World();
  const member = world.start({ compression });
  world.clock.run(2_000);
  world.clock.settle(Promise.all(Array.from({ length: keys }, (_, number) => put(member, number))));
  world.clock.run(1_000);
  const facts = { world, hash: hashOf(member.state).hash, fileBytes: member.state.fileBytes };
  world.crash();
  return facts;
}

test("a member converts its database in the background, continues after a crash, and shrinks the file", () => {
  const { world, hash, fileBytes } = filled(false);
  const options = { compression: true, bounds: { conversionRows: 1 } };
  world.start(options);
  world.clock.run(1_500);
  world.crash(false);
  const { state } = world.start(options);
  expect(state.conversion.progress).toBeWithin(0.1, 0.9);
  expect(hashOf(state).hash).toBe(hash);
  world.clock.run(6_000);
  expect(state.conversion.progress).toBe(1);
  expect(state.fileBytes).toBeLessThan(0.6 * fileBytes);
  expect(hashOf(state).hash).toBe(hash);
});

test("a database that exceeds its quota only uncompressed accepts writes and keeps its history", () => {
  const { world, fileBytes } = filled(false);
  const options = { quotaBytes: 0.8 * fileBytes, quotaCompactionKeepMs: 1, bounds: { conversionRows: 1 } };
  for (const runMs of [1_500, 8_000]) {
    const member = world.start({ ...options, compression: true });
    for (let atMs = 0; atMs < runMs; atMs += 250) {
      world.clock.settle(put(member, 0));
      world.clock.run(250);
    }
    expect(member.state.conversion.progress < 1).toBe(runMs === 1_500);
    expect([member.state.cluster.alarms(), member.healer.done.compactions]).toEqual([[], 0]);
    world.crash(false);
  }
});

test("a database that exceeds its quota even compressed refuses writes once it is converted", () => {
  const { world, fileBytes } = filled(false);
  const member = world.start({ compression: true, quotaBytes: 0.05 * fileBytes });
  world.clock.run(3_000);
  expect(() => world.clock.settle(put(member, 0))).toThrow(refuse("noSpace"));
});

test("the quota limits the growth of a database that is being compressed", () => {
  const { world, fileBytes } = filled(false);
  const quotaBytes = 0.2 * fileBytes;
  const member = world.start({ compression: true, quotaBytes, bounds: { conversionRows: 1 } });
  const write = (share: number) => {
    const value = create(PutRequestSchema, {
      key: Buffer.from("k"),
      value: randomBytes(Math.floor(share * quotaBytes)),
    });
    return world.clock.settle(member.write({ case: "put", value }));
  };
  write(0.3);
  expect(() => write(0.4)).toThrow(refuse("noSpace"));
  expect(member.state.conversion.progress).toBeLessThan(1);
});

test("decompression pauses before it fills the quota", () => {
  const { world, fileBytes } = filled(true);
  const member = world.start({ compression: false, quotaBytes: 1.6 * fileBytes });
  world.clock.run(5_000);
  expect(member.state.conversion.progress).toBeWithin(0.01, 0.9);
  world.clock.settle(put(member, 0));
  world.crash();
  const { state } = world.start({ compression: false });
  world.clock.run(5_000);
  expect([state.conversion.progress, state.store.rows.dictionaries.all()]).toEqual([1, []]);
});

/** A member without a master key has filled `share` of the returned quota, and has stopped. */
function nearQuota(valueBytes: number, share: number) {
  const world = new World();
  const member = world.start();
  const writes = Array.from({ length: 8_000 }, (_, number) => {
    const value = create(PutRequestSchema, { key: Buffer.from(`${number}`), value: randomBytes(valueBytes) });
    return member.write({ case: "put", value });
  });
  world.clock.settle(Promise.all(writes));
  world.clock.run(2_000);
  const quotaBytes = Math.floor(member.space.usedBytes / share);
  world.clock.settle(member.stop());
  const startWithKey = (quota: number): Member => {
    const opening = KeyRing.open({ directory: "/data", disk: world.disk, masterKey: testMasterKey(1) });
    return world.start({ keyRing: world.clock.settle(opening), quotaBytes: quota });
  };
  return { world, quotaBytes, startWithKey };
}

test.each([
  [128, 0.88],
  [14, 0.78],
  [128, 0.99],
])(
  "encrypting values of %d bytes at %d of the quota pauses below the quota, and reports why",
  (valueBytes, share) => {
    const { world, quotaBytes, startWithKey } = nearQuota(valueBytes, share);
    const member = startWithKey(quotaBytes);
    world.clock.run(10_000);
    expect(member.space.usedBytes).toBeLessThan(quotaBytes);
    expect(member.storage.encryption.status().problem).toContain("raise --quota-backend-bytes");
    expect(pausedJobs(member)).toEqual([expect.stringMatching(/^Row conversion is paused: .*quota/)]);
    world.clock.settle(member.stop());
    const again = startWithKey(2 * quotaBytes);
    world.clock.run(20_000);
    expect([again.storage.encryption.status().state, pausedJobs(again)]).toEqual(["encrypted", []]);
  },
);

test("a conversion that fits into the quota finishes, and so does a rotation in a full database", () => {
  const { world, quotaBytes, startWithKey } = nearQuota(128, 0.72);
  const member = startWithKey(quotaBytes);
  world.clock.run(20_000);
  expect(member.storage.encryption.status().state).toBe("encrypted");
  world.clock.settle(member.stop());
  const full = startWithKey(Math.floor(member.space.usedBytes / 0.96));
  world.clock.settle(full.storage.encryption.rotate());
  world.clock.run(20_000);
  expect(full.storage.encryption.status()).toMatchObject({ state: "encrypted", dataKeyCount: 1 });
});

test("jobs report when they are waiting for a reader or for disk space", () => {
  const { world } = filled(false);
  const member = world.start({ compression: false });
  const pin = member.state.store.pins.hold(1);
  const value = create(CompactionRequestSchema, { revision: BigInt(member.state.revision) });
  world.clock.settle(member.write({ case: "compaction", value }));
  world.clock.run(10_000);
  expect(pausedJobs(member)).toEqual([expect.stringMatching(/^Compaction is paused: .* still needs/)]);
  world.fillDataDisk(true);
  put(member, 0).catch(() => {});
  world.clock.run(2_000);
  member.storage.housekeeping.defragmentation.runInBackground();
  expect(pausedJobs(member)).toEqual(
    ["Checkpointing", "Compaction", "Defragmentation"].map(
      (job) => `${job} is paused: the disk is full; free up disk space.`,
    ),
  );
  world.fillDataDisk(false);
  pin.release();
  world.clock.run(10_000);
  expect(pausedJobs(member).filter((text) => !text.startsWith("Checkpointing"))).toEqual([]);
  // An idle member attempts its next checkpoint within a minute.
  world.clock.run(60_000);
  expect(pausedJobs(member)).toEqual([]);
});
