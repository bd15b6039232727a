import { expect, spyOn, test } from "bun:test";
import { slowTest } from "../../test/tools/slow-test";
import { WatchHub } from "./hub";
import {
  createRequest,
  type CreateOptions,
  ModelStore,
  Reader,
  testHeader,
  type Write,
} from "./test-support/fakes";

const mebibyte = 1024 ** 2;

/** A hub over a store with `count` keys under "k". */
function filled(count: number, valueBytes: number, revisionBytesMax = Infinity) {
  const store = new ModelStore();
  const keys = Array.from({ length: count }, (_, at) => `k${at}`);
  store.write(...keys.map((key): Write => [key, "x".repeat(valueBytes)]));
  const hub = new WatchHub({ history: store, header: testHeader, revisionBytesMax });
  const watch = (key: string, options: CreateOptions): Reader => {
    const reader = new Reader();
    hub.openStream(reader, 0).create(createRequest(key, options));
    reader.take();
    return reader;
  };
  const write = (...writes: Write[]) => hub.publish(store.write(...writes)!);
  return { store, hub, watch, write, deleteAll: () => write(...keys.map((key): Write => [key, null])) };
}

const revisionsOf = ({ messages }: Reader) =>
  messages.flatMap(({ events }) => events.map(({ kv }) => Number(kv!.modRevision)));

slowTest(
  "many watchers of one large revision are served in steps, in order, and the others stay in sync",
  () => {
    const { hub, watch, write, deleteAll } = filled(2_000, 1);
    const readers = Array.from({ length: 150 }, (_, at) => watch("k", { end: `l${at}` }));
    const other = watch("other", {});
    write(["k0", "before"]);
    deleteAll();
    write(["k0", "after"], ["other", "value"]);
    hub.flush();
    expect([hub.stats.catchingUp, revisionsOf(readers[0]!), revisionsOf(other)]).toEqual([150, [3], [5]]);
    expect(hub.work()).toBe(true);
    while (hub.work());
    for (const reader of readers)
      expect(revisionsOf(reader)).toEqual([3, ...Array<number>(2_000).fill(4), 5]);
  },
);

test("the previous values of a large delete are read in steps, and sent in one response", () => {
  const { store, hub, watch, deleteAll } = filled(40, mebibyte);
  const reader = watch("k", { end: "l", prevKv: true });
  const reads = spyOn(store, "before");
  const readsPerStep: number[] = [];
  const count = () => {
    readsPerStep.push(reads.mock.calls.length);
    reads.mockClear();
  };
  deleteAll();
  for (count(); hub.work(); count());
  expect(Math.max(...readsPerStep)).toBeLessThan(10);
  expect(reader.messages).toHaveLength(1);
  expect(reader.messages[0]!.events.map(({ prevKv }) => prevKv?.value.length)).toEqual(
    Array(40).fill(mebibyte),
  );
  expect(store.scans).toBe(0);
});

test("a watcher is canceled if the previous values of one revision do not fit into memory", () => {
  const { hub, watch, deleteAll } = filled(40, mebibyte, 20 * mebibyte);
  const [greedy, modest] = [watch("k", { end: "l", prevKv: true }), watch("k", { end: "l" })];
  deleteAll();
  while (hub.work());
  expect(greedy.messages).toMatchObject([
    { canceled: true, cancelReason: expect.stringContaining("prev_kv") },
  ]);
  expect(revisionsOf(modest)).toHaveLength(40);
});

test("a client that has filled the memory for watchers does not lock out another", () => {
  const hub = new WatchHub({ history: new ModelStore(), header: testHeader, watchersBytesMax: mebibyte });
  const [greedy, other] = ["greedy", "other"].map((client) =>
    Object.assign(hub.openStream(new Reader(), 0), { client }),
  );
  const request = createRequest("k");
  while (hub.hasCapacity(greedy!, request)) greedy!.create(request);
  expect([greedy!.watchers.size > 1_000, hub.hasCapacity(other!, request)]).toEqual([true, true]);
});

test("all streams share the memory for watchers, and long keys take more of it", () => {
  const hub = new WatchHub({ history: new ModelStore(), header: testHeader, watchersBytesMax: mebibyte });
  const [first, second] = [hub.openStream(new Reader(), 0), hub.openStream(new Reader(), 0)];
  const long = createRequest("k".repeat(300_000), { end: "\0" });
  first.create(long);
  expect([hub.hasCapacity(second, long), hub.hasCapacity(second, createRequest("k"))]).toEqual([false, true]);
  first.close();
  expect(hub.hasCapacity(second, long)).toBe(true);
});
