/** Counts the rows that the real store reads for watchers that resume at different revisions. */
import { expect, spyOn, test } from "bun:test";
import { SeededRng } from "../base/rng";
import { WatchCreateRequest_FilterType as Filter } from "../proto/gen/etcd/rpc_pb";
import { StateMachine } from "../state/state-machine";
import { put, remove } from "../state/test-support";
import { openStateDatabase } from "../storage/sqlite";
import { WatchHub } from "./hub";
import type { WatchStream } from "./stream";
import { type CreateOptions, createRequest, Reader, testHeader } from "./test-support/fakes";

const watcherCount = 60;
const writeCount = 6_000;
const state = StateMachine.open(openStateDatabase(":memory:"));
const rng = new SeededRng(1);
for (let at = 0; at < 2_000; at++) put(state, `quiet/${at}`);
const first = state.revision + 1;
const writes: { key: string; revision: number; isPut: boolean }[] = [];
while (writes.length < writeCount) {
  const [share, team] = [rng.below(100), rng.below(watcherCount)];
  const rare = share < 2 ? `quiet/${rng.below(2_000)}` : `teams/${team % 3}/${team}/key`;
  const key = share < 7 ? rare : `other/${rng.below(500)}`;
  const isPut = rng.below(4) > 0 || state.store.record(key, state.revision) === undefined;
  writes.push({ key, isPut, revision: (isPut ? put(state, key) : remove(state, key)).revision });
}

type Watched = CreateOptions & { readonly key: string };
const prefix = (key: string): Watched => ({ key, end: `${key}\xff` });
const team = (at: number) => `teams/${at % 3}/${at}/`;

/** Resumes the watchers, checks their events, and returns the number of rows that were read. */
function rowsRead(
  watched: (at: number) => Watched,
  streamCount: number,
  arrival: string,
  count = watcherCount,
) {
  using decoded = spyOn(state.store.rows.codec, "decodeLazily");
  const runnable = new Set<WatchStream>();
  const scheduler = { liveResponsesMax: Infinity, runnable: (stream: WatchStream) => runnable.add(stream) };
  const hub = new WatchHub({ history: state.history, header: testHeader, scheduler });
  const catchUp = () => {
    for (const stream of runnable) {
      runnable.delete(stream);
      hub.work({}, stream);
      if (hub.isRunnable(stream)) runnable.add(stream);
    }
  };
  const readers = Array.from({ length: streamCount }, () => new Reader());
  const streams = readers.map((reader) => hub.openStream(reader, 0));
  const starts = new SeededRng(2);
  const expected = Array.from({ length: count }, (_, at) => {
    const { key: low, ...options } = watched(at);
    const start = first + starts.below(writeCount / 2);
    streams[at % streamCount]!.create(createRequest(low, { ...options, start, watchId: at + 1 }));
    if (arrival === "one by one") catchUp();
    return writes
      .filter(({ key, revision }) => revision >= start && key >= low && key < (options.end ?? `${low}\0`))
      .filter(({ isPut }) => !(isPut && options.filters?.includes(Filter.NOPUT)))
      .map(({ revision }) => revision);
  });
  catchUp();
  const received = expected.map((): number[] => []);
  for (const { watchId, events } of readers.flatMap(({ messages }) => messages))
    received[Number(watchId) - 1]!.push(...events.map(({ kv }) => Number(kv!.modRevision)));
  expect(received).toEqual(expected);
  expect(hub.stats.catchingUp).toBe(0);
  return decoded.mock.calls.length;
}

const cases: [name: string, watched: (at: number) => Watched, rowsMax: number][] = [
  ["single keys", (at) => ({ key: `${team(at)}key` }), 300],
  ["narrow prefixes", (at) => prefix(team(at)), 300],
  ["narrow prefixes with prev_kv", (at) => ({ ...prefix(team(at)), prevKv: true }), 600],
  ["nested prefixes", (at) => prefix(["teams/", `teams/${at % 3}/`, team(at), team(at)][at % 4]!), 2_500],
  ["one prefix with many keys and few changes", () => prefix("quiet/"), 800],
  ["the deletes of one prefix", () => ({ ...prefix("teams/"), filters: [Filter.NOPUT] }), 400],
];
const clients = [
  [3, "together"],
  [watcherCount, "together"],
  [watcherCount, "one by one"],
] as const;

test.each(cases)("W31 watchers of %s read only their own rows", (_, watched, rowsMax) => {
  for (const [streams, arrival] of clients) expect(rowsRead(watched, streams, arrival)).toBeLessThan(rowsMax);
});

test("W31 watchers of one busy prefix share their reads, even if they arrive one by one", () => {
  expect(rowsRead(() => prefix("other/"), 12, "one by one", 12)).toBeLessThan(3 * writeCount);
});

test("W31 a watcher of most writes scans them once", () => {
  using searches = spyOn(state.history, "search");
  expect(rowsRead(() => prefix("other/"), 1, "together", 1)).toBeLessThan(1.1 * writeCount);
  expect(searches.mock.calls.length).toBeLessThanOrEqual(1);
});
