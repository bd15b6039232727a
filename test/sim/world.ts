/** One complete member with a virtual clock, a simulated disk and a database in memory. */
import { Member, type MemberEvents, type MemberOptions } from "../../src/member/member";
import type { Peers, Ports } from "../../src/member/ports";
import type { Clock, Disk } from "../../src/base/ports";
import { SeededRng } from "../../src/base/rng";
import { wrapSyncs } from "../../src/storage/disk-wrap";
import { busyTimeOf, compressOn } from "./compression";
import { VirtualClock } from "./clock";
import { beginSnapshot, SimulatedDatabases } from "./databases";
import { PowerCutError, SimulatedDisk, type SimulatedDiskOptions } from "./disk";

export const memberDefaults: MemberOptions = {
  name: "default",
  dataDirectory: "/data",
  initialClusterState: "new",
  clientUrls: ["http://127.0.0.1:2379"],
  initialCluster: [{ name: "default", peerUrls: ["http://localhost:2380"] }],
  clusterToken: "etcd-cluster",
  heartbeatIntervalMs: 100,
  electionTimeoutMs: 1_000,
  preVote: true,
  requestBytesMax: 1_572_864,
  quotaBytes: 2 * 1024 ** 3,
  autoCompaction: undefined,
  compactionBatchRows: 1_000,
  compactionPauseMs: 10,
  applyCommitIntervalMs: 20,
  checkpointEntries: 10_000,
  catchupEntries: 5,
  watchProgressIntervalMs: 600_000,
  leaseCheckpoints: false,
  warningApplyMs: 100,
  logSegmentBytes: 256 * 1024,
  // Tests fill disks, quotas and snapshots with repeated bytes. The simulator chooses this setting for itself.
  compression: false,
  bounds: { startReserveBytes: 16 * 1024 },
};

/** The virtual time that a job on the database takes. */
const jobMs = 5;

/** The peers of a single member: there are none. */
const noPeers: Peers = {
  start() {},
  setMembers() {},
  send: () => false,
  fetchPiece: () => Promise.reject(new Error("there are no other members")),
  activeSinceMs: () => undefined,
  newestLevel: () => undefined,
  close: () => Promise.resolve(),
};

interface LoggedLine {
  readonly level: string;
  readonly message: string;
  readonly fields: Record<string, unknown>;
}

/** What a world shares with the other members of a cluster. Without these it has its own. */
interface Surroundings {
  readonly clock?: VirtualClock;
  /** Returns the `Peers` port for one process of the member. */
  readonly peers?: () => Peers;
  /** Called when the member learns that it was removed. */
  readonly removed?: () => void;
}

/** The clock, disk and databases of one member. They remain when the member crashes. */
export class World {
  readonly clock: VirtualClock;
  readonly disk: SimulatedDisk;
  readonly fatal: unknown[] = [];
  readonly logged: LoggedLine[] = [];
  /** The difference between this machine's wall clock and the right time. */
  wallSkewMs = 0;
  /** Simulated event loop utilization, from 0 to 1. */
  busyShare = 0;
  readonly #rng: SeededRng;
  readonly #databases: SimulatedDatabases;
  /** The number of starts. Work that was scheduled before a crash does not run after it. */
  #life = 0;
  #heldSyncs: PromiseWithResolvers<void> | undefined;
  #muteSyncs = false;
  #applyHeld = false;

  readonly #surroundings: Surroundings;

