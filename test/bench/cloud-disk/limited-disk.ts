/** Gives processes the write limits of a cloud disk, each in a cgroup of its own. Needs root. */
import { existsSync, readFileSync, realpathSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { asRoot, runToEnd } from "../../tools/install";
import { sumOf } from "../process-cost";

const writesPerSecond = 3_000;
const bytesPerSecond = 125e6;
const sectorBytes = 512;

/** The paths and file formats of cgroup v1 or v2. */
interface Hierarchy {
  readonly root: string;
  /** The files of a group that set the limits, and their contents. */
  limits(device: string): Record<string, string>;
  readonly counterFile: string;
  /** Captures the bytes written in `counterFile`. */
  counter(device: string): RegExp;
}

const version1: Hierarchy = {
  root: "/sys/fs/cgroup/blkio",
  limits: (device) => ({
    "blkio.throttle.write_iops_device": `${device} ${writesPerSecond}`,
    "blkio.throttle.write_bps_device": `${device} ${bytesPerSecond}`,
  }),
  counterFile: "blkio.throttle.io_service_bytes",
  counter: (device) => new RegExp(`^${device} Write (\\d+)`, "m"),
};

const version2: Hierarchy = {
  root: "/sys/fs/cgroup",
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
  readonly #hierarchy = existsSync(version1.root) ? version1 : version2;
  readonly #disk: string;
  readonly #device: string;
  readonly #groups = new Map<string, string>();
  readonly #remove = () => this[Symbol.dispose]();

  constructor(directory: string) {
    this.#disk = diskOf(directory);
    this.#device = readFileSync(join(this.#disk, "dev"), "latin1").trim();
    process.on("exit", this.#remove);
  }

  /** Returns a command prefix that runs the command in the cgroup `name`, which is created on first use. */
  wrapper(name: string): string[] {
    const processes = join(this.#groups.get(name) ?? this.#create(name), "cgroup.procs");
    return ["sh", "-c", `echo $$ | ${asRoot().join(" ")} tee "$0" >/dev/null && exec "$@"`, processes];
  }

  #create(name: string): string {
    const group = join(this.#hierarchy.root, `keelson-bench-${process.pid}-${name}`);
    runToEnd([...asRoot(), "mkdir", group]);
    this.#groups.set(name, group);
    for (const [file, limit] of Object.entries(this.#hierarchy.limits(this.#device)))
      runToEnd([...asRoot(), "sh", "-c", 'echo "$0" > "$1"', limit, join(group, file)]);
    return group;
  }

  /** Returns the bytes written by the cgroups (`limited`), and the disk's total (`all`). */
  writtenBytes(): { readonly limited: number; readonly all: number } {
    const { counterFile, counter } = this.#hierarchy;
    const ofGroup = (group: string) =>
      Number(counter(this.#device).exec(readFileSync(join(group, counterFile), "latin1"))?.[1] ?? 0);
    const sectors = readFileSync(join(this.#disk, "stat"), "latin1").trim().split(/\s+/)[6];
    return { limited: sumOf(this.#groups.values(), ofGroup), all: sectorBytes * Number(sectors) };
  }

  /** A group cannot be removed while it has processes, so any that are left move to the root group. */
  [Symbol.dispose](): void {
    process.off("exit", this.#remove);
    const script = 'for id in $(cat "$0/cgroup.procs"); do echo $id > "$1/cgroup.procs"; done; rmdir "$0"';
    for (const group of this.#groups.values())
      runToEnd([...asRoot(), "sh", "-c", script, group, this.#hierarchy.root]);
    this.#groups.clear();
  }
}
