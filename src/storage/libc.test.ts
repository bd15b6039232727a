import { expect, test } from "bun:test";
import type { dlopen } from "bun:ffi";
import { constants } from "node:os";
import { explainFailure, openLibc } from "./libc";

/** A system that has one C library with these functions. Other libraries and functions are refused. */
function system(library: string, calls: readonly string[]): { open: typeof dlopen; asked: string[] } {
  const asked: string[] = [];
  const open = (name: string, wanted: Record<string, unknown>) => {
    asked.push(name);
    if (name !== library) throw new Error(`Failed to open library "${name}"`);
    const missing = Object.keys(wanted).find((call) => !calls.includes(call));
    if (missing !== undefined) throw new Error(`Symbol "${missing}" not found in "${name}"`);
    return { symbols: Object.fromEntries(Object.keys(wanted).map((call) => [call, () => 7])), close() {} };
  };
  return { open: open as unknown as typeof dlopen, asked };
}

test("Linux and macOS each have the calls that a member needs", () => {
  const linux = system("libc.so.6", [
    "_exit",
    "flock",
    "posix_fallocate",
    "posix_fadvise",
    "__errno_location",
  ]);
  expect(openLibc("linux", linux.open).posix_fallocate(3, 0, 1)).toBe(7);
  // macOS cannot reserve space this way; the disk then writes zeros.
  const macos = openLibc("darwin", system("/usr/lib/libSystem.B.dylib", ["_exit", "flock", "__error"]).open);
  expect(macos.flock(3, 2)).toBe(7);
  expect(macos.errorAddress() as number).toBe(7);
  expect(macos.posix_fallocate(3, 0, 1)).toBe(constants.errno.EOPNOTSUPP);
});

test("no other library name is tried, because the runtime would search the working directory", () => {
  const { open, asked } = system("elsewhere", []);
  expect(() => openLibc("linux", open)).toThrow('Failed to open library "libc.so.6"');
  expect(asked).toEqual(["libc.so.6"]);
});

test("a library that cannot be loaded is explained", () => {
  expect(() => openLibc("sunos", system("libc.so.1", []).open)).toThrow("unsupported platform sunos");
  expect(explainFailure("bun:ffi requires the JIT")).toContain("MemoryDenyWriteExecute=no");
  expect(explainFailure("no such file")).toBe("the C library cannot be loaded: no such file");
});
