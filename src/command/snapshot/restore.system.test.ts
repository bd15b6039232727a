import { expect, test } from "bun:test";
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { SmallDisk } from "../../../test/faults/disks";
import { asRoot, runToEnd } from "../../../test/tools/install";
import { keelsonCommand, scratchDir } from "../../../test/tools/server";
import { makeSnapshot } from "./test-support";

const restore = [...keelsonCommand(), "snapshot", "restore", await makeSnapshot(scratchDir("snapshot"))];

test("a directory without free space is reported, and stays empty", () => {
  const disk = SmallDisk.mount(scratchDir("small"), 8);
  try {
    expect(() => runToEnd([...restore, "--data-dir", disk.path])).toThrow(
      `not enough free space in ${disk.path}`,
    );
    expect(readdirSync(disk.path)).toEqual([]);
  } finally {
    disk.unmount();
  }
});

test("files restored by root belong to the directory's owner", () => {
  const runAsRoot = (...command: string[]): string => runToEnd([...asRoot(), ...command]);
  const target = scratchDir("owner");
  const [data, wal] = [join(target, "data"), join(target, "wal")];
  mkdirSync(data);
  try {
    runAsRoot("chown", "1234:1235", data);
    runAsRoot(...restore, "--data-dir", data, "--wal-dir", wal);
    const made = runAsRoot("find", data, wal, "-printf", "%U %p\\n").trimEnd().split("\n");
    expect(made.length).toBeGreaterThan(5);
    expect(made.filter((line) => !line.startsWith("1234 "))).toEqual([]);
  } finally {
    runAsRoot("rm", "-rf", data, wal);
  }
});
