import { afterAll, expect, spyOn, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CachedFile, fingerprintOf, isBesideData, readTail, watchFiles } from "./outside-files";

const folder = mkdtempSync(join(tmpdir(), "keelson-outside-"));
afterAll(() => rmSync(folder, { recursive: true }));

test("only regular files on the data directory's file system are used directly", () => {
  expect(isBesideData(join(folder, "logs/new.log"), join(folder, "not/created/yet"))).toBe(true);
  expect(isBesideData("/proc/version", folder)).toBe(false);
  expect(isBesideData("/dev/null", "/dev")).toBe(false);
});

test("the end of a file is read, and a missing file is empty", async () => {
  writeFileSync(join(folder, "tail"), "0123456789");
  expect(Buffer.from(await readTail(join(folder, "tail"), 4)).toString()).toBe("6789");
  expect(await readTail(join(folder, "missing"), 4)).toHaveLength(0);
});

test("a change is reported, even one made before the Worker has started", async () => {
  const paths = [join(folder, "watched")];
  const before = fingerprintOf(paths);
  const { promise, resolve } = Promise.withResolvers<string>();
  const stop = watchFiles(paths, before, () => resolve(fingerprintOf(paths)));
  writeFileSync(paths[0]!, "new");
  expect(await promise).not.toBe(before);
  stop();
});

test("a change is reported after the Worker has exited", async () => {
  const paths = [join(folder, "restarted")];
  const posted = spyOn(Worker.prototype, "postMessage");
  const { promise, resolve } = Promise.withResolvers<string>();
  const stop = watchFiles(paths, fingerprintOf(paths), () => resolve("changed"));
  (posted.mock.contexts[0] as Worker).terminate();
  posted.mockRestore();
  writeFileSync(paths[0]!, "new");
  expect(await Promise.race([promise, Bun.sleep(10_000)])).toBe("changed");
  stop();
});

test("watches share a Worker only if their files are on the same file system, and stop separately", async () => {
  const [first, second] = [join(folder, "first"), join(folder, "second")];
  for (const path of [first, second]) writeFileSync(path, "old");
  const posted = spyOn(Worker.prototype, "postMessage");
  const { promise, resolve } = Promise.withResolvers<string>();
  const stops = [first, second, "/dev/null"].map((path) =>
    watchFiles([path], fingerprintOf([path]), () => path.startsWith(folder) && resolve(path)),
  );
  const workers = [...posted.mock.contexts];
  posted.mockRestore();
  expect(workers.map((worker) => workers.indexOf(worker))).toEqual([0, 0, 2]);
  stops[0]!();
  for (const path of [first, second]) writeFileSync(path, "changed");
  expect(await promise).toBe(second);
  for (const stop of stops) stop();
});

test("a cached file keeps its last content while a read hangs, and reads do not pile up", async () => {
  const reads: ((content: Uint8Array) => void)[] = [];
  const file = new CachedFile(() => new Promise((resolve) => reads.push(resolve)), 0, 1);
  const [old, changed] = [Uint8Array.of(1), Uint8Array.of(2)];
  const first = file.read();
  reads[0]!(old);
  expect([await first, await file.read(), await file.read(), reads.length]).toEqual([old, old, old, 2]);
  reads[1]!(changed);
  await Bun.sleep(1);
  expect(await file.read()).toBe(changed);
});
