/** A member in a cgroup with a memory limit and no swap. */
import { Cgroup, isCgroupV1 } from "../../tools/cgroup";
import { runToEnd } from "../../tools/install";
import { type Server, startKeelson } from "../../tools/server";

export const limitBytes = 512 * 1024 ** 2;

const files = isCgroupV1("memory")
  ? {
      limit: "memory.limit_in_bytes",
      // In cgroup v1, this limit is for the sum of memory and swap.
      swap: { file: "memory.memsw.limit_in_bytes", bytes: limitBytes },
      events: "memory.oom_control",
      anonymous: /^rss (\d+)/m,
    }
  : {
      limit: "memory.max",
      swap: { file: "memory.swap.max", bytes: 0 },
      events: "memory.events",
      anonymous: /^anon (\d+)/m,
    };

/** The loads write several gigabytes, and nothing is compacted. */
const flags = [`--quota-backend-bytes=${16 * 1024 ** 3}`];

export class LimitedMember {
  readonly #group = new Cgroup("memory", `keelson-many-clients-${process.pid}`);
  #server: Server | undefined;

  constructor(private readonly dataDir: string) {
    this.#group.write(files.limit, String(limitBytes));
    // The file is missing if the kernel does not account for swap.
    if (this.#group.has(files.swap.file)) this.#group.write(files.swap.file, String(files.swap.bytes));
  }

  /** Returns the member's process. Starts one if none runs. */
  async running(): Promise<Server> {
    if (this.#server === undefined || this.#server.exited !== undefined) {
      const { dataDir } = this;
      this.#server = await startKeelson({
        dataDir,
        flags,
        wrapper: this.#group.wrapper,
        readyTimeoutMs: 120_000,
      });
    }
    return this.#server;
  }

  /** The limit that the runtime reports in this cgroup, and from which a member derives its budgets. */
  reportedLimitBytes(): number {
    return Number(
      runToEnd([...this.#group.wrapper, process.execPath, "-p", "`${process.constrainedMemory()}`"]),
    );
  }

  /** The memory that the kernel cannot reclaim, unlike the page cache. */
  anonymousBytes(): number {
    return Number(files.anonymous.exec(this.#group.read("memory.stat"))![1]);
  }

  oomKills(): number {
    return Number(/^oom_kill (\d+)/m.exec(this.#group.read(files.events))![1]);
  }

  async remove(): Promise<void> {
    await this.#server?.kill();
    this.#group[Symbol.dispose]();
  }
}
