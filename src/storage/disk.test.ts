import { afterAll, beforeEach, describe, expect, test } from "bun:test";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, statSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { SimulatedDisk } from "../../test/sim/disk";
import type { Disk } from "../base/ports";
import { SeededRng } from "../base/rng";
import { reserve, systemDisk } from "./disk";
import { freeBytesOf, sizeBytesOf } from "../base/files/file-system-size";
import type { Libc } from "./libc";

const root = mkdtempSync(join(tmpdir(), "keelson-disk-"));
afterAll(() => rmSync(root, { recursive: true }));
let count = 0;

/** What every disk must do, the real one and the simulated one. */
function registerDiskContract(name: string, make: () => Disk): void {
  describe(name, () => {
    let disk: Disk;
    let directory: string;
    beforeEach(() => {
      disk = make();
      directory = join(root, `d${count++}`);
      disk.makeDirectory(directory);
    });

    test("written data is read back at any offset, and reads stop at the end of the file", async () => {
      const file = disk.open(`${directory}/a`, "create");
      file.write(3, Uint8Array.of(1, 2, 3));
      expect([...file.read(0, 100)]).toEqual([0, 0, 0, 1, 2, 3]);
      expect([...file.read(4, 1)]).toEqual([2]);
      expect(file.read(6, 5)).toHaveLength(0);
      expect(file.read(60, 5)).toHaveLength(0);
      await file.sync();
      file.truncate(4);
      expect(file.size()).toBe(4);
      file.close();
      expect([...disk.open(`${directory}/a`, "read").read(0, 9)]).toEqual([0, 0, 0, 1]);
    });

    test("a reopened file is the same one, even if another has taken its name", async () => {
      const file = disk.open(`${directory}/a`, "create");
      file.write(0, Uint8Array.of(7));
      disk.remove(`${directory}/a`);
      disk.open(`${directory}/a`, "create").close();
      // Only some file systems allow it.
      const other = file.reopen?.() ?? file;
      if (other !== file) file.close();
      await other.sync();
      expect([...other.read(0, 9)]).toEqual([7]);
      other.close();
    });

    test("a hard link outlives the original name, and is moved and removed with its directory", async () => {
      const file = disk.open(`${directory}/a`, "create");
      file.write(0, Uint8Array.of(7));
      file.close();
      disk.makeDirectory(`${directory}/inner`);
      await disk.linkOrCopy(`${directory}/a`, `${directory}/inner/b`);
      await disk.removeTree(`${directory}/a`);
      disk.rename(`${directory}/inner`, `${directory}/moved`);
      expect(disk.list(directory)).toEqual(["moved"]);
      expect([...disk.open(`${directory}/moved/b`, "read").read(0, 9)]).toEqual([7]);
      await disk.removeTree(`${directory}/moved`);
      await disk.removeTree(`${directory}/missing`);
      expect(disk.list(directory)).toEqual([]);
    });

    test("a buffer may be reused as soon as it was written", () => {
      const file = disk.open(`${directory}/a`, "create");
      const buffer = Uint8Array.of(1, 2, 3, 4);
      file.write(0, buffer.subarray(1, 3));
      buffer.fill(9);
      expect([...file.read(0, 9)]).toEqual([2, 3]);
      file.close();
    });

    test("allocation grows the file with zeros, keeps content and never shrinks it", () => {
      const file = disk.open(`${directory}/a`, "create");
      file.write(0, Uint8Array.of(7));
      file.allocate(10_000);
      expect(file.size()).toBe(10_000);
      file.allocate(10);
      expect(file.size()).toBe(10_000);
      const content = file.read(0, 20_000);
      expect(content).toHaveLength(10_000);
      expect([content[0], content[1], content[9999]]).toEqual([7, 0, 0]);
      file.close();
    });

    test("create fails if the file exists, and open fails if it does not", () => {
      expect(() => disk.open(`${directory}/a`, "open")).toThrow(/ENOENT/);
      expect(() => disk.open(`${directory}/a`, "read")).toThrow(/ENOENT/);
      disk.open(`${directory}/a`, "create").close();
      expect(() => disk.open(`${directory}/a`, "create")).toThrow(/EEXIST/);
      disk.open(`${directory}/a`, "open").close();
    });

    test("listings are sorted, and reflect renames (also over an existing file) and removals", () => {
      expect(disk.list(`${directory}/absent`)).toEqual([]);
      for (const name of ["c", "a", "b"]) {
        const file = disk.open(`${directory}/${name}`, "create");
        file.write(0, new TextEncoder().encode(name));
        file.close();
      }
      expect(disk.list(directory)).toEqual(["a", "b", "c"]);
      disk.rename(`${directory}/c`, `${directory}/a`);
      disk.remove(`${directory}/b`);
      disk.syncDirectory(directory);
      expect(disk.list(directory)).toEqual(["a"]);
      expect(new TextDecoder().decode(disk.open(`${directory}/a`, "read").read(0, 9))).toBe("c");
      expect(() => disk.remove(`${directory}/b`)).toThrow(/ENOENT/);
      disk.makeDirectory(directory);
      expect(disk.freeBytes(directory)).toBeGreaterThan(0);
    });
  });
}

