import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import { CompactionRequestSchema, PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { MemberOptions } from "../options";
import { FreePages } from "./free-pages";

const valueBytes = 20_000;

/** A member with 50 keys, or a megabyte. `rewrite` writes some of them again, and compacts. */
function stage(options: Partial<MemberOptions> = {}) {
  const world = new World();
  const member = world.start(options);
  const rewrite = (keys: number, bytes = valueBytes): void => {
    for (let key = 0; key < keys; key++) {
      const value = create(PutRequestSchema, { key: Buffer.from(`k${key}`), value: new Uint8Array(bytes) });
      world.clock.settle(member.write({ case: "put", value }));
    }
    member.state.flush();
    const value = create(CompactionRequestSchema, { revision: BigInt(member.state.revision) });
    world.clock.settle(member.write({ case: "compaction", value }));
    world.clock.run(2_000);
  };
  const freeValues = () =>
    Math.round((member.state.fileBytes - member.state.sizes().inUseBytes) / valueBytes);
  rewrite(50);
  return { world, member, rewrite, freeValues };
}

test("the pages that a compaction frees are reused, and a defragmentation releases them", () => {
  const { world, member, rewrite, freeValues } = stage();
  rewrite(20);
  const { fileBytes } = member.state;
  for (let cycle = 0; cycle < 3; cycle++) rewrite(20);
  expect(freeValues()).toBeWithin(18, 23);
  expect(member.state.fileBytes).toBeLessThan(fileBytes + valueBytes);
  world.clock.settle(member.storage.housekeeping.defragmentation.run());
  expect(freeValues()).toBe(0);
});

test("the file shrinks at once when the store has shrunk", () => {
  const { member, rewrite } = stage();
  rewrite(45, 1);
  expect(member.state.fileBytes).toBeLessThan(10 * valueBytes);
});

test("no pages stay free near the quota", () => {
  const { rewrite, freeValues } = stage({ quotaBytes: 100 * valueBytes });
  rewrite(20);
  expect(freeValues()).toBe(0);
});

function policy(space = { isShort: false, disks: [{ freeBytes: 1e6, sizeBytes: 1e7 }] }) {
  const now = { ms: 0, freeBytes: 0 };
  const kept: number[] = [];
  const pages = new FreePages({
    state: {
      compactionPending: false,
      sizes: () => ({ totalBytes: 1_000, inUseBytes: 1_000 - now.freeBytes, keys: 1 }),
    },
    options: { quotaBytes: -1 },
    clock: { monotonicMs: () => now.ms },
    space: () => space,
    defragmentation: { runInBackground: (keptBytes = 0) => void kept.push(keptBytes) },
  });
  /** Checks once a minute. Returns how much each defragmentation was told to keep. */
  return (...freeBytes: number[]) => {
    for (now.freeBytes of freeBytes) {
      now.ms += 60_000;
      pages.check();
    }
    return kept;
  };
}

test("only the pages that were not needed for ten minutes are released", () => {
  const check = policy();
  expect(check(0, 500, 400, 300, 200, 500, 400, 300, 200, 300)).toEqual([]);
  expect(check(500)).toEqual([300]);
});

test("all pages are released when the disk is short of space, or nearly so", () => {
  expect(policy({ isShort: true, disks: [] })(100)).toEqual([0]);
  expect(policy({ isShort: false, disks: [{ freeBytes: 150, sizeBytes: 1e7 }] })(100)).toEqual([0]);
});
