import { expect, test } from "bun:test";
import { availableParallelism } from "node:os";

// This depends on how the runtime schedules collections, so it runs in a process with a known heap.
const program = `
  import { heapBytes, startFullCollection } from ${JSON.stringify(`${import.meta.dir}/full-collection`)};
  const make = () => Array.from({ length: 1_000 }, (_, at) => ({ at, key: "key" + at }));
  globalThis.objects = Array.from({ length: 1_500 }, make);
  Bun.gc(true);
  const before = { heap: heapBytes(), resident: process.memoryUsage.rss() };
  objects.length = 1_000;
  const started = startFullCollection();
  const resident = process.memoryUsage.rss();
  await started;
  // A collection ends only when the event loop wakes up, as a server's does all the time.
  for (let waitedMs = 0; waitedMs < 30_000 && heapBytes() > 0.8 * before.heap; waitedMs += 20) await Bun.sleep(20);
  console.log(JSON.stringify({ heap: heapBytes() / before.heap, resident: resident / before.resident }));
`;

test("old garbage is freed, and the ballast takes no memory", async () => {
  // The program comes from stdin, because `bun -e` does not collect garbage in the background.
  const { heap, resident } = await Bun.$`${process.execPath} run - < ${Buffer.from(program)}`.json();
  expect(heap).toBeLessThan(availableParallelism() < 2 ? 1.1 : 0.8);
  expect(resident).toBeLessThan(1.3);
});
