/** A machine in managed mode: a fixed name and peer URL, a volume that can be replaced, and the server's main loop. */
import { dirname } from "node:path";
import { floorLevel, newestLevel } from "../../../src/base/feature-level";
import type { ClusterId, MemberId } from "../../../src/base/ids";
import type { SeededRng } from "../../../src/base/rng";
import { type Note, noteOf, storedMember, volumeFileName } from "../../../src/config/stored-member";
import { Member, type MemberOptions } from "../../../src/member/member";
import type { Ports } from "../../../src/member/ports";
import type { Disk } from "../../../src/base/ports";
import { isDamagedData } from "../../../src/bootstrap/managed/damage";
import type { NodeIo, RestoreHook } from "../../../src/bootstrap/managed/io";
import { ManagedNode } from "../../../src/bootstrap/managed/node";
import { DatabaseDamagedError } from "../../../src/storage/jobs/job-thread";
import { readLogIdentity } from "../../../src/storage/wal/identity";
import { createLog } from "../../../src/storage/wal/open-log";
import type { LogIdentity } from "../../../src/storage/wal/types";
import { PowerCutError } from "../disk";
import { type HostProcess, type HostSurroundings, SimulatedHost } from "../host";
import { memberDefaults } from "../world";
import type { ManagedRunOptions } from "./options";

export const dataDirectory = "/data";
export const logDirectory = "/data/log";
const logSegmentBytes = 16 * 1024;
/** Shorter than in the product, so that a run has many old copies. */
export const receiptsIntervalMs = 2_000;

/** The content of a volume at a time when no process ran on it. */
export interface VolumeImage {
  readonly files: ReadonlyMap<string, Uint8Array>;
  readonly generation: number;
  readonly durableCommit: number;
  readonly newestLevel: number;
  /** The member that ran last, and an upper bound for the end of its log. */
  readonly last: { readonly id: MemberId; readonly lastIndex: number; readonly lastTerm: number } | undefined;
}

export interface MachineSurroundings extends Omit<HostSurroundings, "started" | "startFailed" | "fatal"> {
  readonly options: ManagedRunOptions;
  /** The `--cluster-size` for a process that starts now. */
  flagOf(machine: Machine): number;
  discover(machine: Machine, flag: number): Promise<readonly string[]>;
  request(from: Machine, url: string, body: Uint8Array): Promise<Uint8Array>;
  /** Called before a member opens its log, and when it runs. */
  starting(machine: Machine, identity: LogIdentity | undefined): void;
  started(machine: Machine, member: Member): void;
  restoring(machine: Machine, clusterId: ClusterId, point: string): void;
  diskCall(machine: Machine, call: keyof Disk, path: string): void;
  /** Called when the process has stored that its member must not run again. */
  retired(machine: Machine, cause: string): void;
  failed(machine: Machine, error: unknown): void;
}

export function urlOf(number: number): string {
  return `http://m${number}:2380`;
}

export class Machine {
  readonly name: string;
  readonly url: string;
  /** A new volume is a new host, so that the referee expects nothing of it. */
  host: SimulatedHost;
  node: ManagedNode | undefined;
  isManaged: boolean;
  /** `--cluster-size`, if it does not follow the replicas. */
  flag: number | undefined;
  /** Whether `--force-new-cluster-on` names this machine. */
  isForced = false;
  /** `--name`, if it is that of another machine. */
  nameFlag: string | undefined;
  /** `--peers` and `--cluster-size`, if they never change. */
  firstFlags: { readonly peers: readonly Machine[]; readonly size: number } | undefined;
  /** The host name, if it is no longer the machine's name. */
  hostName: string | undefined;
  /** The newest feature level of the release that the next process runs. */
  newestLevel: number;
  /** The commit index that the log on the volume has reported as durable. */
  durableCommit = 0;
  /** The member in the image that was last put on the volume. */
  restoredId: MemberId | undefined;
  /** No sync completes between these times. */
  stall = { fromMs: 0, untilMs: 0 };
  /** Changes whenever the volume loses its log. A member id must stay within one generation. */
  generation = 0;
  /** The member whose database shows damage only while it runs. */
  latentDamage: MemberId | undefined;
  /** True from the opening of a member's log until that member has ended. */
  hasOpenMember = false;
  #last: VolumeImage["last"];
  #ranAtLevel = 0;
  #generations = 0;
  #volumes = 0;
  readonly #around: MachineSurroundings;
  readonly #rng: SeededRng;

