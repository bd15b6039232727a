import { expect, test } from "bun:test";
import { constants } from "node:os";
import { type Extent, extentsOfPages, extentsOfRange, pacedMsOf, Writeback } from "./writeback";

const kibibyte = 1024;
const file = { descriptor: 7, path: "/data/state.db" };
const scattered = extentsOfPages(new Set(Array.from({ length: 100 }, (_, at) => 1 + 2 * at)), 4096);

test("adjacent pages form one extent, up to the size of one operation", () => {
  expect(extentsOfPages(new Set([10, 2, 9, 1, 100]), kibibyte)).toEqual([
    { offset: 0, bytes: 2 * kibibyte },
    { offset: 8 * kibibyte, bytes: 2 * kibibyte },
    { offset: 99 * kibibyte, bytes: kibibyte },
  ]);
  const pages = new Set(Array.from({ length: 600 }, (_, at) => at + 1));
  expect(extentsOfPages(pages, kibibyte)).toEqual(extentsOfRange(0, 600 * kibibyte));
  expect(extentsOfRange(5, 600 * kibibyte).at(-1)).toEqual({
    offset: 5 + 512 * kibibyte,
    bytes: 88 * kibibyte,
  });
});

test("small extents are limited by their number, and large ones by their bytes", () => {
  expect(pacedMsOf(scattered)).toBeCloseTo(100);
  expect(pacedMsOf(extentsOfRange(0, 5e6))).toBeCloseTo(100, -1);
});

test("each extent is written once, in small batches that are waited for", () => {
  const written: Extent[] = [];
  let waitedTo = 0;
  const writeback = new Writeback(file, scattered, (_, extent, flags) => {
    if (flags === 2) written.push(extent);
    else waitedTo = extent.offset + extent.bytes;
    return 0;
  });
  while (!writeback.isDone) {
    const before = written.length;
    writeback.writeBatch();
    expect(written.length - before).toBeWithin(1, 10);
    expect(waitedTo).toBe(written.at(-1)!.offset + 4096);
  }
  expect(written).toEqual(scattered);
});

test("an error of the disk is thrown, but a system without the call is not paced", () => {
  const failing = new Writeback(file, scattered, () => constants.errno.EIO);
  expect(() => failing.writeBatch()).toThrow("EIO: sync_file_range failed for /data/state.db");
  const unsupported = new Writeback(file, scattered, () => constants.errno.ENOSYS);
  expect([unsupported.writeBatch(), unsupported.isDone]).toEqual([0, true]);
});
