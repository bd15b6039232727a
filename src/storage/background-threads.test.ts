import { expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { startBackgroundThreads, type ThreadPorts } from "./background-threads";
import { until } from "../../test/tools/until";

function world(
  threads: Map<number, string>,
  niceOf: ReadonlyMap<number, number> = new Map(),
): ThreadPorts & { look(): void; readonly scheduled: number[]; readonly served: number[][] } {
  let again = (): void => {};
  const scheduled: number[] = [];
  const served: number[][] = [];
  return {
    own: 1,
    nice: (thread) => niceOf.get(thread) ?? 3,
    list: () => [...threads.keys()],
    name(thread) {
      const name = threads.get(thread)!;
      if (name === "ended") throw new Error("ESRCH");
      return name;
    },
    schedule: (thread, { nice, sliceNs }) => {
      if (thread === 1 || thread === 5) served.push([thread, nice, sliceNs]);
      else {
        expect([nice, sliceNs]).toEqual([Math.max(10, niceOf.get(thread) ?? 3), 50_000_000]);
        scheduled.push(thread);
      }
    },
    every: (_intervalMs, work) => {
      again = work;
      return () => {};
    },
    look: () => again(),
    scheduled,
    served,
  };
}

test("compiler and GC threads are deprioritized once each, including those started later", () => {
  const threads = new Map([
    [1, "keelson"],
    [2, "JITWorker"],
    [3, "HeapHelper"],
    [4, "mi-scavenger"],
    [5, "Bun Pool 0"],
    [6, "ended"],
  ]);
  const ports = world(threads);
  startBackgroundThreads(ports);
  expect(ports.scheduled).toEqual([2, 4]);
  threads.set(7, "JITWorker");
  ports.look();
  ports.look();
  expect(ports.scheduled).toEqual([2, 4, 7]);
  // Thread 2 has ended, and a new thread gets the same id.
  threads.delete(2);
  ports.look();
  threads.set(2, "JITWorker");
  ports.look();
  expect(ports.scheduled).toEqual([2, 4, 7, 2]);
  // Thread 8 is seen before it has set its own name.
  threads.set(8, "keelson");
  ports.look();
  threads.set(8, "JITWorker");
  ports.look();
  ports.look();
  expect(ports.scheduled).toEqual([2, 4, 7, 2, 8]);
  // Threads that serve requests keep their priority.
  expect(ports.served).toEqual([
    [1, 3, 500_000],
    [5, 3, 500_000],
  ]);
});

test("no priority is raised, and scanning continues after a failure", () => {
  const threads = new Map([
    [1, "keelson"],
    [2, "JITWorker"],
  ]);
  const ports = world(threads, new Map([[2, 15]]));
  const list = ports.list;
  let full = true;
  const failing = {
    ...ports,
    list: () => {
      if (full) throw new Error("EMFILE: too many open files");
      return list();
    },
  };
  let again = (): void => {};
  startBackgroundThreads({
    ...failing,
    every: (_intervalMs, work) => {
      again = work;
      return () => {};
    },
  });
  expect(ports.scheduled).toEqual([]);
  full = false;
  again();
  expect(ports.scheduled).toEqual([2]);
});

test.if(process.platform === "linux")(
  "real background threads are deprioritized, and the serving thread is not",
  async () => {
    const statOf = (thread: string): string => {
      try {
        return readFileSync(`/proc/self/task/${thread}/stat`, "latin1");
      } catch {
        // The thread has ended since it was listed.
        return "";
      }
    };
    const nices = (name: string) =>
      readdirSync("/proc/self/task")
        .map(statOf)
        .filter((stat) => stat.includes(`(${name})`))
        .map((stat) => Number(stat.slice(stat.lastIndexOf(")") + 2).split(" ")[16]));
    const own = Number(
      readFileSync("/proc/thread-self/stat", "latin1")
        .replace(/^.*\) /, "")
        .split(" ")[16],
    );
    // Makes the runtime compile this loop.
    let sum = 0;
    for (let round = 0; round < 3_000_000; round++) sum = (sum + Math.imul(round, 31)) | 0;
    expect(sum).not.toBeNaN();
    const stop = startBackgroundThreads();
    // The runtime may start another compiler thread at any time. It gets its priority at the next check.
    await until("all compilers give way", () => {
      const found = nices("JITWorker");
      return found.length > 0 && found.every((nice) => nice >= 10);
    });
    stop();
    expect(
      Number(
        readFileSync("/proc/thread-self/stat", "latin1")
          .replace(/^.*\) /, "")
          .split(" ")[16],
      ),
    ).toBe(own);
  },
);

test("a failed scan is not fatal, and the next one finds the missed threads", () => {
  const threads = new Map([[2, "JITWorker"]]);
  const ports = world(threads);
  const { list } = ports;
  ports.list = () => {
    throw new Error("EMFILE: too many open files, scandir '/proc/self/task'");
  };
  startBackgroundThreads(ports);
  ports.look();
  expect(ports.scheduled).toEqual([]);
  ports.list = list;
  ports.look();
  expect(ports.scheduled).toEqual([2]);
});

test("compiler threads get the same relative priority in a high-priority process", () => {
  const nices: number[] = [];
  const ports = world(new Map([[2, "JITWorker"]]));
  startBackgroundThreads({ ...ports, nice: () => -19, schedule: (_, { nice }) => void nices.push(nice) });
  expect(nices).toEqual([-9]);
});