  constructor(
    readonly number: number,
    around: MachineSurroundings,
    rng: SeededRng,
  ) {
    this.name = `m${number}`;
    this.url = urlOf(number);
    this.#around = around;
    this.#rng = rng;
    this.isManaged = !around.options.converts || number >= around.options.size;
    this.flag = around.options.flag;
    this.newestLevel = around.options.upgrades ? floorLevel : newestLevel;
    this.host = this.#newHost();
  }

  get member(): Member | undefined {
    const { member } = this.host;
    return member?.stopping === false ? member : undefined;
  }

  get isStalled(): boolean {
    return this.#around.clock.monotonicMs() < this.stall.untilMs;
  }

  /** The content of `managed.json`. */
  get note(): Note {
    const { disk } = this.host;
    if (disk.isCut || !disk.list(dataDirectory).includes(volumeFileName)) return {};
    return noteOf(Buffer.from(disk.content(`${dataDirectory}/${volumeFileName}`)).toString());
  }

  crash(powerFails: boolean): void {
    this.#noteLast();
    this.node = undefined;
    this.hasOpenMember = false;
    this.host.crash(powerFails);
  }

  /** The process must be down. */
  image(): VolumeImage {
    const { disk, databases } = this.host;
    const files = new Map<string, Uint8Array>();
    const walk = (directory: string): void => {
      for (const name of disk.list(directory)) {
        const path = `${directory}/${name}`;
        if (!/\.|^forced/.test(name)) walk(path);
        else if (name === "state.db" && !path.includes("set-aside"))
          files.set(path, databases.openDatabase(path).serialize());
        else files.set(path, disk.content(path));
      }
    };
    walk(dataDirectory);
    const { generation, durableCommit } = this;
    return { files, generation, durableCommit, newestLevel: this.#ranAtLevel, last: this.#last };
  }

  /** Replaces the volume, by an empty one if there is no image. The process must be down. */
  replaceVolume(image?: VolumeImage): void {
    this.host.dispose();
    this.host = this.#newHost();
    this.#last = image?.last;
    this.restoredId = image?.last?.id;
    this.durableCommit = image?.durableCommit ?? 0;
    this.generation = image?.generation ?? ++this.#generations;
    const { disk } = this.host;
    for (const [path, bytes] of image?.files ?? []) {
      disk.makeDirectory(dirname(dirname(path)));
      disk.makeDirectory(dirname(path));
      disk.open(path, "create").close();
      disk.damage(path, () => new Uint8Array(bytes));
      disk.syncDirectory(dirname(path));
    }
  }

  logLost(): void {
    this.durableCommit = 0;
    this.generation = ++this.#generations;
  }

  #noteLast(): void {
    const status = this.host.member?.raft.briefStatus();
    if (status !== undefined) this.#last = status;
  }

