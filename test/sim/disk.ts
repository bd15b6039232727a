/**
 * A simulated disk in memory that can lose its power. Each file has its synced content, and a list of
 * operations since the last sync. Directories have the same for the names in them.
 *
 * After a power failure each operation that was not synced is either kept, dropped, or torn at a sector,
 * with old or random bytes in the rest. This is decided for each operation separately, so a later one may
 * survive without an earlier one.
 */
import { basename, dirname } from "node:path";
import type { Disk, DiskFile } from "../../src/base/ports";
import type { Rng } from "../../src/base/rng";
import { recordWrite } from "./contents";

const sectorBytes = 512;
const growthMax = 1024 ** 2;

type FileOperation =
  | { readonly kind: "write"; readonly offset: number; readonly bytes: Uint8Array }
  | { readonly kind: "truncate"; readonly size: number }
  | { readonly kind: "allocate"; readonly size: number };

/**
 * A byte array that can grow. Operations change it in place for speed, because all written bytes
 * of a run are stored here twice.
 */
class Content {
  length = 0;
  /** The bytes after `length` are zero. */
  #bytes: Uint8Array<ArrayBuffer>;

  constructor(bytes = new Uint8Array(0)) {
    this.#bytes = bytes;
    this.length = bytes.length;
  }

  copy(from = 0, to = this.length): Uint8Array<ArrayBuffer> {
    return this.#bytes.slice(from, Math.min(to, this.length));
  }

  apply(operation: FileOperation): void {
    if (operation.kind === "write") {
      const { offset, bytes } = operation;
      this.#grow(offset + bytes.length);
      this.#bytes.set(bytes, offset);
      return;
    }
    if (operation.size >= this.length) return this.#grow(operation.size);
    if (operation.kind === "allocate") return;
    this.#bytes.fill(0, operation.size, this.length);
    this.length = operation.size;
  }

