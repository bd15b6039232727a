/** A member in a cgroup with a memory limit and no swap. */
import { Cgroup, isCgroupV1 } from "../../tools/cgroup";
import { runToEnd } from "../../tools/install";
import { freePorts, keelsonCommand, keelsonFlags, Server } from "../../tools/server";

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
const quotaFlag = `--quota-backend-bytes=${16 * 1024 ** 3}`;

export class LimitedMember {
  readonly #group = new Cgroup("memory", `keelson-many-clients-${process.pid}`);
  /** For clients that stop reading. TCP on loopback would buffer megabytes for each of them in the kernel. */
  readonly socketPath: string;
  #server: Server | undefined;

  constructor(private readonly dataDir: string) {
    this.socketPath = `${dataDir}.sock`;
    this.#group.write(files.limit, String(limitBytes));
    // The file is missing if the kernel does not account for swap.
    if (this.#group.has(files.swap.file)) this.#group.write(files.swap.file, String(files.swap.bytes));
  }

  /** Returns the member's process. Starts one if none runs. */
  async running(): Promise<Server> {
    if (this.#server === undefined || this.#server.exited !== undefined) {
      const { dataDir, socketPath } = this;
      const [port = 0, peerPort = 0] = await freePorts(2);
      const flags = keelsonFlags(dataDir, port, peerPort).map((flag) =>
        flag.endsWith(`:${port}`) ? `${flag},unix://${socketPath}` : flag,
      );
      const command = [...this.#group.wrapper, ...keelsonCommand(), ...flags, quotaFlag];
      this.#server = new Server("keelson", command, port, dataDir, `${dataDir}.log`, {});
      await this.#server.ready(120_000);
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

  /** The next call of {@link running} starts a new process. */
  async stop(): Promise<void> {
    await this.#server?.kill();
  }

  async remove(): Promise<void> {
    await this.stop();
    this.#group[Symbol.dispose]();
  }
}
