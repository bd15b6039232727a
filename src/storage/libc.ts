/** Binds C library functions that Bun lacks. They reserve file space, lock files and schedule threads. */
import { dlopen, type FFIFunction, type Library, type Pointer, read } from "bun:ffi";
import { constants } from "node:os";
import { messageOf } from "../base/errors";

/** The functions of the C library that members need. */
export interface Libc {
  _exit(code: number): void;
  flock(descriptor: number, operation: number): number;
  /** Returns an error number: EOPNOTSUPP where the system or the file system cannot reserve space. */
  posix_fallocate(descriptor: number, offset: number, length: number): number;
  /** Missing on macOS. */
  posix_fadvise?(descriptor: number, offset: number, length: number, advice: number): number;
  /** Address of the calling thread's error number (`errno`). */
  errorAddress(): Pointer | bigint | null;
}

const _exit = { args: ["i32"], returns: "void" } as const;
const flock = { args: ["i32", "i32"], returns: "i32" } as const;
const pointer = { args: [], returns: "ptr" } as const;
const linuxCalls = {
  _exit,
  flock,
  posix_fallocate: { args: ["i32", "i64", "i64"], returns: "i32" },
  posix_fadvise: { args: ["i32", "i64", "i64", "i32"], returns: "i32" },
  __errno_location: pointer,
} as const;
const darwinCalls = { _exit, flock, __error: pointer } as const;

/**
 * The C library's name on each system. musl accepts glibc's name too. These names resolve to the library that is
 * already loaded. Do not try other names: Bun would search the working directory for a library it cannot find.
 */
const libraryNames: Readonly<Record<string, string>> = {
  linux: "libc.so.6",
  darwin: "/usr/lib/libSystem.B.dylib",
};

/** Loads the functions `calls` from the system's C library. Throws Bun's error if the library cannot be loaded. */
export function openLibrary<Calls extends Record<string, FFIFunction>>(
  calls: Calls,
  platform: string = process.platform,
  open: typeof dlopen = dlopen,
): Library<Calls>["symbols"] {
  const name = libraryNames[platform];
  if (name === undefined) throw new Error(`unsupported platform ${platform}`);
  return open(name, calls).symbols;
}

/** Loads the C library, and hides the differences between Linux and macOS behind {@link Libc}. */
export function openLibc(platform: string, open: typeof dlopen = dlopen): Libc {
  if (platform === "darwin") {
    const { __error, ...calls } = openLibrary(darwinCalls, platform, open);
    return {
      ...calls,
      posix_fallocate: () => constants.errno.EOPNOTSUPP,
      errorAddress: __error,
    };
  }
  const { __errno_location, ...calls } = openLibrary(linuxCalls, platform, open);
  return { ...calls, errorAddress: __errno_location };
}

let loaded: { readonly library: Libc } | { readonly failure: string } | undefined;

function load(): NonNullable<typeof loaded> {
  try {
    loaded ??= { library: openLibc(process.platform) };
  } catch (error) {
    loaded = { failure: messageOf(error) };
  }
  return loaded;
}

/** The C library, or undefined where it cannot be loaded. Loaded at the first use. */
export function libc(): Libc | undefined {
  const found = load();
  return "library" in found ? found.library : undefined;
}

/** Why {@link libc} is undefined and what to do about it. Undefined when the library is loaded. */
export function whyNoLibc(): string | undefined {
  const found = load();
  return "failure" in found ? explainFailure(found.failure) : undefined;
}

/**
 * Explains why the C library cannot be loaded. Except in the AOT build, Bun's FFI needs the JIT compiler, which fails
 * where the system forbids memory that is both writable and executable.
 */
export function explainFailure(message: string): string {
  if (!message.includes("JIT")) return `the C library cannot be loaded: ${message}`;
  return (
    "the system does not allow writable and executable memory, which the JIT build of Keelson " +
    "requires: set MemoryDenyWriteExecute=no in the systemd unit (under SELinux, allow execmem), " +
    "or use the AOT build"
  );
}

/** Returns `errno` as the last C library call left it. */
export function errorNumber(library: Libc): number {
  const address = library.errorAddress();
  return address === null ? 0 : read.i32(address, 0);
}

/** An error like those of node:fs, for an error number of the system. */
export function systemError(number: number, call: string, path: string): NodeJS.ErrnoException {
  const code =
    Object.entries(constants.errno).find(([, value]) => value === number)?.[0] ?? `errno ${number}`;
  return Object.assign(new Error(`${code}: ${call} failed for ${path}`), {
    code,
    errno: -number,
    syscall: call,
    path,
  });
}
