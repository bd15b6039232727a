/** Disks that are slow, fail, are full, or lie. */
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import type { SeededRng } from "../../src/base/rng";
import { asRoot, ensureDebianProgram, ensureStrace, runToEnd } from "../tools/install";

/** Put in front of a server's command: each sync takes this long. */
export function slowSyncs(delayMs: number, output: string): string[] {
  return straced(`inject=fdatasync,fsync:delay_enter=${delayMs * 1000}`, output);
}

/** Put in front of a server's command: syncs fail from the given one on. */
export function failingSyncs(from: number, output: string): string[] {
  return straced(`inject=fdatasync,fsync:error=EIO:when=${from}+`, output);
}

/** Put in front of a server's command: a sync finds no quota left now and then, the first time after so many. */
export function refusedSyncs(from: number, every: number, output: string): string[] {
  return straced(`inject=fdatasync:error=EDQUOT:when=${from}+${every}`, output);
}

function straced(inject: string, output: string): string[] {
  const filter = ["-e", "trace=fdatasync,fsync", "-e", inject];
  // Without seccomp every system call would stop the process twice.
  return [ensureStrace(), "-f", "--seccomp-bpf", "-qq", "-o", output, ...filter];
}

/** A file system of its own, which can be full. Needs root. */
export class SmallDisk {
  readonly #ballast: string;

  private constructor(readonly path: string) {
    this.#ballast = join(path, "ballast");
  }

  static mount(path: string, mebibytes: number): SmallDisk {
    mkdirSync(path, { recursive: true });
    runToEnd([...asRoot(), "mount", "-t", "tmpfs", "-o", `size=${mebibytes}m,mode=0777`, "tmpfs", path]);
    return new SmallDisk(path);
  }

  remount(mode: "ro" | "rw"): void {
    runToEnd([...asRoot(), "mount", "-o", `remount,${mode}`, this.path]);
  }

  /** Takes all space but so many bytes. */
  fill(leaveBytes: number): void {
    rmSync(this.#ballast, { force: true });
    this.fillMore();
    if (leaveBytes > 0) truncateSync(this.#ballast, Math.max(0, statSync(this.#ballast).size - leaveBytes));
  }

  /** Takes what was given back since. */
  fillMore(): void {
    const file = openSync(this.#ballast, "a");
    try {
      for (const bytes of [1024 ** 2, 4096]) takeAll(file, Buffer.alloc(bytes, 1));
    } finally {
      closeSync(file);
    }
  }

  free(): void {
    rmSync(this.#ballast, { force: true });
  }

  unmount(): void {
    runToEnd([...asRoot(), "umount", "--lazy", this.path]);
  }
}

function takeAll(file: number, piece: Buffer): void {
  try {
    for (;;) writeSync(file, piece);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
  }
}

/** Every file under a folder, largest first. Skips files that a running member removes meanwhile. */
export function filesUnder(dir: string): { readonly path: string; readonly size: number }[] {
  if (!existsSync(dir)) return [];
  return readdirSync(dir, { recursive: true, encoding: "utf8" })
    .map((name) => join(dir, name))
    .flatMap((path) => {
      const stats = statSync(path, { throwIfNoEntry: false });
      return stats?.isFile() === true ? [{ path, size: stats.size }] : [];
    })
    .sort((a, b) => b.size - a.size);
}

/** Inverts one bit that lies among written bytes, between two shares of the file's length; where it was. */
export function flipBit(rng: SeededRng, path: string, from: number, to: number): string {
  const { size } = statSync(path);
  const file = openSync(path, "r+");
  try {
    const byte = Buffer.alloc(1);
    for (let attempt = 0; attempt < 10_000; attempt++) {
      const offset = Math.floor(size * from) + rng.below(Math.max(1, Math.floor(size * (to - from))));
      readSync(file, byte, 0, 1, offset);
      if (byte[0] === 0) continue;
      byte[0] = byte[0]! ^ (1 << rng.below(8));
      writeSync(file, byte, 0, 1, offset);
      return `a bit of byte ${offset} of ${size} in ${path}`;
    }
  } finally {
    closeSync(file);
  }
  throw new Error(`${path} holds nothing but zeros`);
}

/** Leaves garbage where a torn write would: the end of the written part is replaced, or cut off. */
export function writeGarbageAfter(path: string, offset: number, bytes: Uint8Array): void {
  const file = openSync(path, "r+");
  try {
    writeSync(file, bytes, 0, bytes.length, offset);
  } finally {
    closeSync(file);
  }
}

/** Where the written part of a file that is allocated ahead ends. */
export function writtenEnd(path: string): number {
  const bytes = Buffer.alloc(statSync(path).size);
  const file = openSync(path, "r");
  try {
    readSync(file, bytes, 0, bytes.length, 0);
  } finally {
    closeSync(file);
  }
  let end = bytes.length;
  while (end > 0 && bytes[end - 1] === 0) end--;
  return end;
}

/** Empties a folder, as a new disk would be. */
export function wipe(dir: string): void {
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, ".wiped"), "");
  rmSync(join(dir, ".wiped"));
}

/** An ext4 file system in an image file, which can be frozen or lose its power. Needs root. */
export class FreezableDisk implements AsyncDisposable {
  #freezer: Bun.Subprocess<"pipe", "pipe"> | undefined;

  constructor(
    readonly path: string,
    mebibytes = 32,
  ) {
    mkdirSync(path, { recursive: true });
    writeFileSync(`${path}.image`, "");
    truncateSync(`${path}.image`, mebibytes * 1024 ** 2);
    runToEnd([ensureDebianProgram("mkfs.ext4"), "-q", `${path}.image`]);
    this.mount();
    runToEnd([...asRoot(), "chmod", "777", path]);
  }

  mount(): void {
    runToEnd([...asRoot(), "mount", "-o", "loop", `${this.path}.image`, this.path]);
  }

  unmount(): void {
    runToEnd([...asRoot(), "umount", "--lazy", this.path]);
  }

  /** Simulates a power cut: discards all data that has not reached the device, and remounts. No file may be open. */
  cutPower(): void {
    // EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH
    const script =
      'open(my $folder, "<", $ARGV[0]) or die $!; ioctl($folder, 0x8004587d, my $flags = pack("L", 2)) or die $!';
    runToEnd([...asRoot(), "perl", "-e", script, this.path]);
    runToEnd([...asRoot(), "umount", this.path]);
    this.mount();
  }

  /** Blocks all writes. The shell thaws the file system when its input closes, so also if this process is killed. */
  async freeze(): Promise<void> {
    const script = 'fsfreeze --freeze "$0" && echo frozen && { read -r line; fsfreeze --unfreeze "$0"; }';
    this.#freezer = Bun.spawn([...asRoot(), "sh", "-c", script, this.path], {
      stdin: "pipe",
      detached: true,
    });
    if ((await this.#freezer.stdout.getReader().read()).done) throw new Error(`cannot freeze ${this.path}`);
  }

  async thaw(): Promise<void> {
    await this.#freezer?.stdin.end();
    await this.#freezer?.exited;
    this.#freezer = undefined;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.thaw();
    this.unmount();
  }
}