  #newHost(): SimulatedHost {
    const around = this.#around;
    const { options } = around;
    const rng = this.#rng.fork(++this.#volumes);
    const syncRng = rng.fork(5);
    const founders = Array.from({ length: options.size }, (_, i) => ({
      name: `m${i}`,
      peerUrls: [urlOf(i)],
    }));
    const member: MemberOptions = {
      ...memberDefaults,
      name: this.name,
      clientUrls: [`http://${this.name}:2379`],
      initialCluster: founders,
      heartbeatIntervalMs: 200,
      applyCommitIntervalMs: 200,
      checkpointEntries: options.checkpointEntries,
      logSegmentBytes,
      bounds: {
        startReserveBytes: 4_096,
        checkpointPauseMs: 2_000,
        comparison: { intervalMs: 10_000 },
        receiptsIntervalMs,
      },
    };
    const failed = (_host: SimulatedHost, error: unknown) => around.failed(this, error);
    const host: SimulatedHost = new SimulatedHost(
      {
        number: this.number,
        member,
        turnMs: 0.1,
        clockRate: 0.98 + rng.below(5) / 100,
        kv: { txnOpsMax: 128, requestBytesMax: member.requestBytesMax },
        syncMs: () =>
          options.syncMeanMs * (0.2 + (1.6 * syncRng.below(1_000)) / 1_000) +
          Math.max(0, this.stall.untilMs - around.clock.monotonicMs()),
        run: (process) => this.#run(member, process),
      },
      {
        ...around,
        fatal: failed,
        startFailed: failed,
        started: (_host, started) => around.started(this, started),
      },
      rng,
    );
    host.beforeDiskCall = (call, path) => around.diskCall(this, call, path);
    return host;
  }

  /** What the server does from its start until it exits. */
  async #run(options: MemberOptions, process: HostProcess): Promise<void> {
    const around = this.#around;
    const first = process.ports();
    const { clock, rng } = first;
    const disk = whileAlive(first.disk, process.isAlive);
    const start = async (overrides: Partial<MemberOptions>): Promise<Member> => {
      around.starting(this, readLogIdentity(logDirectory, disk));
      this.hasOpenMember = true;
      this.#ranAtLevel = this.newestLevel;
      const ports: Ports = { ...process.ports(), rng, disk };
      const member = await Member.start(
        { ...options, newestLevel: this.newestLevel, ...overrides },
        ports,
        process.events,
      );
      if (!process.isAlive()) throw new PowerCutError("the process has ended");
      process.began(member);
      return member;
    };
    if (!this.isManaged) return void (await start({}));
    const listed = around.flagOf(this);
    const { firstFlags } = this;
    const size = firstFlags?.size ?? this.flag ?? listed;
    const io: NodeIo = {
      clock,
      rng,
      disk,
      restore: around.options.restores
        ? restoreHook(first, disk, (...restored) => around.restoring(this, ...restored))
        : undefined,
      discover: async () => firstFlags?.peers.map(({ url }) => url) ?? around.discover(this, listed),
      request: (url, body) => around.request(this, url, body),
      log: (_level, message, fields) => around.trace(this.host, `${message} ${JSON.stringify(fields)}`),
    };
    const settleMs = around.options.usesDns ? 5_000 : 0;
    const { hostName } = this;
    const name =
      hostName === undefined
        ? (this.nameFlag ?? this.name)
        : (storedMember(this.note, hostName)?.name ?? hostName);
    const isRenamed = hostName !== undefined && hostName !== "localhost";
    const hasPartialList = (firstFlags?.peers.length ?? size) < size;
    const place = {
      name,
      isRenamed,
      hostName: hostName ?? this.name,
      hasPartialList,
      peerUrls: [this.url],
      dataDirectory,
      logSegmentBytes,
    };
    const forceNewCluster = this.isForced;
    const node = new ManagedNode({ ...place, size, peers: "peers", settleMs, forceNewCluster }, io);
    this.node = node;
    for (;;) {
      this.hasOpenMember = false;
      const prepared = (await node.prepare())!;
      let member: Member;
      try {
        member = await start({ ...prepared, name: place.name, forceNewCluster });
      } catch (error) {
        if (!(await node.failed(error, isDamagedData(error)))) throw error;
        around.retired(this, (error as Error).name);
        continue;
      }
      if (member.id === this.latentDamage)
        member.health.damage.note(new DatabaseDamagedError("a page is damaged"));
      const trouble = await node.supervise(member);
      if (trouble === undefined) return;
      around.retired(this, trouble.cause);
      await member.stop();
      this.#noteLast();
      process.ended();
    }
  }
}

/** Promises of a crashed process still settle. Its code must not reach the disk then. */
function whileAlive(disk: Disk, isAlive: () => boolean): Disk {
  return new Proxy(disk, {
    get(target, name: keyof Disk) {
      if (!isAlive()) throw new PowerCutError("the process has ended");
      return target[name];
    },
  });
}

/** A destination that often fails, and whose backups hold no keys. Each call of `choose` finds a newer point. */
function restoreHook(
  { clock, rng }: Pick<Ports, "clock" | "rng">,
  disk: Disk,
  restoring: (clusterId: ClusterId, point: string) => void,
): RestoreHook {
  const fetch = async (): Promise<void> => {
    await new Promise<void>((resolve) => clock.after(rng.below(1_000), resolve));
    if (rng.below(4) === 0) throw new Error("the bucket is unreachable");
  };
  return {
    source: "s3://backups",
    async choose() {
      await fetch();
      return String(clock.wallMs());
    },
    async build(point, { identity, first }) {
      restoring(identity.clusterId, point);
      await fetch();
      await disk.removeTree(logDirectory);
      const log = await createLog({
        directory: logDirectory,
        disk,
        identity,
        first,
        segmentBytes: logSegmentBytes,
      });
      await log.close();
      disk.makeDirectory(`${dataDirectory}/state-1`);
      disk.open(`${dataDirectory}/state-1/state.db`, "create").close();
      disk.syncDirectory(`${dataDirectory}/state-1`);
    },
  };
}
