/** Gives processes the write limits of a cloud disk, each in a cgroup of its own. Needs root. */
import { existsSync, readFileSync, realpathSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { Cgroup, isCgroupV1 } from "../../tools/cgroup";
import { sumOf } from "../process-cost";

const writesPerSecond = 3_000;
const bytesPerSecond = 125e6;
const sectorBytes = 512;

/** The file formats of cgroup v1 or v2. */
interface Hierarchy {
  /** The files of a group that set the limits, and their contents. */
  limits(device: string): Record<string, string>;
  readonly counterFile: string;
  /** Captures the bytes written in `counterFile`. */
  counter(device: string): RegExp;
}

const version1: Hierarchy = {
  limits: (device) => ({
    "blkio.throttle.write_iops_device": `${device} ${writesPerSecond}`,
    "blkio.throttle.write_bps_device": `${device} ${bytesPerSecond}`,
  }),
  counterFile: "blkio.throttle.io_service_bytes",
  counter: (device) => new RegExp(`^${device} Write (\\d+)`, "m"),
};

const version2: Hierarchy = {
  limits: (device) => ({ "io.max": `${device} wiops=${writesPerSecond} wbps=${bytesPerSecond}` }),
  counterFile: "io.stat",
  counter: (device) => new RegExp(`^${device} .*wbytes=(\\d+)`, "m"),
};

/** The folder in /sys of the disk that holds `directory`. Limits apply to whole disks, not to partitions. */
function diskOf(directory: string): string {
  const { dev } = statSync(directory);
  const link = `/sys/dev/block/${(dev >> 8) & 0xfff}:${(dev & 0xff) | ((dev >> 12) & 0xfff00)}`;
  if (!existsSync(link)) throw new Error(`${directory} is not on a block device, so it cannot be limited`);
  const device = realpathSync(link);
  return existsSync(join(device, "partition")) ? dirname(device) : device;
}

export class LimitedDisks implements Disposable {
  readonly #hierarchy = isCgroupV1("blkio") ? version1 : version2;
  readonly #disk: string;
  readonly #device: string;
  readonly #groups = new Map<string, Cgroup>();

  constructor(directory: string) {
    this.#disk = diskOf(directory);
    this.#device = readFileSync(join(this.#disk, "dev"), "latin1").trim();
  }

  /** Returns a command prefix that runs the command in the cgroup `name`, which is created on first use. */
  wrapper(name: string): string[] {
    return (this.#groups.get(name) ?? this.#create(name)).wrapper;
  }

  #create(name: string): Cgroup {
    const group = new Cgroup("blkio", `keelson-bench-${process.pid}-${name}`);
    this.#groups.set(name, group);
    for (const [file, limit] of Object.entries(this.#hierarchy.limits(this.#device)))
      group.write(file, limit);
    return group;
  }

  /** Returns the bytes written by the cgroups (`limited`), and the disk's total (`all`). */
  writtenBytes(): { readonly limited: number; readonly all: number } {
    const { counterFile, counter } = this.#hierarchy;
    const ofGroup = (group: Cgroup) => Number(counter(this.#device).exec(group.read(counterFile))?.[1] ?? 0);
    const sectors = readFileSync(join(this.#disk, "stat"), "latin1").trim().split(/\s+/)[6];
    return { limited: sumOf(this.#groups.values(), ofGroup), all: sectorBytes * Number(sectors) };
  }

  [Symbol.dispose](): void {
    for (const group of this.#groups.values()) group[Symbol.dispose]();
    this.#groups.clear();
  }
}
