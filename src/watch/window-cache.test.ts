import { expect, test } from "bun:test";
import { cachedWindowsBytesMax } from "./bounds";
import { WatchHub } from "./hub";
import { createRequest, ModelStore, Reader, testHeader } from "./test-support/fakes";

/** `resume` lets one more watcher catch up, and returns how often history was read for it. */
function resuming(store: ModelStore, start: number) {
  const hub = new WatchHub({ history: store, header: testHeader });
  const resume = (): number => {
    store.scans = 0;
    hub.openStream({ send: () => true }, 0).create(createRequest("k", { end: "l", start, prevKv: true }));
    while (hub.work());
    return store.scans;
  };
  return { hub, resume };
}

test("W31 a window is kept for the other watchers of its group, until no watcher is behind at a tick", () => {
  const store = new ModelStore();
  store.write(["k", "v"]);
  const { hub, resume } = resuming(store, 2);
  expect([resume(), resume(), resume()]).toEqual([1, 1, 0]);
  hub.tick(100);
  expect(resume()).toBe(1);
});

test("W31 previous values count towards the limit of the kept windows", () => {
  const store = new ModelStore();
  const keys = Array.from({ length: 9 }, (_, at) => `k${at}`);
  for (const key of keys) store.write([key, "x".repeat(cachedWindowsBytesMax / 8)]);
  for (const key of keys) store.write([key, null]);
  const { resume } = resuming(store, store.revision - 8);
  expect(Math.min(resume(), resume(), resume())).toBeGreaterThan(0);
});

test("W26 W31 a kept window does not save a watcher from a compaction", () => {
  const store = new ModelStore();
  for (const value of "abc") store.write(["k", value]);
  const { hub, resume } = resuming(store, 2);
  resume();
  resume();
  const reader = new Reader();
  hub.openStream(reader, 0).create(createRequest("k", { end: "l", start: 2, prevKv: true }));
  store.compact(4);
  while (hub.work());
  expect(reader.messages).toMatchObject([{ created: true }, { canceled: true, compactRevision: 4n }]);
});
