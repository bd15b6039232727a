/** Scheduling in whole members, on virtual time. */
import { expect, test } from "bun:test";
import { create, fromBinary } from "@bufbuild/protobuf";
import { Cluster } from "../../../test/sim/cluster";
import { World } from "../../../test/sim/world";
import {
  CompactionRequestSchema,
  PutRequestSchema,
  WatchCreateRequestSchema,
  WatchResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import type { EncodedMessage } from "../../proto/encoded-message";
import type { WatchStream } from "../../watch/stream";
import type { Member } from "../member";

function put(member: Member, client: number, key: string, bytes = 10) {
  const value = create(PutRequestSchema, { key: Buffer.from(key), value: Buffer.alloc(bytes) });
  return member.write({ case: "put", value }, "put", { caller: { user: "" }, remote: `192.0.2.${client}:1` });
}

/** Watches a prefix on a stream of its own. */
function watch(
  member: Member,
  user: string,
  prefix: string,
  from: number,
  seen: (revision: number) => void,
  progressed: (revision: number) => void = () => {},
): WatchStream {
  const stream = member.hub.openStream(
    {
      send({ chunks }) {
        const { events, watchId, header } = fromBinary(WatchResponseSchema, Buffer.concat(chunks));
        for (const { kv } of events) seen(Number(kv!.modRevision));
        if (watchId === -1n) progressed(Number(header!.revision));
        return true;
      },
    },
    0,
  );
  stream.owner = { caller: { user }, remote: `${user}:1` };
  const range = { key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix}~`) };
  stream.create(create(WatchCreateRequestSchema, { ...range, startRevision: BigInt(from) }));
  return stream;
}

test.each([true, false])(
  "a flood through a follower, and a client of the leader, with scheduling %p",
  (fairScheduling) => {
    const cluster = new Cluster(3, 1, {
      fairScheduling,
      bounds: { startReserveBytes: 4_096, costFactor: 200 },
    }).start();
    const [leader, follower] = [cluster.leader(), cluster.followers()[0]!];
    for (let i = 0; i < 3; i++) {
      cluster.clock.settle(put(follower, 1, "/noisy/a"));
      cluster.clock.settle(put(leader, 2, "/tenant/a"));
    }
    const flood = Promise.all(Array.from({ length: 200 }, () => put(follower, 1, "/noisy/a")));
    cluster.until(() => leader.raft.status().lastIndex > leader.state.appliedIndex);
    const { revision } = cluster.clock.settle(put(leader, 2, "/tenant/a"));
    const revisions = cluster.clock.settle(flood).map((result) => result.revision);
    expect(revisions).toEqual(revisions.toSorted((a, b) => a - b));
    const overtaken = revisions.filter((one) => one > revision).length;
    if (fairScheduling) expect(overtaken).toBeGreaterThan(150);
    else expect(overtaken).toBe(0);
  },
);

test.each([true, false])(
  "one watch catches up beside a hundred of another user, with scheduling %p",
  (fairScheduling) => {
    const world = new World();
    const member = world.start({ fairScheduling });
    for (let i = 0; i < 40; i++) world.clock.settle(put(member, 1 + (i % 2), "/noisy/a", 20_000));
    const { revision } = world.clock.settle(put(member, 2, "/tenant/a"));
    const order: string[] = [];
    for (let i = 0; i < 100; i++) watch(member, "noisy", "/noisy/", 2, () => order.push("noisy"));
    watch(member, "tenant", "/tenant/", revision, () => order.push("tenant"));
    world.clock.run(100);
    expect(order).toHaveLength(4_001);
    if (fairScheduling) expect(order.indexOf("tenant")).toBeLessThan(100);
    else expect(order.indexOf("tenant")).toBe(4_000);
  },
);

test("under contention a large fan-out is sent after the events of others, completely and in order", () => {
  const world = new World();
  const member = world.start();
  for (let i = 0; i < 6; i++) world.clock.settle(put(member, 1 + (i % 2), "/other/a"));
  const order: string[] = [];
  const seen = Array.from({ length: 300 }, (): number[] => []);
  for (const revisions of seen) {
    watch(member, "noisy", "/noisy/", 0, (revision) => {
      revisions.push(revision);
      order.push("noisy");
    });
  }
  watch(member, "tenant", "/tenant/", 0, () => order.push("tenant"));
  const written = ["/noisy/a", "/noisy/b", "/tenant/a"].map((key) => put(member, 1, key));
  const [first, second] = world.clock.settle(Promise.all(written));
  world.clock.run(10);
  expect(order[0]).toBe("tenant");
  expect(seen).toEqual(seen.map(() => [first!.revision, second!.revision]));
});

test("a progress request during a deferred fan-out is answered after the events", () => {
  const world = new World();
  const member = world.start();
  for (let i = 0; i < 6; i++) world.clock.settle(put(member, 1 + (i % 2), "/other/a"));
  for (let i = 0; i < 300; i++) watch(member, "api", "/pods/", 0, () => {});
  const received: string[] = [];
  const note = (kind: string) => (revision: number) => void received.push(`${kind} ${revision}`);
  const stream = watch(member, "api", "/pods/", 0, note("event"), note("progress"));
  void put(member, 1, "/pods/a").then(() => stream.requestProgress());
  world.clock.run(100);
  expect(received).toEqual([`event ${member.state.revision}`, `progress ${member.state.revision}`]);
});

test.each([
  ["in the same batch", 1, 10],
  ["after more events than the hub keeps in memory", 12, 1024 ** 2],
])("a compaction %s drops no event or previous value of a deferred watcher", (_, puts, bytes) => {
  const world = new World();
  const member = world.start();
  for (let i = 0; i < 6; i++) world.clock.settle(put(member, 1 + (i % 2), "/pods/a"));
  const request = create(WatchCreateRequestSchema, { key: Buffer.from("/pods/a"), prevKv: true });
  const received: (boolean | "canceled")[] = [];
  const lastRevision = member.state.revision + puts;
  for (let i = 0; i < 300; i++) {
    const send = ({ chunks }: EncodedMessage): boolean => {
      // The other watchers only add fan-out. Syncing all of them through the large values would read gigabytes.
      if (i < 299) return bytes < 1024 || member.state.revision < lastRevision;
      const { events, canceled } = fromBinary(WatchResponseSchema, Buffer.concat(chunks));
      received.push(...(canceled ? ["canceled" as const] : events.map(({ prevKv }) => prevKv !== undefined)));
      return true;
    };
    member.hub.openStream({ send }, 0).create(request);
  }
  const value = create(PutRequestSchema, { key: request.key, value: Buffer.alloc(bytes) });
  for (let i = 0; i < puts; i++) void member.write({ case: "put", value });
  const compaction = create(CompactionRequestSchema, { revision: BigInt(lastRevision) });
  world.clock.settle(member.write({ case: "compaction", value: compaction }));
  world.clock.run(500);
  expect(received).toEqual(Array.from({ length: puts }, () => true));
});
