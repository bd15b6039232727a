import { expect, test } from "bun:test";
import type { StatsFs } from "node:fs";
import { requireFreeSpace } from "./free-space";

function check(blocks: number, bavail: number): () => void {
  return () => requireFreeSpace("/backups", { blocks, bavail, frsize: 4_096, bsize: 1024 ** 2 } as StatsFs);
}

test("free space is computed from the fragment size, not the preferred I/O size", () => {
  expect(check(1_000_000, 1_000)).toThrow("not enough free disk space");
  expect(check(1_000_000, 100_000)).not.toThrow();
});

test("a mount of unknown size is assumed to have free space", () => {
  expect(check(0, 0)).not.toThrow();
});