  constructor(seed = 1, disk: SimulatedDiskOptions | SimulatedDisk = {}, surroundings: Surroundings = {}) {
    this.clock = surroundings.clock ?? new VirtualClock();
    this.#surroundings = surroundings;
    this.#rng = new SeededRng(seed);
    this.disk = disk instanceof SimulatedDisk ? disk : new SimulatedDisk(this.#rng.fork(1), disk);
    this.disk.makeDirectory("/data");
    this.#databases = new SimulatedDatabases(this.disk, this.#rng.fork(3));
  }

  /** Returns a world with a copy of this one's volume, as a backup of a virtual machine takes it. */
  copy(): World {
    const disk = this.disk.clone(this.#rng.fork(2));
    this.#databases.copyTo(disk);
    return new World(this.#rng.below(1_000_000), disk, { ...this.#surroundings, clock: this.clock });
  }

  /** Starts the member, and waits until it can serve. */
  start(options: Partial<MemberOptions> = {}): Member {
    const member = this.open(options);
    this.clock.settle(member.ready());
    return member;
  }

  /** Starts the member without waiting until it can serve. */
  open(options: Partial<MemberOptions> = {}): Member {
    const clock = this.#clockOfLife(++this.#life);
    const ports: Ports = {
      clock,
      // Each start needs other random numbers, because the member's incarnation is one of them.
      rng: this.#rng.fork(1_000 + this.#life),
      disk: this.#diskThatHolds(),
      peers: this.#surroundings.peers?.() ?? noPeers,
      compress: compressOn(clock),
      openDatabase: (path) => this.#databases.openDatabase(path),
      hasCommitSpace: () => this.#databases.hasCommitSpace(),
      beginSnapshot,
      startDatabaseJobs: (path, state) =>
        this.#databases.startDatabaseJobs(path, state, {
          holding: () => this.#applyHeld,
          pause: () => new Promise((resolve) => void clock.after(jobMs, resolve)),
        }),
    };
    const events: MemberEvents = {
      log: (level, message, fields = {}) => this.logged.push({ level, message, fields }),
      fatal: (error) => this.fatal.push(error),
      removed: () => this.#surroundings.removed?.(),
    };
    return this.clock.settle(Member.start({ ...memberDefaults, ...options }, ports, events));
  }

  #clockOfLife(life: number): Clock {
    const alive = (callback: () => void) => () => {
      if (this.#life === life) callback();
    };
    return {
      monotonicMs: () => this.clock.monotonicMs(),
      processorBusyMs: busyTimeOf(this.clock, () => this.busyShare),
      wallMs: () => this.clock.wallMs() + this.wallSkewMs,
      after: (delayMs, callback) => this.clock.after(delayMs, alive(callback)),
      defer: (callback) => this.clock.defer(alive(callback)),
    };
  }

  /**
   * After a crash the old member may still try to use the disk, for example when an
   * answer arrives. This has no effect.
   */
  #diskOfLife(life: number): Disk {
    return new Proxy<Disk>(this.disk, {
      get: (disk, name: keyof Disk) => {
        if (this.#life !== life) throw new PowerCutError("this life of the member has ended");
        const method = disk[name] as ((...given: unknown[]) => unknown) | undefined;
        return method?.bind(disk);
      },
    });
  }

  #diskThatHolds(): Disk {
    return wrapSyncs(this.#diskOfLife(this.#life), async (sync) => {
      await this.#heldSyncs?.promise;
      await sync();
      if (this.#muteSyncs) await new Promise(() => {});
    });
  }

  /** Stops all syncs until the returned function is called. */
  holdSyncs(): () => void {
    const held = Promise.withResolvers<void>();
    this.#heldSyncs = held;
    return () => {
      this.#heldSyncs = undefined;
      held.resolve();
    };
  }

  /** Stops the applying of entries, as during a checkpoint, until the returned function is called. */
  holdApply(): () => void {
    this.#applyHeld = true;
    return () => {
      this.#applyHeld = false;
    };
  }

  /** Makes the disk of the data full, or gives it space again. */
  fillDataDisk(full: boolean): void {
    this.#databases.full = full;
  }

  /** From now on syncs take effect but never complete, as just before a crash. */
  muteSyncs(): void {
    this.#muteSyncs = true;
  }

  /**
   * Ends the process at once. What the database had not committed is lost. If the power fails, what was not synced
   * may be lost too.
   */
  crash(powerFails = true): void {
    this.#life++;
    this.#heldSyncs = undefined;
    this.#muteSyncs = false;
    this.#applyHeld = false;
    if (powerFails) this.disk.cutPower();
    this.disk.restart();
    this.#databases.crash(powerFails);
  }
}
