/** The backup folder that all members share, with the helper processes through which the real `FolderStore` uses it. */
import { BackupError } from "../../src/destination/backup-error";
import type { FolderHelper } from "../../src/destination/folder-port";
import type { Rng } from "../../src/base/rng";
import type { VirtualClock } from "./clock";

const chunkBytes = 512 * 1024;

export function namesIn(files: ReadonlyMap<string, Uint8Array>, folder: string): string[] {
  const prefix = folder === "" ? "" : `${folder}/`;
  const paths = [...files.keys()].filter((path) => path.startsWith(prefix));
  return [...new Set(paths.map((path) => path.slice(prefix.length).split("/")[0]!))];
}

export class SimulatedFolder {
  readonly files = new Map<string, Uint8Array>();
  /** How many of 1,000 operations fail. Half of them fail after they have taken effect. */
  failingPermille = 0;
  deniesDeletes = false;
  /** The operations that wait for the thaw. Undefined while the folder does not hang. */
  #held: (() => void)[] | undefined;

  constructor(
    private readonly clock: VirtualClock,
    private readonly rng: Rng,
  ) {}

  freeze(): void {
    this.#held ??= [];
  }

  /** Held operations take effect now, even those of a member that has crashed or given up meanwhile. */
  thaw(): void {
    for (const work of this.#held ?? []) this.clock.after(this.rng.below(50), work);
    this.#held = undefined;
  }

  /** `enter` runs work as an event of the process that has started the helper. */
  startHelper(enter: (work: () => void) => void): FolderHelper {
    const { files } = this;
    const open = new Map<number, { readonly path: string; chunks: Uint8Array[] }>();
    const exit = Promise.withResolvers<void>();
    let [lastId, running, isKilled] = [0, 0, false];
    const exitIfIdle = () => void (isKilled && running === 0 && enter(exit.resolve));
    const run = <Value>(operation: () => Value): Promise<Value> =>
      new Promise((resolve, reject) => {
        running++;
        this.#schedule(() => {
          try {
            const value = this.#mayFail(operation);
            enter(() => (isKilled ? reject(unavailable("the helper has exited")) : resolve(value)));
          } catch (error) {
            enter(() => reject(error));
          }
          running--;
          exitIfIdle();
        });
      });
    const add = (path: string, chunks: Uint8Array[]): number => {
      open.set(++lastId, { path, chunks });
      return lastId;
    };
    return {
      exited: exit.promise,
      kill: () => {
        isKilled = true;
        this.clock.after(1, exitIfIdle);
      },
      locate: () => run(() => "/"),
      list: (folder) => run(() => namesIn(files, folder)),
      open: (path, offset) =>
        run(() => {
          const bytes = files.get(path)?.subarray(offset);
          if (bytes === undefined) throw new BackupError("missing", `there is no file ${path}`);
          const length = Math.ceil(bytes.length / chunkBytes);
          return add(
            path,
            Array.from({ length }, (_, at) => bytes.subarray(at * chunkBytes, (at + 1) * chunkBytes)),
          );
        }),
      read: (file) => run(() => open.get(file)!.chunks.shift() ?? new Uint8Array()),
      create: (path) => run(() => add(path, [])),
      append: (file, chunk) => run(() => void open.get(file)!.chunks.push(chunk)),
      commit: (file) =>
        run(() => void files.set(open.get(file)!.path, Buffer.concat(open.get(file)!.chunks))),
      close: (file) => run(() => void open.delete(file)),
      remove: (path) =>
        run(() => {
          if (this.deniesDeletes) throw unavailable("permission denied");
          files.delete(path);
        }),
    };
  }

  #schedule(work: () => void): void {
    this.clock.after(0.1 + this.rng.below(5), () =>
      this.#held === undefined ? work() : this.#held.push(work),
    );
  }

  #mayFail<Value>(operation: () => Value): Value {
    if (this.rng.below(1_000) >= this.failingPermille) return operation();
    if (this.rng.below(2) === 0) operation();
    throw unavailable("I/O error");
  }
}

function unavailable(problem: string): BackupError {
  return new BackupError("unavailable", problem);
}
