import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SmallDisk } from "../../test/faults/disks";
import { hasCommitSpace } from "./commit-space";
import { openStateDatabase } from "./sqlite";

const root = mkdtempSync(join(tmpdir(), "keelson-commit-room-"));
afterAll(() => rmSync(root, { recursive: true }));

test("pending rows can be committed once the disk has space for all of them, even a small disk", () => {
  const disk = SmallDisk.mount(join(root, "small"), 64);
  try {
    const path = join(disk.path, "state.db");
    const database = openStateDatabase(path);
    const wal = () => statSync(`${path}-wal`);
    disk.fill(8 * 1024 ** 2);
    expect(hasCommitSpace(path, 4 * 1024 ** 2)).toBe(false);
    const { size, blocks } = wal();
    disk.free();
    expect(hasCommitSpace(path, 4 * 1024 ** 2)).toBe(true);
    expect(wal().size).toBe(size);
    expect(wal().blocks).toBeGreaterThan(blocks + (8 * 1024 ** 2) / 512);
    database.run("INSERT INTO settings VALUES ('a', 'b', 1)");
    database.close();
  } finally {
    disk.unmount();
  }
});
