/**
 * The machine of one member in the simulator: its disk, its databases, and the process that runs there. The
 * process can crash and start again. Each run of the process is called a life.
 */
import { assert } from "../../src/base/assert";
import { newestLevel } from "../../src/base/feature-level";
import type { MemberId } from "../../src/base/ids";
import type { JoinPlan } from "../../src/member/membership/join-plan";
import { Member, type MemberEvents, type MemberOptions } from "../../src/member/member";
import type { Ports } from "../../src/member/ports";
import type { Clock, Disk } from "../../src/base/ports";
import type { SeededRng } from "../../src/base/rng";
import { ClusterService } from "../../src/service/rpc/cluster";
import { KvService } from "../../src/service/kv/kv";
import { LeaseService } from "../../src/service/rpc/lease";
import { MaintenanceService } from "../../src/service/rpc/maintenance";
import { WatchService } from "../../src/service/watch/watch";
import { busyTimeOf, compressOn } from "./compression";
import type { VirtualClock } from "./clock";
import { beginSnapshot, SimulatedDatabases } from "./databases";
import { SimulatedDisk } from "./disk";
import type { Links } from "./links";
import { watchBackendOf } from "../../src/service/watch/watch-backend";

/** The reason with which a test fences a member on purpose. */
export const plantedDifference = "a planted difference";

/** The services that clients call in one life. */
interface Services {
  readonly kv: KvService;
  readonly lease: LeaseService;
  readonly watch: WatchService;
  readonly cluster: ClusterService;
  readonly maintenance: MaintenanceService;
}

export interface HostSurroundings {
  readonly clock: VirtualClock;
  readonly network: Links;
  /** Runs one event of a host. Everything that the taps observe meanwhile was done by this host. */
  run(host: SimulatedHost, work: () => void): void;
  /** Called when the member had to end its process. */
  fatal(host: SimulatedHost, error: unknown): void;
  /** Called when a start failed. */
  startFailed(host: SimulatedHost, error: unknown): void;
  /** Called when the member has been created. It may not serve yet. */
  started(host: SimulatedHost, member: Member): void;
  trace(host: SimulatedHost, what: string): void;
}

/** What a process gets that starts its members itself. */
export interface HostProcess {
  /** Each member needs its own. */
  ports(): Ports;
  readonly events: MemberEvents;
  isAlive(): boolean;
  /** Must be called when a member has started, and when it has stopped. */
  began(member: Member): void;
  ended(): void;
}

interface HostOptions {
  readonly number: number;
  readonly member: MemberOptions;
  /** Overrides `member.compression` for each life of the process. */
  readonly compressionAt?: (life: number) => boolean;
  /** Simulated event loop utilization, from 0 to 1. */
  readonly busyShareAt?: (atMs: number) => number;
  readonly joining?: JoinPlan;
  /** Runs the process, instead of starting one member. */
  readonly run?: (process: HostProcess) => Promise<void>;
  /** Returns how long a sync of the disk takes now. */
  readonly syncMs: () => number;
  /** The delay of `soon`. Everything that arrives in this time is handled in the same turn. */
  readonly turnMs: number;
  /** The speed of the host's monotonic clock compared with virtual time. */
  readonly clockRate: number;
  readonly kv: { readonly txnOpsMax: number; readonly requestBytesMax: number };
}

export class SimulatedHost {
  readonly number: number;
  readonly name: string;
  readonly disk: SimulatedDisk;
  readonly databases: SimulatedDatabases;
  readonly options: HostOptions;
  readonly #surroundings: HostSurroundings;
  readonly #rng: SeededRng;
  /** The member's id. Undefined until the first start. */
  id: MemberId | undefined;
  member: Member | undefined;
  services: Services | undefined;
  /** The clock of this life. */
  clock: Clock | undefined;
  /** The number of starts so far. */
  life = 0;
  state: "down" | "starting" | "up" = "down";
  paused = false;
  /** True if the member has reported that it was removed from the cluster for good. */
  removed = false;
  wallSkewMs = 0;
  /** The newest feature level of the release that runs here. It may change at the next start. */
  newestLevel = newestLevel;
  /** True if this host has already run the new release. */
  wasUpgraded = false;
  /** If set, every second life runs with this `--hold-feature-level`, starting with the first. */
  heldLevel: number | undefined;
  /** True if this host has already run the new release without a hold. */
  wasUnheld = false;
  /** The incarnation of this life, which the member sends in its handshakes. */
  incarnation = 0n;
  /** Called before each call that the member makes on its disk. If it throws, that call fails. */
  beforeDiskCall: ((call: keyof Disk, path: string) => void) | undefined;
  /** Runs before each start of the member, and returns further options for it. */
  prepare: ((disk: Disk) => Promise<Partial<MemberOptions>>) | undefined;
  /** True from the failed disk call at which the process is to crash, until it has. Its errors mean nothing then. */
  isDying = false;
  /** Work that waits while the process is paused. */
  #held: (() => void)[] = [];
  readonly #monotonicStartMs: number;