registerDiskContract("the real disk", systemDisk);
registerDiskContract("the simulated disk", () => new SimulatedDisk(new SeededRng(1)));

test("free space is counted in fragments, and a file system without blocks has no limit", () => {
  const desktop = { blocks: 1_000, bavail: 300, bsize: 1_048_576, frsize: 4_096 };
  expect(freeBytesOf(desktop)).toBe(300 * 4_096);
  expect(sizeBytesOf(desktop)).toBe(1_000 * 4_096);
  expect(freeBytesOf({ ...desktop, frsize: 0 })).toBe(300 * 1_048_576);
  expect(freeBytesOf({ ...desktop, blocks: 0, bavail: 0 })).toBe(Number.POSITIVE_INFINITY);
  expect(sizeBytesOf({ ...desktop, blocks: 0, bavail: 0 })).toBe(Number.POSITIVE_INFINITY);
});

test("preallocation is retried after a signal, and falls back to writing where unsupported", () => {
  const { EINTR, EOPNOTSUPP } = constants.errno;
  const answers = [EINTR, EINTR, 0];
  const library: Libc = {
    _exit() {},
    flock: () => 0,
    posix_fallocate: () => answers.shift() ?? EOPNOTSUPP,
    errorAddress: () => null,
  };
  expect(reserve(1, 10, library)).toBe(0);
  expect(answers).toEqual([]);
  const file = systemDisk(() => library).open(`${root}/written`, "create");
  file.write(0, Uint8Array.of(7));
  file.allocate(3 * 1024 ** 2);
  expect(file.size()).toBe(3 * 1024 ** 2);
  expect([...file.read(0, 2)]).toEqual([7, 0]);
  file.close();
  expect(statSync(`${root}/written`).blocks * 512).toBe(3 * 1024 ** 2);
});

test("a directory may have a parent that the process cannot read", async () => {
  const parent = join(root, "unreadable");
  mkdirSync(join(parent, "log"), { recursive: true });
  chmodSync(root, 0o711);
  chmodSync(parent, 0o333);
  chmodSync(join(parent, "log"), 0o777);
  const source = `
    import { systemDisk } from ${JSON.stringify(join(import.meta.dir, "disk.ts"))};
    if (process.getuid() === 0) process.setuid(65534);
    for (const name of ["log", "made"]) systemDisk().makeDirectory(${JSON.stringify(parent)} + "/" + name);
    console.log("made");
  `;
  const child = Bun.spawn([process.execPath, "-e", source], { stdout: "pipe" });
  expect(await new Response(child.stdout).text()).toBe("made\n");
  // Only root can remove a folder that it cannot list.
  chmodSync(parent, 0o700);
});

test("preallocation on a real full disk fails with ENOSPC", () => {
  const shm = "/dev/shm";
  const disk = systemDisk();
  const directory = mkdtempSync(join(shm, "keelson-full-"));
  try {
    mkdirSync(directory, { recursive: true });
    const file = disk.open(`${directory}/a`, "create");
    expect(() => file.allocate(disk.freeBytes(directory) * 4 + 2 ** 40)).toThrow(/ENOSPC|EFBIG/);
    file.close();
  } finally {
    rmSync(directory, { recursive: true });
  }
});
