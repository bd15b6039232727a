import { expect, test } from "bun:test";
import { create, fromBinary, type MessageInitShape } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import type { Member } from "../../member/member";
import {
  CompactionRequestSchema,
  DeleteRangeRequestSchema,
  PutRequestSchema,
  RangeRequestSchema,
  type RangeRequestSchema as RangeRequestDesc,
  type RangeResponse,
  RangeResponseSchema,
  RangeStreamResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { type AuthChangeSchema, CommandSchema } from "../../proto/gen/keelson/command_pb";
import { type ServerStream } from "../../api/call";
import { EncodedMessage } from "../../proto/encoded-message";
import { FakeCall } from "../test-support";
import { KvService } from "./kv";

type RangeStream = ServerStream<typeof RangeRequestDesc, typeof RangeStreamResponseSchema>;
type Shape = MessageInitShape<typeof RangeRequestDesc>;

/** A client that never reads. */
const stalled: RangeStream = {
  requests: (async function* () {
    yield create(RangeRequestSchema, { key: Buffer.from("k"), rangeEnd: Buffer.from("l") });
  })(),
  send: () => false,
  drained: () => new Promise(() => {}),
};

function filled(): { world: World; member: Member; kv: KvService } {
  const world = new World(1);
  const member = world.start();
  const kv = new KvService(member, { txnOpsMax: 128, requestBytesMax: 1_572_864 });
  for (let i = 0; i < 100; i++) {
    const request = create(PutRequestSchema, { key: Buffer.from(`k${i}`), value: Buffer.from("v") });
    world.clock.settle(kv.put(request, new FakeCall()));
  }
  return { world, member, kv };
}

test("at most 128 streams are open, and stalled ones are evicted for waiting ones", () => {
  const { world, member, kv } = filled();
  const started = new Set<number>();
  const failures: string[] = [];
  for (let id = 0; id < 129; id++) {
    const requests = (async function* () {
      yield create(RangeRequestSchema, { key: Buffer.from("k"), rangeEnd: Buffer.from("l") });
    })();
    const send = () => !started.add(id);
    kv.rangeStream({ ...stalled, requests, send }, new FakeCall()).catch((error: unknown) =>
      failures.push(String(error)),
    );
  }
  world.clock.run(5_000);
  expect([started.has(0), started.has(128), failures]).toEqual([true, false, []]);
  world.clock.run(200_000);
  expect(started.size).toBe(129);
  expect(failures[0]).toContain("too many requests");
  world.clock.settle(member.stop());
});

test("a stream that waited for a slot is authorized with the current permissions", () => {
  const { world, member, kv } = filled();
  const failures: string[] = [];
  for (let id = 0; id < 129; id++) {
    const requests = (async function* () {
      yield create(RangeRequestSchema, { key: Buffer.from("k"), rangeEnd: Buffer.from("l") });
    })();
    kv.rangeStream({ ...stalled, requests }, new FakeCall()).catch(
      (error: unknown) => (failures[id] = String(error)),
    );
  }
  world.clock.run(1_000);
  const changes: NonNullable<MessageInitShape<typeof AuthChangeSchema>["change"]>[] = [
    { case: "userAdd", value: { name: "root", options: { noPassword: true } } },
    { case: "userGrantRole", value: { user: "root", role: "root" } },
    { case: "enable", value: {} },
  ];
  for (const change of changes) {
    const { operation } = create(CommandSchema, { operation: { case: "auth", value: { change } } });
    world.clock.settle(member.write(operation));
  }
  world.clock.run(20_000);
  expect(failures[128]).toContain("user name is empty");
  world.clock.settle(member.stop());
});

test("a streaming reader that stalls keeps its revision, but compacted rows only for a while", () => {
  const { world, member, kv } = filled();
  let failure: unknown;
  kv.rangeStream(stalled, new FakeCall()).catch((error: unknown) => (failure = error));
  world.clock.run(60_000);
  expect(failure).toBeUndefined();

  world.clock.settle(
    kv.put(create(PutRequestSchema, { key: Buffer.from("k1"), value: Buffer.from("w") }), new FakeCall()),
  );
  const revision = BigInt(member.state.revision);
  world.clock.settle(kv.compact(create(CompactionRequestSchema, { revision }), new FakeCall()));
  world.clock.run(15_000);
  expect(String(failure)).toContain("required revision has been compacted");
  expect(member.state.compactionPending).toBeFalse();
  world.clock.settle(member.stop());
});

test("a reader that keeps reading slowly outlasts a compaction, but not once the space is needed", () => {
  const world = new World(1);
  const member = world.start({ quotaBytes: 1_000_000 });
  const kv = new KvService(member, { txnOpsMax: 128, requestBytesMax: 10 });
  const write = (key: string, bytes: number) =>
    world.clock.settle(
      kv.put(
        create(PutRequestSchema, { key: Buffer.from(key), value: new Uint8Array(bytes) }),
        new FakeCall(),
      ),
    );
  for (let at = 0; at < 500; at++) write(`k${at}`, 100);
  const requests = (async function* () {
    yield create(RangeRequestSchema, { key: Buffer.from("k"), rangeEnd: Buffer.from("l") });
  })();
  let failure: unknown;
  kv.rangeStream({ ...stalled, requests, drained: () => member.pause(900) }, new FakeCall()).catch(
    (error: unknown) => (failure = error),
  );
  const churn = (rounds: number) => {
    for (let round = 0; round < rounds; round++) {
      write("other", 20_000);
      const revision = BigInt(member.state.revision);
      world.clock.settle(kv.compact(create(CompactionRequestSchema, { revision }), new FakeCall()));
      world.clock.run(1_000);
    }
  };
  churn(15);
  expect(failure).toBeUndefined();
  churn(100);
  expect(String(failure)).toContain("required revision has been compacted");
  world.clock.settle(member.stop());
});

/** Returns the parts of one response, as a client receives them that reads at once. */
function parts(world: World, kv: KvService, shape: Shape): RangeResponse[] {
  const received: RangeResponse[] = [];
  const stream: RangeStream = {
    requests: (async function* () {
      yield create(RangeRequestSchema, shape);
    })(),
    send: (answer) => {
      if (!(answer instanceof EncodedMessage)) throw new Error("a part is put together from stored bytes");
      received.push(
        fromBinary(RangeStreamResponseSchema, Buffer.concat(answer.chunks)).rangeResponse ??
          create(RangeResponseSchema),
      );
      return true;
    },
    drained: () => Promise.resolve(),
  };
  world.clock.settle(kv.rangeStream(stream, new FakeCall()));
  return received;
}

test("[E19] header, more and count are sent with the last keys, and the parts add up to the range", () => {
  const world = new World(1);
  const member = world.start();
  const kv = new KvService(member, { txnOpsMax: 128, requestBytesMax: 1_572_864 });
  const bytes = (text: string): Uint8Array => Buffer.from(text);
  const put = (key: string): void => {
    world.clock.settle(
      kv.put(create(PutRequestSchema, { key: bytes(key), value: bytes(`v${key}`) }), new FakeCall()),
    );
  };
  for (let i = 0; i < 45; i++) put(`a${String(i).padStart(2, "0")}`);
  const complete = BigInt(member.state.revision);
  // Older revisions still have the deleted keys. There are so many that one part of a newer range finds none.
  const gone = create(DeleteRangeRequestSchema, { key: bytes("a25"), rangeEnd: bytes("a45") });
  world.clock.settle(kv.deleteRange(gone, new FakeCall()));
  const shortened = BigInt(member.state.revision);
  put("a03");
  put("b");

  const ranges: Shape[] = [
    { key: bytes("a"), rangeEnd: bytes("b") },
    { key: bytes("a"), rangeEnd: bytes("a10") },
    { key: bytes("a00"), rangeEnd: bytes("a30") },
    { key: bytes("a24"), rangeEnd: bytes("b") },
    { key: bytes("a30"), rangeEnd: bytes("a40") },
    { key: bytes("\0"), rangeEnd: bytes("\0") },
    { key: bytes("a01") },
    { key: bytes("x") },
    { key: bytes("x"), rangeEnd: bytes("z") },
  ];
  const views: Shape[] = [
    {},
    { keysOnly: true },
    { countOnly: true },
    { serializable: true, sortOrder: 1 },
    { sortTarget: 3 },
  ];
  for (const range of ranges) {
    for (const revision of [0n, complete - 1n, complete, shortened]) {
      for (const limit of [0n, 1n, 9n, 10n, 11n, 20n, 25n, 29n, 30n, 44n, 45n, 46n]) {
        for (const view of views) {
          const shape = { ...range, ...view, revision, limit };
          const whole = world.clock.settle(kv.range(create(RangeRequestSchema, shape), new FakeCall()));
          const answer = fromBinary(RangeResponseSchema, Buffer.concat(whole.chunks));
          const received = parts(world, kv, shape);
          const last = received.at(-1)!;
          expect({ ...last, kvs: received.flatMap(({ kvs }) => kvs) }).toEqual(answer);
          expect(last.kvs.length > 0).toBe(answer.kvs.length > 0);
          for (const part of received.slice(0, -1)) {
            expect(part.kvs.length).toBeGreaterThan(0);
            expect([part.header, part.more, part.count]).toEqual([undefined, false, 0n]);
          }
        }
      }
    }
  }
  world.clock.settle(member.stop());
});
