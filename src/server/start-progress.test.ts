import { afterEach, expect, jest, mock, test } from "bun:test";
import { mkdirSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../test/tools/server";
import { systemDisk } from "../storage/disk";
import { announceLargeDatabase, watchReplay } from "./start-progress";

afterEach(() => void jest.useRealTimers());

test("only a large database is announced", () => {
  const directory = scratchDir("progress");
  const path = join(directory, "state-2", "state.db");
  mkdirSync(join(directory, "state-2"));
  writeFileSync(path, "");
  const progressed = mock();
  announceLargeDatabase(directory, systemDisk(), progressed);
  expect(progressed).toHaveBeenCalledTimes(0);
  truncateSync(path, 1024 ** 3);
  announceLargeDatabase(directory, systemDisk(), progressed);
  expect(progressed).toHaveBeenCalledTimes(1);
});

test("a replay counts as progress only while it advances", () => {
  jest.useFakeTimers();
  const state = { appliedIndex: 0 };
  const progressed = mock();
  using _replay = watchReplay({ state }, 100, progressed);
  const calls = [10, 10, 50, 100, 200].map((appliedIndex) => {
    state.appliedIndex = appliedIndex;
    jest.advanceTimersByTime(1_000);
    return progressed.mock.calls.length;
  });
  expect(calls).toEqual([1, 1, 2, 2, 2]);
});
