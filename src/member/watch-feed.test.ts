import { expect, spyOn, test } from "bun:test";
import { create, fromBinary } from "@bufbuild/protobuf";
import { slowTest } from "../../test/tools/slow-test";
import { Cluster } from "../../test/sim/cluster";
import { World } from "../../test/sim/world";
import {
  DeleteRangeRequestSchema,
  PutRequestSchema,
  WatchCreateRequestSchema,
  WatchResponseSchema,
} from "../proto/gen/etcd/rpc_pb";

test("the size of watch fragments follows --max-request-bytes", () => {
  const world = new World();
  const member = world.start({ requestBytesMax: 100_000 });
  for (let i = 0; i < 10; i++) {
    const value = create(PutRequestSchema, { key: Buffer.from(`a${i}`), value: Buffer.alloc(90_000) });
    world.clock.settle(member.write({ case: "put", value }));
  }
  const sizes: number[] = [];
  const range = { key: Buffer.from("a"), rangeEnd: Buffer.from("b") };
  member.hub
    .openStream({ send: ({ chunks }) => sizes.push(Buffer.concat(chunks).length) > 0 }, 0)
    .create(create(WatchCreateRequestSchema, { ...range, prevKv: true, fragment: true }));
  world.clock.settle(member.write({ case: "deleteRange", value: create(DeleteRangeRequestSchema, range) }));
  expect(sizes.map((bytes) => Math.floor(bytes / 90_000))).toEqual([0, 6, 4]);
});

const burstWrites = 400;
/** What the member can send in one turn. A lower rate is due to the client. */
const memberTurnBytes = 64 * 1024;

/**
 * Sends a burst of writes through the leader, and watches them on a follower. After each response, the client's
 * connection is full until `turnBytes` per turn of the event loop have emptied it.
 */
function watchBurst({
  turnBytes = memberTurnBytes,
  turnMs = 0.3,
  pausedWrites = 0,
  replays = false,
  fairScheduling = true,
}) {
  const cluster = new Cluster(3, 1, { fairScheduling }).start();
  const { clock } = cluster;
  // The turns of a saturated member take at least as long as a message between members.
  clock.defer = (callback) => void clock.after(turnMs, callback);
  const [leader, follower] = [cluster.leader(), cluster.followers()[0]!];
  function write(count: number): void {
    const last = leader.state.revision + count;
    for (let i = 0; i < count; i++) {
      const put = { key: Buffer.from(i % 2 === 0 ? "/pods/a" : "/leases/a"), value: Buffer.alloc(5_000) };
      void leader.write({ case: "put", value: create(PutRequestSchema, put) });
    }
    while (follower.state.revision < last) clock.step(Infinity);
  }
  let [received, unreadBytes, isReading] = [0, 0, false];
  function read(): void {
    if (!isReading) return;
    unreadBytes = Math.max(0, unreadBytes - turnBytes);
    clock.defer(unreadBytes > 0 ? read : () => stream.drained());
  }
  const stream = follower.hub.openStream(
    {
      waitsForClient: () => unreadBytes > 0 && (!isReading || turnBytes < memberTurnBytes),
      send({ chunks }) {
        const bytes = Buffer.concat(chunks);
        const { events } = fromBinary(WatchResponseSchema, bytes);
        if (events.length === 0) return true;
        received += events.length;
        unreadBytes = bytes.length;
        clock.defer(read);
        return false;
      },
    },
    0,
  );
  if (replays) write(burstWrites);
  for (const key of ["/pods/a", "/leases/a"]) {
    const request = { key: Buffer.from(key), prevKv: true, startRevision: replays ? 1n : 0n };
    stream.create(create(WatchCreateRequestSchema, request));
  }
  write(pausedWrites);
  // Delay reading until the burst arrives. Otherwise the watcher would catch up before the member is under load.
  const publish = spyOn(follower.hub, "publish").mockImplementation((changes) => {
    publish.mockRestore();
    isReading = turnBytes > 0;
    if (stream.paused) read();
    follower.hub.publish(changes);
  });
  const turns = spyOn(follower.hub.pacing, "takeTurn");
  const sinceMs = clock.monotonicMs();
  write(burstWrites);
  return {
    tookMs: clock.monotonicMs() - sinceMs,
    missing: pausedWrites + burstWrites - received,
    pacedTurns: turns.mock.calls.length,
  };
}

slowTest.each([{}, { pausedWrites: 200 }, { fairScheduling: false }])(
  "writes do not outrun a client that keeps reading: %j",
  (options) => expect(watchBurst(options).missing).toBeLessThan(50),
);

test.each([{ turnBytes: 0 }, { turnBytes: 24 * 1024 }, { replays: true }])(
  "writes do not wait for a stalled or slow client, or for a replay of old revisions: %j",
  (options) => expect(watchBurst(options).pacedTurns).toBeLessThan(10),
);

slowTest("writes wait only briefly for a client that resumes after a long pause", () => {
  const pausedWrites = 2_000;
  const { tookMs } = watchBurst({ pausedWrites, turnBytes: 0 });
  expect(watchBurst({ pausedWrites }).tookMs - tookMs).toBeLessThan(30);
});

test("a member that is falling behind the cluster stops waiting for its watchers", () => {
  expect(watchBurst({ turnMs: 5 }).tookMs).toBeLessThan(600);
});