  constructor(options: HostOptions, surroundings: HostSurroundings, rng: SeededRng) {
    this.options = options;
    this.number = options.number;
    this.name = options.member.name;
    this.#surroundings = surroundings;
    this.#rng = rng;
    this.#monotonicStartMs = rng.below(1_000_000);
    this.disk = new SimulatedDisk(rng.fork(1), {
      scheduleSync: (complete) => {
        const { life } = this;
        surroundings.clock.after(options.syncMs(), () => this.enter(life, complete));
      },
    });
    this.disk.makeDirectory(options.member.dataDirectory);
    this.disk.syncDirectory("/");
    this.databases = new SimulatedDatabases(this.disk, rng.fork(2));
  }

  /** The time of this host's monotonic clock, in milliseconds. */
  monotonicMs(): number {
    return this.#monotonicStartMs + this.#surroundings.clock.monotonicMs() * this.options.clockRate;
  }

  /**
   * Runs work of one life. While the process is paused, the work waits. When the life
   * has ended, the work is dropped.
   */
  enter(life: number, work: () => void): void {
    if (life !== this.life || this.state === "down") return;
    if (this.paused) this.#held.push(work);
    else this.#surroundings.run(this, work);
  }

  start(): void {
    assert(this.state === "down", "a host runs one process at a time");
    this.state = "starting";
    const life = ++this.life;
    const { member: own, joining } = this.options;
    const known = this.newestLevel;
    const heldLevel = life % 2 === 1 ? this.heldLevel : undefined;
    const options = { ...own, heldLevel };
    if (this.options.compressionAt !== undefined) options.compression = this.options.compressionAt(life);
    this.wasUpgraded ||= known === newestLevel;
    this.wasUnheld ||= known === newestLevel && heldLevel === undefined;
    const events: MemberEvents = {
      log: (level, message, fields) => {
        if (life !== this.life || level === "info") return;
        this.#surroundings.trace(this, `${level}: ${message} ${fields === undefined ? "" : plain(fields)}`);
        // No fault of a run makes the members' data differ, so these are false alarms.
        if (/is fenced|data inconsistency/.test(message) && fields?.["reason"] !== plantedDifference)
          this.#surroundings.fatal(this, new Error(`P20: ${message} ${plain(fields ?? {})}`));
      },
      fatal: (error) => {
        if (life === this.life && this.state !== "down" && !this.isDying)
          this.#surroundings.fatal(this, error);
      },
      removed: () => {
        if (life === this.life) this.removed = true;
      },
    };
    this.#surroundings.clock.after(0, () =>
      this.enter(life, () => {
        if (this.options.run !== undefined) return this.#run(this.options.run, life, events);
        const startOptions: MemberOptions & { readonly joining?: JoinPlan } =
          joining === undefined
            ? { ...options, newestLevel: known }
            : { ...options, newestLevel: known, joining };
        const ports = this.#ports(life);
        const start = (more?: Partial<MemberOptions>) =>
          Member.start({ ...startOptions, ...more }, ports, events);
        const starting = this.prepare?.(ports.disk).then(start) ?? start();
        starting.then(
          (member) => {
            if (life === this.life && this.state === "starting") this.#began(member);
          },
          (error: unknown) => {
            if (life === this.life && this.state === "starting") this.#surroundings.startFailed(this, error);
          },
        );
      }),
    );
  }

  #run(run: NonNullable<HostOptions["run"]>, life: number, events: MemberEvents): void {
    const isAlive = () => life === this.life && this.state !== "down";
    const ended = (): void => {
      this.state = "starting";
      this.member = undefined;
      this.services = undefined;
    };
    const began = (member: Member) => this.#began(member);
    run({ ports: () => this.#ports(life), events, isAlive, began, ended }).catch((error: unknown) => {
      if (isAlive()) this.#surroundings.startFailed(this, error);
    });
  }

  #began(member: Member): void {
    this.state = "up";
    this.member = member;
    this.id = member.id;
    this.services = {
      kv: new KvService(member, this.options.kv),
      lease: new LeaseService(member),
      watch: new WatchService(watchBackendOf(member)),
      cluster: new ClusterService(member),
      maintenance: new MaintenanceService(member),
    };
    this.#surroundings.started(this, member);
    // A server does the same. If this fails, the member itself reports why.
    member.ready().catch(() => {});
  }

  #ports(life: number): Ports {
    const { clock, network } = this.#surroundings;
    const { clockRate } = this.options;
    const peers = network.peers({
      enter: (work) => this.enter(life, work),
      alive: () => life === this.life && this.state !== "down",
    });
    const memberClock: Clock = {
      monotonicMs: () => this.monotonicMs(),
      processorBusyMs: busyTimeOf(this, this.options.busyShareAt ?? (() => 0)),
      wallMs: () => clock.wallMs() + this.wallSkewMs,
      after: (delayMs, callback) => {
        let cancelled = false;
        const cancel = clock.after(delayMs / clockRate, () =>
          this.enter(life, () => {
            if (!cancelled) callback();
          }),
        );
        return () => {
          cancelled = true;
          cancel();
        };
      },
      defer: (callback) => clock.after(this.options.turnMs, () => this.enter(life, callback)),
    };
    this.clock = memberClock;
    return {
      clock: memberClock,
      rng: this.#rng.fork(1_000 + life),
      disk: this.#disk(),
      peers: {
        ...peers,
        start: (identity, handler) => {
          this.incarnation = identity.incarnation;
          peers.start(identity, handler);
        },
      },
      compress: compressOn(memberClock),
      openDatabase: (path) => this.databases.openDatabase(path),
      hasCommitSpace: () => this.databases.hasCommitSpace(),
      beginSnapshot,
      startDatabaseJobs: (path, state) =>
        this.databases.startDatabaseJobs(path, state, {
          pause: () => new Promise((resolve) => memberClock.after(1 + this.#rng.below(20), resolve)),
          // Syncing the pages takes as long as the disk needs at the moment.
          hold: () =>
            this.#rng.below(2) === 0
              ? Promise.resolve()
              : new Promise((resolve) => memberClock.after(2 * this.options.syncMs(), resolve)),
        }),
    };
  }

  /** The log has its own disk here. If that is full, the data still has space. */
  #disk(): Disk {
    const { disk } = this;
    return new Proxy(disk, {
      get: (target, name: keyof Disk) => {
        if (name === "identify") return undefined;
        if (name === "freeBytes") return () => (this.databases.full ? 0 : Number.MAX_SAFE_INTEGER);
        const method = target[name] as (...given: string[]) => unknown;
        return (...given: string[]) => {
          this.beforeDiskCall?.(name, given[0]!);
          return method.apply(target, given);
        };
      },
    });
  }

  /** Ends the process at once. With `powerFails`, data that was not synced is lost too. */
  crash(powerFails: boolean): void {
    this.state = "down";
    this.isDying = false;
    this.paused = false;
    this.#held = [];
    if (this.id !== undefined) this.#surroundings.network.drop(this.id);
    this.member = undefined;
    this.services = undefined;
    if (powerFails) this.disk.cutPower();
    this.disk.restart();
    this.databases.crash(powerFails);
  }

  /**
   * Stops the process for a while although time passes, as a long garbage
   * collection or a suspended machine would.
   */
  pause(): void {
    this.paused = true;
  }

  resume(): void {
    if (!this.paused) return;
    this.paused = false;
    const { life } = this;
    const held = this.#held;
    this.#held = [];
    for (const work of held) this.#surroundings.clock.after(0, () => this.enter(life, work));
  }

  /** Frees the memory after the run. */
  dispose(): void {
    this.state = "down";
    this.databases.dispose();
  }
}

function plain(fields: Record<string, unknown>): string {
  return Object.entries(fields)
    .map(([name, value]) => `${name}=${String(value)}`)
    .join(" ");
}
