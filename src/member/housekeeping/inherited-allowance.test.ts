/** Databases in which 0.4.0 has deferred compression. `test/fixtures/deferred-rows.test.ts` opens a real one. */
import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { installed, lagging, lines, outrun } from "../../../test/sim/lagging";
import { World } from "../../../test/sim/world";
import { refuse } from "../../base/errors";
import { PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { Generation } from "../../state/database/generation";
import { rowFormKind } from "../../state/mvcc/conversion";
import { hashOf, objectValue } from "../../state/test-support";
import { KeyRing } from "../../storage/encryption/key-ring";
import { testMasterKey } from "../../storage/encryption/test-support";
import { emptyStateBytes } from "../../storage/sqlite";
import type { Member } from "../member";
import type { MemberOptions } from "../options";

const keys = 1_000;

function put(member: Member, key: string, text = ""): Promise<unknown> {
  const value = create(PutRequestSchema, { key: Buffer.from(key), value: Buffer.from(text) });
  return member.write({ case: "put", value });
}

function compressedRows({ state }: Member): unknown {
  return state.database
    .query("SELECT count(*) FROM revisions WHERE substr(record, 1, 1) = x'01'")
    .values()[0]![0];
}

/** Writes directly to the database. The member sees the change only after a crash and restart. */
function deferAllRows({ state }: Member): void {
  state.flush();
  const generation = new Generation(state.database);
  generation.loadMetadata();
  const form = generation.settings.value(rowFormKind);
  form.set({ ...form.get()!, deferredAfter: 0, lateBytes: 0 });
  generation.journal.commit();
}

/** Sets up a database whose rows all await compression. `restart` replaces the running member with a new one. */
function inherited() {
  const world = new World();
  const member = world.start({ compression: true });
  world.clock.run(2_000);
  member.state.store.rows.codec.compresses = false;
  const puts = Array.from({ length: keys }, (_, at) => put(member, `/pods/${at}`, objectValue(at).repeat(2)));
  world.clock.settle(Promise.all(puts));
  const facts = { hash: hashOf(member.state).hash, fileBytes: member.state.fileBytes };
  deferAllRows(member);
  function restart(options: Partial<MemberOptions> = {}): Member {
    world.crash(false);
    return world.start({ compression: true, ...options });
  }
  return { world, restart, ...facts };
}

test("a file above its quota accepts writes and keeps its history, across crashes during the conversion", () => {
  const { world, restart, fileBytes } = inherited();
  const options = { quotaBytes: 0.8 * fileBytes, quotaCompactionKeepMs: 1, bounds: { conversionRows: 1 } };
  let member = restart(options);
  let crashes = 0;
  for (; member.state.conversion.lateBytes !== undefined && crashes < 20; crashes++) {
    world.clock.settle(put(member, "probe"));
    world.clock.run(1_100);
    expect([member.state.cluster.alarms(), member.healer.done.compactions]).toEqual([[], 0]);
    member = restart(options);
  }
  expect(crashes).toBeWithin(3, 20);
  expect([compressedRows(member), member.space.uncountedBytes]).toEqual([keys, 0]);
});

test("a restart between the conversion and the shrinking of the file rejects no write", () => {
  const { world, restart, fileBytes } = inherited();
  const options = { quotaBytes: 0.7 * fileBytes };
  const { state } = restart(options);
  while (state.conversion.deferredRows > 0)
    state.conversionStep({ compression: true, nowMs: world.clock.wallMs() }, 64, Infinity);
  state.flush();
  const member = restart(options);
  expect(member.state.fileBytes).toBeGreaterThan(1.25 * options.quotaBytes);
  world.clock.settle(put(member, "probe"));
});

test("the allowance lasts until the file fits, and does not return", () => {
  // Convert an identical database first, to learn the size after the conversion.
  const twin = inherited();
  const { state } = twin.restart();
  twin.world.clock.run(5_000);
  const bytes = state.fileBytes - emptyStateBytes;
  const { world, restart } = inherited();
  restart({ quotaBytes: bytes / 1.05 });
  world.clock.run(5_000);
  const putAt = (share: number): void => {
    const member = restart({ quotaBytes: bytes / share });
    world.clock.run(3_000);
    world.clock.settle(put(member, "probe"));
  };
  for (const share of [1.05, 0.98, 1.05, 0.9]) putAt(share);
  expect(() => putAt(1.05)).toThrow(refuse("noSpace"));
});

test("a snapshot with deferred rows is converted, although it exceeds the receiver's quota", () => {
  const { cluster, leader, node } = lagging({ compression: true });
  cluster.crash(node);
  cluster.network.heal();
  cluster.clock.run(3_000);
  for (const { state } of cluster.running()) state.store.rows.codec.compresses = false;
  for (let at = 0; at < 100; at++)
    cluster.clock.settle(put(leader, `/pods/${at}`, objectValue(at).repeat(20)));
  outrun(cluster, leader);
  const quotaBytes = 0.8 * leader.state.fileBytes;
  for (const other of cluster.nodes.filter((one) => one !== node)) {
    deferAllRows(other.member!);
    cluster.network.disconnect(other.member!.id);
    other.world.crash(false);
    // Like busy members of 0.4.0, these leave the rows uncompressed.
    other.member = other.world.open({
      ...other.options,
      bounds: { ...other.options.bounds, conversionRows: 0 },
    });
  }
  const bounds = { ...node.options.bounds, conversionRows: 1 };
  const member = (node.member = node.world.open({ ...node.options, quotaBytes, bounds }));
  cluster.until(() => lines(node, installed) > 0);
  member.space.measure();
  expect(member.state.fileBytes - emptyStateBytes).toBeGreaterThan(quotaBytes);
  for (let round = 0; round < 50; round++) {
    cluster.clock.settle(put(member, "probe"));
    cluster.clock.run(100);
  }
  expect(member.state.fileBytes).toBeLessThan(quotaBytes);
  expect([member.state.conversion.deferredRows, member.state.cluster.alarms()]).toEqual([0, []]);
  expect(hashOf(member.state).hash).toBe(hashOf(cluster.leader().state).hash);
});

test("deferred rows survive commits that fail on a full disk", () => {
  const { world, restart, hash } = inherited();
  const { state } = restart({ bounds: { conversionRows: 1 } });
  world.clock.run(600);
  world.fillDataDisk(true);
  world.clock.run(3_000);
  expect([state.journal.commitRefused, hashOf(state).hash]).toEqual([true, hash]);
  world.fillDataDisk(false);
  world.clock.run(8_000);
  const member = restart();
  expect([compressedRows(member), hashOf(member.state).hash, world.fatal]).toEqual([keys, hash, []]);
});

test("a slow conversion of deferred rows does not log that it is at 100 percent", () => {
  const { world, restart } = inherited();
  const { state } = restart({ bounds: { conversionRows: 1 } });
  world.fillDataDisk(true);
  world.clock.run(31_000);
  world.fillDataDisk(false);
  world.clock.run(3_000);
  expect(state.conversion.deferredRows).toBeWithin(1, 0.9 * keys);
  expect(world.logged.map(({ message }) => message)).not.toContain("converting rows");
});

test.each([true, false])(
  "deferred rows follow new settings: encryption, and compression %p",
  (compression) => {
    const { world, restart, hash } = inherited();
    world.crash(false);
    const opening = KeyRing.open({ directory: "/data", disk: world.disk, masterKey: testMasterKey(1) });
    const member = restart({ compression, keyRing: world.clock.settle(opening) });
    world.clock.run(20_000);
    expect(member.storage.encryption.status().state).toBe("encrypted");
    expect([compressedRows(member), hashOf(member.state).hash]).toEqual([compression ? keys : 0, hash]);
    expect([member.state.conversion.deferredRows, member.space.uncountedBytes]).toEqual([0, 0]);
  },
);
