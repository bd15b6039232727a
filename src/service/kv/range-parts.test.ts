import { expect, test } from "bun:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import type { PartSender } from "../../api/call";
import { refuse } from "../../base/errors";
import { SeededRng } from "../../base/rng";
import {
  CompactionRequestSchema,
  DeleteRangeRequestSchema,
  PutRequestSchema,
  RangeRequest_SortOrder as SortOrder,
  RangeRequestSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { StateMachine } from "../../state/state-machine";
import { apply } from "../../state/test-support";
import { openStateDatabase } from "../../storage/sqlite";
import { FakeCall } from "../test-support";
import { encodeRecords, rangeRecordTag } from "./encode";
import { KvService } from "./kv";

type Shape = MessageInitShape<typeof RangeRequestSchema>;
const all = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
const keyOf = (at: number) => Buffer.from(`k${100 + at}`);
const never = () => new Promise<void>(() => {});

/** A client for which `receive` decides how long each part takes. */
class Reader extends FakeCall implements PartSender {
  readonly partSender = this;
  readonly parts: Uint8Array[] = [];
  announcedBytes: number | undefined;
  outcome = "running";

  constructor(private readonly receive: () => Promise<void>) {
    super();
  }

  beginParts(totalBytes: number): void {
    this.announcedBytes = totalBytes;
  }

  async sendPart(part: Uint8Array): Promise<void> {
    await this.receive();
    this.parts.push(Buffer.from(part));
  }
}

/** A member with 5 MB in 100 keys. */
function filled(options = { compression: true, quotaBytes: 1e9 }) {
  const world = new World();
  const { clock } = world;
  const member = world.start(options);
  const slowReads: unknown[] = [];
  const kv = new KvService(member, {
    txnOpsMax: 128,
    requestBytesMax: 1_572_864,
    slowRead: (fields) => slowReads.push(fields),
  });
  const put = (at: number, bytes: number) =>
    clock.settle(
      kv.put(create(PutRequestSchema, { key: keyOf(at), value: Buffer.alloc(bytes, at) }), new FakeCall()),
    );
  for (let at = 0; at < 100; at++) put(at, 1_000 * at);
  return {
    clock,
    member,
    slowReads,
    put,
    built: (shape: Shape = all) =>
      Buffer.concat(clock.settle(kv.range(create(RangeRequestSchema, shape), new FakeCall())).chunks),
    list(receive = () => Promise.resolve(), shape: Shape = all): Reader {
      const reader = new Reader(receive);
      kv.range(create(RangeRequestSchema, shape), reader).then(
        ({ chunks }) => {
          reader.parts.push(...chunks);
          reader.outcome = "complete";
        },
        (error: Error) => (reader.outcome = error.message),
      );
      clock.run(150);
      return reader;
    },
    changeAndCompact(): void {
      put(98, 7);
      put(100, 7);
      clock.settle(kv.deleteRange(create(DeleteRangeRequestSchema, { key: keyOf(99) }), new FakeCall()));
      const revision = BigInt(member.state.revision);
      clock.settle(kv.compact(create(CompactionRequestSchema, { revision }), new FakeCall()));
    },
  };
}

test("the key index gives the exact size of a range at any revision, while keys change", () => {
  const rng = new SeededRng(1);
  const state = StateMachine.open(openStateDatabase(":memory:"));
  const change = () => {
    const key = keyOf(rng.below(30));
    if (rng.below(4) === 0) apply(state, { case: "deleteRange", value: { key } });
    else apply(state, { case: "put", value: { key, value: Buffer.alloc(rng.below(300)) } });
  };
  for (let round = 0; round < 300; round++) {
    const revision = BigInt(
      Math.max(1, state.compactedRevision, state.revision - rng.below(2) * rng.below(60)),
    );
    const request = create(RangeRequestSchema, {
      ...all,
      key: keyOf(rng.below(32)),
      revision,
      limit: BigInt(rng.below(20)),
    });
    const { records, count, more } = state.keys.range(request);
    const sliced = state.keys.rangeSliced(request);
    if (rng.below(10) === 0)
      apply(state, { case: "compaction", value: { revision: BigInt(state.revision) } });
    let size;
    do {
      change();
      state.compactionStep(5);
      size = sliced.measure(1 + rng.below(8));
    } while (size === undefined);
    expect(size).toMatchObject({ bytes: encodeRecords(rangeRecordTag, records).length, count, more });
    expect(sliced.next(Infinity, Infinity)).toEqual({ done: true, records, count, more });
  }
});

test("only a large response in key order is sent in parts, and it has the same bytes", () => {
  const { built, list } = filled();
  for (const [options, isInParts] of [
    [{}, true],
    [{ limit: 97n }, true],
    [{ limit: -1n, revision: 99n }, true],
    [{ limit: 60n }, false],
    [{ keysOnly: true }, false],
    [{ minModRevision: 3n }, false],
    [{ sortOrder: SortOrder.DESCEND }, false],
  ] as const) {
    const expected = built({ ...all, ...options });
    const { parts, announcedBytes } = list(undefined, { ...all, ...options });
    expect(expected.equals(Buffer.concat(parts))).toBe(true);
    expect(announcedBytes).toBe(isInParts ? expected.length : undefined);
  }
});

test("a slow reader gets its revision despite a compaction, and is not logged as a slow read", () => {
  const { clock, member, built, list, changeAndCompact, slowReads } = filled();
  const expected = built();
  const reader = list(() => member.pause(500));
  changeAndCompact();
  clock.run(15_000);
  expect(expected.equals(Buffer.concat(reader.parts))).toBe(true);
  expect([member.state.compactionPending, slowReads]).toEqual([false, []]);
});

test("stalled readers block no other list, and slow ones delay a compaction by at most about a minute", () => {
  const { clock, member, list, changeAndCompact, slowReads } = filled();
  const stalled = Array.from({ length: 5 }, () => list(never));
  expect(list().outcome).toBe("complete");
  const slow = list(() => member.pause(8_000));
  clock.run(15_000);
  expect(stalled[0]!.outcome).toBe("running");
  changeAndCompact();
  clock.run(2_000);
  for (const { outcome } of stalled) expect(outcome).toBe(refuse("compacted").message);
  expect([slow.outcome, member.state.compactionPending]).toEqual(["running", true]);
  clock.run(70_000);
  expect([slow.outcome, member.state.compactionPending, slowReads]).toEqual([
    refuse("compacted").message,
    false,
    [],
  ]);
});

test("if the database is almost full, a reader still has ten seconds after a compaction", () => {
  const { clock, member, list, changeAndCompact } = filled({ compression: false, quotaBytes: 6.8e6 });
  const readers = [200, 1_000].map((pauseMs) => list(() => member.pause(pauseMs)));
  changeAndCompact();
  clock.run(13_000);
  expect(readers.map(({ outcome }) => outcome)).toEqual(["complete", refuse("compacted").message]);
});

test("a reader is aborted before the history that it holds causes NOSPACE", () => {
  const { clock, list, put, changeAndCompact } = filled({ compression: false, quotaBytes: 8e6 });
  const reader = list(never);
  // This writes twice the quota in less than the ten seconds that a reader normally gets.
  for (let round = 0; round < 40; round++) {
    changeAndCompact();
    clock.run(200);
    put(0, 400_000);
  }
  expect(reader.outcome).toBe(refuse("compacted").message);
});

test("a canceled reader releases its revision", () => {
  const { clock, member, list } = filled();
  const reader = list(() => member.pause(100));
  expect(member.state.store.pins.count).toBe(1);
  reader.cancel();
  clock.run(200);
  expect([reader.outcome, member.state.store.pins.count]).toEqual([refuse("canceled").message, 0]);
});

test.each(["DELETE FROM revisions", "UPDATE revisions SET checksum = 1"])(
  "damage that is found midway ends the call with an error: %s",
  (damage) => {
    const { clock, member, list } = filled();
    const reader = list(() => member.pause(50));
    member.state.database.run(`${damage} WHERE sequence = 90`);
    clock.run(2_000);
    expect(reader.outcome).toContain("damaged: row 90 ");
    expect(Buffer.concat(reader.parts).length).toBeWithin(1e6, reader.announcedBytes!);
    expect(member.state.store.rows.damage).toBeDefined();
  },
);
