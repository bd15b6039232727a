import { describe, expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import { CompactionRequestSchema, PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { WorkObserver } from "../work-observer";
import type { ApplyObserver } from "../applier";

test("the database is checkpointed while a long compaction runs", () => {
  const events: (string | symbol)[] = [];
  const observer = new Proxy({} as WorkObserver & ApplyObserver, {
    get: (_, name) => () => events.push(name),
  });
  const world = new World();
  const member = world.start({ observer });
  const put = create(PutRequestSchema, { key: Buffer.from("a"), value: new Uint8Array(500) });
  for (let batch = 0; batch < 8; batch++)
    world.clock.settle(
      Promise.all(Array.from({ length: 1_000 }, () => member.write({ case: "put", value: put }))),
    );
  expect(events).not.toContain("checkpointEnded");
  const value = create(CompactionRequestSchema, { revision: BigInt(member.state.revision) });
  world.clock.settle(member.write({ case: "compaction", value }));
  world.clock.settle(member.storage.housekeeping.compaction.finished());
  expect(events.includes("checkpointEnded")).toBe(true);
});

test("a compaction that is slower than the writes catches up once the next one arrives", () => {
  const world = new World();
  const { clock } = world;
  // On its own, this removes 1,000 rows per second.
  const member = world.start({ compactionBatchRows: 10 });
  const put = create(PutRequestSchema, { key: Buffer.from("a") });
  let rowsMax = 0;
  for (let round = 1; round <= 200; round++) {
    clock.settle(Promise.all(Array.from({ length: 50 }, () => member.write({ case: "put", value: put }))));
    clock.run(10);
    rowsMax = Math.max(rowsMax, member.state.store.present.size);
    if (round % 10 !== 0) continue;
    const value = create(CompactionRequestSchema, { revision: BigInt(member.state.revision) });
    clock.settle(member.write({ case: "compaction", value }));
  }
  expect(rowsMax).toBeLessThan(2_000);
});

describe("during a compaction, checkpoints are", () => {
  /** Starts a slow compaction in a database of about 2 MB. */
  function compacting(options: { quotaBytes?: number } = {}) {
    const world = new World();
    const member = world.start({ compactionBatchRows: 1, compression: false, ...options });
    const put = (count: number, bytes: number) => {
      const value = create(PutRequestSchema, { key: Buffer.from("a"), value: new Uint8Array(bytes) });
      world.clock.settle(
        Promise.all(Array.from({ length: count }, () => member.write({ case: "put", value }))),
      );
      world.clock.run(400);
    };
    put(1_000, 1_900);
    const value = create(CompactionRequestSchema, { revision: BigInt(member.state.revision) });
    world.clock.settle(member.write({ case: "compaction", value }));
    put(1, 1);
    const { checkpoints, compaction } = member.storage.housekeeping;
    return { put, compaction, isPaced: () => checkpoints.mayPace() };
  }

  test("paced, until a caller waits for it", () => {
    const { put, compaction, isPaced } = compacting();
    expect(isPaced()).toBe(true);
    void compaction.finished();
    put(1, 1);
    expect(isPaced()).toBe(false);
  });

  test("not paced after a few large values have enlarged the database", () => {
    const { put, isPaced } = compacting();
    put(1, 1_000_000);
    expect(isPaced()).toBe(true);
    for (let done = 0; done < 5; done++) put(1, 1_000_000);
    expect(isPaced()).toBe(false);
  });

  test("not paced near the quota", () => {
    expect(compacting({ quotaBytes: 2_400_000 }).isPaced()).toBe(false);
  });
});