  #grow(length: number): void {
    if (length <= this.length) return;
    if (length > this.#bytes.length) {
      const larger = new Uint8Array(Math.max(length, Math.min(2 * this.#bytes.length, length + growthMax)));
      larger.set(this.#bytes);
      this.#bytes = larger;
    }
    this.length = length;
  }
}

/** The content of a file. It exists independently of the file's name, even after that is removed. */
class Inode {
  /** The content that survives a power failure. */
  durable = new Content();
  /** The content that readers see. */
  current = new Content();
  unsynced: FileOperation[] = [];
  /** The number of operations that have been synced so far. */
  settled = 0;
  /** The error codes of all failed syncs. */
  readonly errors: string[] = [];

  static of(bytes: Uint8Array<ArrayBuffer>): Inode {
    const inode = new Inode();
    inode.reset(bytes);
    return inode;
  }

  /** Replaces the content with these bytes. All of them count as synced. */
  reset(bytes: Uint8Array<ArrayBuffer>): void {
    this.durable = new Content(bytes);
    this.current = new Content(bytes.slice());
    this.settle(this.unsynced.length);
  }

  /** Removes the oldest operations from those that are not synced, and returns them. */
  settle(count: number): FileOperation[] {
    this.settled += count;
    return this.unsynced.splice(0, count);
  }
}

type NameOperation =
  | { readonly kind: "create"; readonly name: string; readonly inode: Inode }
  | { readonly kind: "remove"; readonly name: string }
  | { readonly kind: "rename"; readonly from: string; readonly to: string; readonly inode: Inode };

class Directory {
  durable = new Map<string, Inode>();
  current = new Map<string, Inode>();
  unsynced: NameOperation[] = [];
}

/** The rename of a directory. A power failure may undo it until both parent directories are synced. */
interface DirectoryRename {
  readonly from: string;
  readonly to: string;
  readonly unsyncedParents: Set<string>;
}

/** What a power failure does to an operation that was not synced. */
export type Fate = "kept" | "dropped" | "torn-old" | "torn-random";

/** The error of every operation from the power failure until the restart. */
export class PowerCutError extends Error {
  override readonly name = "PowerCutError";
}

export interface SimulatedDiskOptions {
  /** The size of the disk. All files together cannot be larger. */
  readonly budgetBytes?: number;
  /** Syncs only complete when {@link SimulatedDisk.completeSync} is called. */
  readonly manualSync?: boolean;
  /** Calls `complete` when a sync is to complete. Operations that began after the sync are not part of it. */
  readonly scheduleSync?: (complete: () => void) => void;
}

/** Returns the length of a file after an operation. */
function lengthAfter(length: number, operation: FileOperation): number {
  if (operation.kind === "truncate") return operation.size;
  return Math.max(
    length,
    operation.kind === "write" ? operation.offset + operation.bytes.length : operation.size,
  );
}

function errno(code: string, what: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: ${what}`), { code });
}

interface RunningSync {
  readonly inode: Inode;
  /** The sync covers the operations of the file before this number, counted from the file's creation. */
  readonly upTo: number;
  /** How many of the file's errors the handle has reported, or were reported before it was opened. */
  readonly seen: { errors: number };
  readonly done: PromiseWithResolvers<void>;
}

/** See the top of this file. With the same calls and random numbers the result is the same. */
export class SimulatedDisk implements Disk {
  readonly #rng: Rng;
  readonly #manualSync: boolean;
  readonly #scheduleSync: SimulatedDiskOptions["scheduleSync"];
  #directories = new Map<string, Directory>();
  #directoryRenames: DirectoryRename[] = [];
  #running: RunningSync[] = [];
  /** The number of restarts. File handles from before a restart no longer work. */
  #life = 0;
  #syncErrors = 0;
  #syncErrorCode = "EIO";
  #cutAt = Number.POSITIVE_INFINITY;
  #cut = false;
  /** The number of operations so far that changed something. Power failures are scheduled by it. */
  operations = 0;
  /** How many syncs have ended after a later sync of the same file. */
  overtakenSyncs = 0;
  budgetBytes: number;

  constructor(rng: Rng, options: SimulatedDiskOptions = {}) {
    this.#rng = rng;
    this.#manualSync = options.manualSync ?? false;
    this.#scheduleSync = options.scheduleSync;
    this.budgetBytes = options.budgetBytes ?? Number.POSITIVE_INFINITY;
  }

  /** True while the power is off. All operations fail until {@link restart}. */
  get isCut(): boolean {
    return this.#cut;
  }

  /** Cuts the power after this many more operations that change something. The last one is not synced. */
  cutPowerAfter(operations: number): void {
    this.#cutAt = this.operations + operations;
  }

  /**
   * Makes the next `count` syncs fail. As on Linux, the bytes then count as synced,
   * but a power failure loses them.
   */
  failSyncs(count: number, code: "EIO" | "ENOSPC" | "EDQUOT" = "EIO"): void {
    this.#syncErrors = count;
    this.#syncErrorCode = code;
  }

  /** Completes a running sync, by default the oldest. Returns false if there is none. */
  completeSync(at = 0): boolean {
    const [running] = this.#running.splice(at, 1);
    if (running === undefined) return false;
    this.#finishSync(running);
    return true;
  }

  get runningSyncs(): number {
    return this.#running.length;
  }

  /** Turns the power off. {@link restart} decides which unsynced operations survive. */
  cutPower(): void {
    this.#cut = true;
    this.#cutAt = Number.POSITIVE_INFINITY;
    const running = this.#running;
    this.#running = [];
    for (const { done } of running) done.reject(new PowerCutError("the power failed during a sync"));
  }

  /**
   * Restarts after a power failure, or after only the process was killed. In that case only the file handles
   * are lost. Tests can choose the result of each unsynced operation with `fate`. By default it is random.
   */
  restart(fate?: (operation: FileOperation | NameOperation) => Fate): void {
    if (this.#cut) {
      for (const { from, to } of this.#directoryRenames.splice(0).toReversed())
        if (this.#rng.below(2) === 0) this.#moveDirectory(to, from);
      for (const directory of this.#directories.values()) this.#settleNames(directory, fate);
      for (const inode of this.#inodes()) this.#settleFile(inode, fate);
    } else {
      for (const running of this.#running) running.done.reject(new PowerCutError("the process was killed"));
    }
    this.#running = [];
    this.#cut = false;
    this.#cutAt = Number.POSITIVE_INFINITY;
    this.#life++;
  }

  #inodes(): Set<Inode> {
    const all = new Set<Inode>();
    for (const directory of this.#directories.values()) {
      for (const inode of directory.durable.values()) all.add(inode);
      for (const inode of directory.current.values()) all.add(inode);
    }
    return all;
  }

  #settleNames(directory: Directory, choose?: (operation: NameOperation) => Fate): void {
    const settled = new Map(directory.durable);
    for (const operation of directory.unsynced) {
      const fate = choose?.(operation) ?? (this.#rng.below(2) === 0 ? "kept" : "dropped");
      if (fate === "dropped") continue;
      if (operation.kind === "create") settled.set(operation.name, operation.inode);
      if (operation.kind === "remove") settled.delete(operation.name);
      if (operation.kind === "rename") {
        settled.delete(operation.from);
        settled.set(operation.to, operation.inode);
      }
    }
    directory.durable = settled;
    directory.current = new Map(settled);
    directory.unsynced = [];
  }

  #settleFile(inode: Inode, choose?: (operation: FileOperation) => Fate): void {
    const survivors: FileOperation[] = [];
    for (const operation of inode.unsynced) {
      const fate = choose?.(operation) ?? this.#drawFate(operation);
      if (fate === "dropped") continue;
      survivors.push(fate === "kept" || operation.kind !== "write" ? operation : this.#tear(operation, fate));
    }
    // A real disk may write the surviving operations in any order, so they are shuffled.
    shuffle(survivors, this.#rng);
    for (const operation of survivors) inode.durable.apply(operation);
    inode.reset(inode.durable.copy());
  }

  #drawFate(operation: FileOperation): Fate {
    const draw = this.#rng.below(4);
    if (operation.kind !== "write") return draw < 2 ? "kept" : "dropped";
    return (["kept", "dropped", "torn-old", "torn-random"] as const)[draw]!;
  }

  /** Returns a part of a write that ends at a sector. The rest keeps its old content or becomes random. */
  #tear(operation: FileOperation & { kind: "write" }, fate: Fate): FileOperation {
    const { offset, bytes } = operation;
    const firstBoundary = sectorBytes - (offset % sectorBytes);
    const boundaries: number[] = [0];
    for (let at = firstBoundary; at < bytes.length; at += sectorBytes) boundaries.push(at);
    const keep = boundaries[this.#rng.below(boundaries.length)]!;
    const keepsHead = this.#rng.below(2) === 0;
    if (fate === "torn-random") {
      const noisy = bytes.slice();
      const [from, to] = keepsHead ? [keep, bytes.length] : [0, keep];
      for (let i = from; i < to; i++) noisy[i] = this.#rng.below(256);
      return { kind: "write", offset, bytes: noisy };
    }
    return keepsHead
      ? { kind: "write", offset, bytes: bytes.subarray(0, keep) }
      : { kind: "write", offset: offset + keep, bytes: bytes.subarray(keep) };
  }

  /** Counts an operation that changes something. Throws after the power failure. */
  #step(): void {
    if (this.#cut) throw new PowerCutError("the power is off");
    this.operations++;
  }

  #afterStep(): void {
    if (this.operations < this.#cutAt) return;
    this.cutPower();
    throw new PowerCutError("the power failed");
  }

  #directory(path: string): Directory {
    let directory = this.#directories.get(path);
    if (directory === undefined) this.#directories.set(path, (directory = new Directory()));
    return directory;
  }

  #split(path: string): { directory: Directory; name: string } {
    const slash = path.lastIndexOf("/");
    return { directory: this.#directory(path.slice(0, slash)), name: path.slice(slash + 1) };
  }

  open(path: string, mode: "create" | "open" | "read"): DiskFile {
    const { directory, name } = this.#split(path);
    let inode = directory.current.get(name);
    if (mode === "create") {
      if (inode !== undefined) throw errno("EEXIST", path);
      this.#step();
      inode = new Inode();
      directory.current.set(name, inode);
      directory.unsynced.push({ kind: "create", name, inode });
      this.#afterStep();
    } else if (this.#cut) {
      throw new PowerCutError("the power is off");
    }
    if (inode === undefined) throw errno("ENOENT", path);
    return this.#handle(inode, mode);
  }

  #handle(inode: Inode, mode: "create" | "open" | "read"): DiskFile {
    const life = this.#life;
    const seen = { errors: inode.errors.length };
    let open = true;
    const use = (): void => {
      if (this.#cut || life !== this.#life) throw new PowerCutError("the file was opened before the restart");
      if (!open) throw errno("EBADF", "the file is closed");
    };
    const change = (operation: FileOperation): void => {
      use();
      if (mode === "read") throw errno("EBADF", "the file is open for reading");
      this.#step();
      if (this.budgetBytes !== Number.POSITIVE_INFINITY) {
        const grownBytes = lengthAfter(inode.current.length, operation) - inode.current.length;
        if (grownBytes > 0 && this.usedBytes + grownBytes > this.budgetBytes) {
          this.#overflow(inode, operation);
          throw errno("ENOSPC", "no space left on the simulated disk");
        }
      }
      if (operation.kind === "write") recordWrite(operation.bytes);
      inode.current.apply(operation);
      inode.unsynced.push(operation);
      this.#afterStep();
    };
    return {
      write: (offset, bytes) => change({ kind: "write", offset, bytes: new Uint8Array(bytes) }),
      read: (offset, length, reusable) => {
        use();
        const bytes = inode.current.copy(offset, offset + length);
        reusable?.set(bytes);
        return reusable?.subarray(0, bytes.length) ?? bytes;
      },
      sync: () => {
        try {
          use();
          this.#step();
          this.#afterStep();
        } catch (error) {
          return Promise.reject(error);
        }
        const upTo = inode.settled + inode.unsynced.length;
        const running = { inode, upTo, seen, done: Promise.withResolvers<void>() };
        if (this.#manualSync) this.#running.push(running);
        else if (this.#scheduleSync === undefined) this.#finishSync(running);
        else {
          this.#running.push(running);
          this.#scheduleSync(() => {
            const at = this.#running.indexOf(running);
            // A crash has ended this sync.
            if (at === -1) return;
            this.#running.splice(at, 1);
            this.#finishSync(running);
          });
        }
        return running.done.promise;
      },
      reopen: () => this.#handle(inode, mode),
      truncate: (size) => change({ kind: "truncate", size }),
      allocate: (size) => change({ kind: "allocate", size }),
      size: () => {
        use();
        return inode.current.length;
      },
      close: () => {
        open = false;
      },
    };
  }

  /** A write that does not fit on the disk is made as far as there is space. */
  #overflow(inode: Inode, operation: FileOperation): void {
    if (operation.kind !== "write") return;
    const room = inode.current.length + this.budgetBytes - this.usedBytes - operation.offset;
    if (room <= 0) return;
    const part: FileOperation = { ...operation, bytes: operation.bytes.subarray(0, room) };
    inode.current.apply(part);
    inode.unsynced.push(part);
  }

  #finishSync({ inode, upTo, seen, done }: RunningSync): void {
    // A later sync may have been faster and covered the same operations.
    if (upTo < inode.settled) this.overtakenSyncs++;
    const covered = inode.settle(Math.max(0, upTo - inode.settled));
    if (this.#syncErrors > 0) {
      this.#syncErrors--;
      // As on Linux, the written bytes now count as synced. Readers still see them, but no
      // later sync writes them to disk.
      inode.errors.push(this.#syncErrorCode);
    } else for (const operation of covered) inode.durable.apply(operation);
    // Each handle reports an error once, to whichever of its syncs ends first.
    if (seen.errors === inode.errors.length) return done.resolve();
    seen.errors = inode.errors.length;
    done.reject(errno(inode.errors.at(-1)!, "the simulated disk failed to sync"));
  }

  /** The size of all files together. */
  get usedBytes(): number {
    let used = 0;
    for (const inode of this.#inodes()) used += inode.current.length;
    return used;
  }

  list(directory: string): string[] {
    if (this.#cut) throw new PowerCutError("the power is off");
    const names = [...(this.#directories.get(directory)?.current.keys() ?? [])];
    for (const path of this.#directories.keys()) {
      if (path.startsWith(`${directory}/`)) {
        const name = path.slice(directory.length + 1);
        if (!name.includes("/")) names.push(name);
      }
    }
    return names.sort();
  }

  /** Creating a directory is durable at once. Only the names of files can be lost. */
  makeDirectory(path: string): void {
    this.#step();
    this.#directory(path);
    this.#afterStep();
  }

  /**
   * Removing a directory is durable at once too. A power failure can only undo the removal of files in it.
   */
  removeDirectory(path: string): void {
    this.#step();
    const directory = this.#directories.get(path);
    if (directory === undefined) throw errno("ENOENT", path);
    if (directory.current.size > 0) throw errno("ENOTEMPTY", path);
    if (directory.unsynced.length === 0) this.#directories.delete(path);
    this.#afterStep();
  }

  rename(from: string, to: string): void {
    this.#step();
    if (this.#directories.has(from)) {
      if (this.#directories.has(to)) throw errno("ENOTEMPTY", to);
      this.#moveDirectory(from, to);
      this.#directoryRenames.push({ from, to, unsyncedParents: new Set([dirname(from), dirname(to)]) });
      return this.#afterStep();
    }
    const source = this.#split(from);
    const target = this.#split(to);
    if (source.directory !== target.directory)
      throw errno("EXDEV", "renames of files across directories are not simulated");
    const inode = source.directory.current.get(source.name);
    if (inode === undefined) throw errno("ENOENT", from);
    source.directory.current.delete(source.name);
    source.directory.current.set(target.name, inode);
    source.directory.unsynced.push({ kind: "rename", from: source.name, to: target.name, inode });
    this.#afterStep();
  }

  #moveDirectory(from: string, to: string): void {
    for (const path of this.#directoriesUnder(from)) {
      this.#directories.set(to + path.slice(from.length), this.#directories.get(path)!);
      this.#directories.delete(path);
    }
  }

  /** The paths of a directory and of all directories in it. */
  #directoriesUnder(root: string): string[] {
    return [...this.#directories.keys()].filter((path) => path === root || path.startsWith(`${root}/`));
  }

  async linkOrCopy(from: string, to: string): Promise<void> {
    this.#step();
    const source = this.#split(from);
    const inode = source.directory.current.get(source.name);
    if (inode === undefined) throw errno("ENOENT", from);
    const { directory, name } = this.#split(to);
    directory.current.set(name, inode);
    directory.unsynced.push({ kind: "create", name, inode });
    this.#afterStep();
  }

  /** Removing a directory is durable at once, as in {@link removeDirectory}. */
  async removeTree(path: string): Promise<void> {
    if (this.#directories.get(dirname(path))?.current.has(basename(path)) === true) return this.remove(path);
    this.#step();
    for (const directory of this.#directoriesUnder(path)) this.#directories.delete(directory);
    this.#afterStep();
  }

  remove(path: string): void {
    this.#step();
    const { directory, name } = this.#split(path);
    if (!directory.current.delete(name)) throw errno("ENOENT", path);
    directory.unsynced.push({ kind: "remove", name });
    this.#afterStep();
  }

  async removeLater(path: string): Promise<void> {
    this.remove(path);
  }

  syncDirectory(path: string): void {
    this.#step();
    this.#afterStep();
    const directory = this.#directory(path);
    directory.durable = new Map(directory.current);
    directory.unsynced = [];
    for (const { unsyncedParents } of this.#directoryRenames) unsyncedParents.delete(path);
    this.#directoryRenames = this.#directoryRenames.filter(({ unsyncedParents }) => unsyncedParents.size > 0);
  }

  async syncDirectoryLater(path: string): Promise<void> {
    this.syncDirectory(path);
  }

  freeBytes(_directory: string): number {
    return Math.max(0, this.budgetBytes - this.usedBytes);
  }

  sizeBytes(_directory: string): number {
    return this.budgetBytes;
  }

  /** Returns the content of a file, for tests that damage it. */
  content(path: string): Uint8Array {
    const { directory, name } = this.#split(path);
    const inode = directory.current.get(name);
    if (inode === undefined) throw errno("ENOENT", path);
    return inode.current.copy();
  }

  /**
   * Changes a file without the member's knowledge, as a damaged disk or an operator's mistake
   * would. The change counts as synced.
   */
  damage(path: string, change: (content: Uint8Array<ArrayBuffer>) => Uint8Array<ArrayBuffer> | void): void {
    const { directory, name } = this.#split(path);
    const inode = directory.current.get(name);
    if (inode === undefined) throw errno("ENOENT", path);
    const content = inode.current.copy();
    inode.reset(change(content) ?? content);
  }

  /** Changes one bit of a file. */
  flipBit(path: string, offset: number, bit: number): void {
    this.damage(path, (content) => {
      content[offset] = content[offset]! ^ (1 << bit);
    });
  }

  /** Returns a disk with the same content, which all counts as synced. */
  clone(rng: Rng): SimulatedDisk {
    const copy = new SimulatedDisk(rng, { budgetBytes: this.budgetBytes, manualSync: this.#manualSync });
    for (const [path, directory] of this.#directories) {
      const target = copy.#directory(path);
      for (const [name, { current }] of directory.current) {
        const inode = Inode.of(current.copy());
        target.current.set(name, inode);
        target.durable.set(name, inode);
      }
    }
    return copy;
  }
}

function shuffle(items: unknown[], rng: Rng): void {
  for (let i = items.length - 1; i > 0; i--) {
    const j = rng.below(i + 1);
    [items[i], items[j]] = [items[j], items[i]];
  }
}
