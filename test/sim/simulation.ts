/**
 * One run of the simulator: a cluster of real members in virtual time, with random load and faults, and all
 * checks. While there are faults, nothing that clients were promised may be broken. Then all faults end, and
 * the cluster must make progress again.
 */
import { fromBinary } from "@bufbuild/protobuf";
import type { ConfigurationChange } from "../../src/consensus/types";
import { floorLevel, newestLevel, UnknownLevelError } from "../../src/base/feature-level";
import type { LeaseId, MemberId } from "../../src/base/ids";
import type { JoinPlan } from "../../src/member/membership/join-plan";
import type { Member, MemberOptions } from "../../src/member/member";
import { MemberSchema } from "../../src/proto/gen/etcd/rpc_pb";
import { setRandomSeed } from "bun:jsc";
import { SeededRng } from "../../src/base/rng";
import { LogFullError } from "../../src/storage/wal/errors";
import { checkByRevision } from "../check/by-revision";
import { SimulatedBackups } from "./backups";
import { VirtualClock } from "./clock";
import { SimulatedEncryption } from "./encryption";
import { Faults } from "./faults";
import { frequentHashChecks, HashChecks } from "./hash-checks";
import { frequentSaves, SavedIndexes } from "./saved-indexes";
import { busyShareAt, compressionAt, mixesRowForms, RowForms } from "./row-forms";
import { SimulatedHost } from "./host";
import { LeaseJudge } from "./lease-judge";
import { Links } from "./links";
import { SimulatedMigration } from "./migration/migration";
import { finalChecks, hashesAgree } from "./final-checks";
import { type Operation, Operations, Shown } from "./operations";
import {
  drawOptions,
  operationKinds,
  type OperationKind,
  type Overrides,
  type SimulationOptions,
  olderLevelOf,
  recordsHistory,
  savesIndex,
} from "./options";
import { callsOf, costFactorOf, schedulingOf } from "./scheduling";
import { leadsWithHighestPriority, priorityOptions, settleMs } from "./priorities";
import { SimulatedQuotas } from "./quotas";
import { Recorder } from "./recorder";
import { Referee } from "./referee";
import { SimulatedRestores } from "./restores";
import { SimulatedStandby } from "./standby/standby";
import { listen } from "./taps";
import { Safeguards } from "./safeguards";
import { emitUnhandledRejections, setTraps } from "./traps";
import { type Step, Truth } from "./truth";
import { claim, textOf, Violation } from "./violation";
import { loggedIn, Users } from "./users";
import { Watchers } from "./watchers";
import { memberDefaults } from "./world";

export interface RunResult {
  readonly seed: number;
  readonly ok: boolean;
  /** The broken rule and the virtual time. Absent if the run passed. */
  readonly violation?: string;
  readonly virtualMs: number;
  /** The number of answered requests, including refused ones. */
  readonly answered: number;
  readonly succeeded: number;
  /** A hash of everything that happened. The same seed always gives the same hash. */
  readonly traceHash: string;
  readonly events: number;
  readonly counts: Readonly<Record<string, number>>;
}

export interface RunOptions extends Overrides {
  readonly seconds: number;
  /** Called with one line for each important event. */
  readonly trace?: (line: string) => void;
}

/** When the faults have ended, all expected progress must happen within this virtual time. */
const livenessMs = 60_000;
/** If more entries are uncommitted when the faults have ended, the load stops before progress is checked. */
const backlogEntriesMax = 3_000;
/**
 * The most events in a virtual second. Normal are about ten thousand, so more
 * than this means an endless loop.
 */
const eventsPerSecondMax = 2_000_000;
/** The interval at which the hashes of members are compared. */
const hashIntervalMs = 10_000;
/** While there are faults, unhandled rejections are looked for once in this many events. More often would slow down the runs. */
const rejectionCheckEvents = 8;

/** Runs one seed. Meanwhile any use of real time, randomness or files is an error. */
export async function runSeed(seed: number, options: RunOptions): Promise<RunResult> {
  const release = setTraps();
  // Nothing should use the global random numbers. If something does, they are at least the same in each run.
  setRandomSeed(seed);
  try {
    return await new Simulation(drawOptions(seed, options.seconds, options), options.trace).run();
  } finally {
    release();
  }
}

export class Simulation {
  readonly clock = new VirtualClock();
  readonly truth = new Truth();
  readonly referee: Referee;
  readonly links: Links;
  readonly leases: LeaseJudge;
  readonly shown: Shown;
  readonly operations: Operations;
  readonly watchers: Watchers;
  readonly faults: Faults;
  readonly users: Users;
  readonly safeguards: Safeguards;
  readonly hosts: SimulatedHost[] = [];
  readonly options: SimulationOptions;
  readonly #rng: SeededRng;
  readonly #clientRng: SeededRng;
  readonly #traceLine: ((line: string) => void) | undefined;
  readonly #recorder: Recorder | undefined;
  readonly #backups: SimulatedBackups | undefined;
  readonly #restores: SimulatedRestores | undefined;
  readonly #quotas: SimulatedQuotas | undefined;
  readonly #encryption: SimulatedEncryption | undefined;
  readonly #hashChecks: HashChecks | undefined;
  readonly #rowForms = new RowForms();
  readonly #savedIndexes = new SavedIndexes((error) => this.fail(error));
  readonly #standby: SimulatedStandby | undefined;
  #migration: SimulatedMigration | undefined;
  /** The host whose event is being handled. */
  #current: SimulatedHost | undefined;
  #failure: { readonly error: unknown; readonly atMs: number } | undefined;
  #hash = 0x811c9dc5;
  #events = 0;
  /** True if Raft returned a Ready or an entry was applied in this event. */
  #moved = false;
  #second = 0;
  #eventsAtSecond = 0;
  /** The requests of each process run, by the sequence numbers of their proposals. */
  readonly #proposed = new Map<bigint, Map<bigint, Operation>>();
  #asking: Operation | undefined;
  readonly #busy = new Set<number>();
  #operationNumber = 0;
  #answered = 0;
  #loaded = true;
  /** The members in the applied configuration, with their peer URLs. */
  readonly #members = new Map<MemberId, { readonly peerUrls: readonly string[]; learner: boolean }>();

  constructor(options: SimulationOptions, trace?: (line: string) => void) {
    this.options = options;
    this.#traceLine = trace;
    // The check of the whole history takes memory and a second, so only some runs have it.
    this.#recorder = recordsHistory(options.seed) ? new Recorder() : undefined;
    this.#rng = new SeededRng(options.seed).fork(1);
    this.#clientRng = this.#rng.fork(2);
    const { truth, clock } = this;
    const noteTrace = (host: SimulatedHost | undefined, what: string): void => this.trace(host, what);
    this.referee = new Referee(truth, noteTrace);
    this.links = new Links(clock, this.#rng.fork(3), options.link, {
      leaves: (message) => this.#guarded(() => this.referee.leaves(this.#current!, message)),
      arrives: (message) => this.referee.arrives(this.#current!, message),
      arrived: (message) => this.#guarded(() => this.referee.arrived(this.#current!, message)),
    });
    // A member only takes over by priority if it is connected to the other followers.
    this.links.hasPings = options.priorities.length > 0;
    this.leases = new LeaseJudge(truth, 1 + options.clockRateSpreadPercent / 100, options.electionTimeoutMs);
    this.shown = new Shown(truth);
    const shared = { truth, shown: this.shown, workload: options.workload };
    this.operations = new Operations({
      ...shared,
      rng: this.#rng.fork(4),
      callOf: callsOf(this.options),
      leases: this.leases,
      recorder: this.#recorder,
      now: () => clock.monotonicMs(),
      revoked: (id) => this.#renewRevoked(id),
    });
    this.watchers = new Watchers({
      ...shared,
      clock,
      rng: this.#rng.fork(5),
      someHost: () => this.#someHost(),
      at: (host, work) => this.#at(host, work),
      trace: noteTrace,
    });
    this.faults = new Faults({
      clock,
      rng: this.#rng.fork(6),
      links: this.links,
      options,
      hosts: () => this.hosts.filter((host) => !this.#isGone(host)),
      leader: () => this.referee.leader(),
      voters: () => this.#ids(false),
      learners: () => this.#ids(true),
      crash: (host, powerFails) => this.crash(host, powerFails),
      start: (host) => this.startHost(host),
      at: (host, work) => host.enter(host.life, work),
      trace: noteTrace,
      fail: (error) => this.fail(error),
    });
    this.users = new Users({
      truth,
      clock,
      rng: this.#rng.fork(7),
      setups: options.setups,
      recorder: this.#recorder,
      serving: () => this.#serving(),
      fail: (error) => this.fail(error),
    });
    this.safeguards = new Safeguards({
      truth,
      clock,
      rng: new SeededRng(options.seed).fork(94),
      serving: () => this.#serving(),
      fail: (error) => this.fail(error),
    });
    // The recorded history must contain every compaction, so those runs get no extra ones.
    if (options.hashChecks && this.#recorder === undefined)
      this.#hashChecks = new HashChecks(new SeededRng(options.seed).fork(196), (error) => this.fail(error));
    if (options.quotas) {
      const rng = new SeededRng(options.seed).fork(28_001);
      this.#quotas = new SimulatedQuotas({
        truth,
        clock,
        rng,
        serving: () => this.#serving(),
        fail: (error) => this.fail(error),
      });
    }
    if (options.backups) this.#backups = new SimulatedBackups(this);
    if (options.faults.restore !== undefined) {
      this.#restores = new SimulatedRestores({
        truth,
        clock,
        leases: this.leases,
        links: this.links,
        rng: new SeededRng(options.seed).fork(301),
        meanMs: options.faults.restore,
        changesMembers: options.faults.membership !== undefined,
        belonging: () => this.#belonging(),
        crash: (host, powerFails) => this.crash(host, powerFails),
        start: (host) => this.startHost(host),
        trace: noteTrace,
        fail: (error) => this.fail(error),
      });
    }
    if (options.faults.encryption !== undefined) {
      this.#encryption = new SimulatedEncryption({
        seed: options.seed,
        meanMs: options.faults.encryption,
        clock,
        rng: new SeededRng(options.seed).fork(27_002),
        belonging: () => this.#belonging(),
        crash: (host, powerFails) => this.crash(host, powerFails),
        start: (host) => this.startHost(host),
        trace: noteTrace,
        fail: (error) => this.fail(error),
      });
    }
    if (options.standby) this.#standby = this.#createStandby();
    this.#addFounders();
  }

  #createStandby(): SimulatedStandby {
    return new SimulatedStandby({
      options: this.options,
      clock: this.clock,
      truth: this.truth,
      leases: this.leases,
      serving: () => this.#serving(),
      leader: () => this.referee.leader(),
      restart: (host) => {
        this.crash(host, false);
        this.clock.after(2_000, () => this.startHost(host));
      },
      pass: (durationMs, until) => this.#pass(durationMs, until),
      promoted: () => this.#startAdministrators(),
      trace: (what) => this.trace(undefined, `standby: ${what}`),
      fail: (error) => this.fail(error),
    });
  }

  #addFounders(): void {
    const initialCluster = Array.from({ length: this.options.voters }, (_, i) => ({
      name: `m${i + 1}`,
      peerUrls: [`http://m${i + 1}:2380`],
    }));
    for (const { name } of initialCluster) this.#addHost({ name, initialCluster });
  }

  #addHost(options: Pick<MemberOptions, "name" | "initialCluster">, joining?: JoinPlan): SimulatedHost {
    const { options: run } = this;
    const rng = this.#rng.fork(100 + this.hosts.length);
    const spread = run.clockRateSpreadPercent;
    const diskRng = rng.fork(1);
    const host: SimulatedHost = new SimulatedHost(
      {
        number: this.hosts.length + 1,
        turnMs: run.turnMs,
        clockRate: 1 + (rng.below(2 * spread + 1) - spread) / 100,
        kv: { txnOpsMax: 128, requestBytesMax: memberDefaults.requestBytesMax },
        syncMs: () =>
          run.syncMeanMs * (0.2 + (1.6 * diskRng.below(1_000)) / 1_000) + this.faults.syncPenaltyMs(host),
        ...(joining === undefined ? {} : { joining }),
        compressionAt: (life) => compressionAt(run.seed, host.number, life),
        busyShareAt: (atMs) => busyShareAt(run.seed, host.number, atMs),
        member: {
          ...memberDefaults,
          ...(this.#hashChecks === undefined ? {} : frequentHashChecks),
          ...priorityOptions(run, this.hosts.length),
          ...options,
          clientUrls: [`http://${options.name}:2379`],
          initialClusterState: joining === undefined ? "new" : "existing",
          heartbeatIntervalMs: run.heartbeatIntervalMs,
          electionTimeoutMs: run.electionTimeoutMs,
          preVote: run.preVote,
          compactionBatchRows: run.compactionBatchRows,
          applyCommitIntervalMs: run.applyCommitIntervalMs,
          checkpointEntries: run.checkpointEntries,
          catchupEntries: run.catchupEntries,
          watchProgressIntervalMs: run.watchProgressIntervalMs,
          leaseCheckpoints: run.leaseCheckpoints,
          logSegmentBytes: run.logSegmentBytes,
          fairScheduling: schedulingOf(run) !== "off",
          bounds: {
            ...run.bounds,
            ...(savesIndex(run.seed) && frequentSaves),
            comparison: { delayMs: 500, intervalMs: 2_000, sliceRows: 20 },
            costFactor: costFactorOf(run),
          },
          learnersMax: 2,
          hasStandbySource: run.standby,
        },
      },
      {
        clock: this.clock,
        network: this.links,
        run: (running, work) => this.#runEvent(running, work),
        fatal: (failed, error) => {
          if (error instanceof UnknownLevelError) return this.#upgrade(failed);
          this.fail(
            error instanceof Violation
              ? error
              : new Violation(`${failed.name} ended itself: ${textOf(error)}`),
          );
        },
        startFailed: (failed, error) => this.#startFailed(failed, error),
        started: (started, member) => this.#started(started, member),
        trace: (traced, what) => this.trace(traced, what),
      },
      rng,
    );
    const mayBeNew = olderLevelOf(run) === floorLevel && rng.fork(3).below(4) === 0;
    if (run.faults.upgrade !== undefined && !mayBeNew) host.newestLevel = olderLevelOf(run);
    if (run.faults.upgrade !== undefined && run.seed % 4 === 2) host.heldLevel = newestLevel - 1;
    this.#restores?.observe(host);
    this.#encryption?.attach(host);
    this.hosts.push(host);
    return host;
  }

  // Events.

  #runEvent(host: SimulatedHost, work: () => void): void {
    this.#current = host;
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }

  /** Runs work in the current event if that belongs to the host. Otherwise the host gets a new event. */
  #at(host: SimulatedHost, work: () => void): void {
    if (this.#current === host) work();
    else host.enter(host.life, work);
  }

  #guarded(check: () => void): void {
    try {
      check();
    } catch (error) {
      this.fail(error);
    }
  }

  fail(error: unknown): void {
    this.#failure ??= { error, atMs: this.clock.monotonicMs() };
  }

  #step(untilMs: number): boolean {
    this.#current = undefined;
    if (!this.clock.step(untilMs)) return false;
    this.#events++;
    const second = Math.floor(this.clock.monotonicMs() / 1_000);
    if (second !== this.#second) {
      this.#second = second;
      this.#eventsAtSecond = this.#events;
    }
    claim(this.#events - this.#eventsAtSecond < eventsPerSecondMax, "P21: the members spin");
    const host = this.#current as SimulatedHost | undefined;
    if (host !== undefined) {
      // Raft's changes always appear in a Ready before anybody is told about them, so
      // only events with one are checked.
      if (this.#moved) {
        this.#moved = false;
        this.#guarded(() => this.referee.observe(host));
      }
      this.#mix(host);
    }
    if (this.#failure !== undefined) throw this.#failure.error;
    return true;
  }

  #mix(host: SimulatedHost): void {
    const status = this.referee.status(host);
    let hash = this.#hash;
    hash = Math.imul(hash ^ (this.clock.monotonicMs() * 1_000), 0x01000193);
    hash = Math.imul(hash ^ host.number, 0x01000193);
    if (status !== undefined) {
      hash = Math.imul(hash ^ status.commit, 0x01000193);
      hash = Math.imul(hash ^ status.lastIndex, 0x01000193);
      hash = Math.imul(hash ^ status.applied ^ (status.term << 20), 0x01000193);
    }
    this.#hash = hash;
  }

  /** Lets time pass. Ends early if the condition becomes true. */
  #pass(durationMs: number, until: () => boolean = () => false): boolean {
    const endMs = this.clock.monotonicMs() + durationMs;
    let checkAtMs = 0;
    for (;;) {
      const nowMs = this.clock.monotonicMs();
      if (nowMs >= checkAtMs) {
        if (until()) return true;
        checkAtMs = nowMs + 20;
      }
      if (!this.#step(endMs)) return until();
    }
  }

  trace(host: SimulatedHost | undefined, what: string): void {
    if (this.#traceLine === undefined) return;
    const status = host === undefined ? undefined : this.referee.status(host);
    const standing =
      status === undefined
        ? ""
        : `${status.role.slice(0, 4)} t${status.term} ${status.applied}/${status.commit}/${status.lastIndex}`;
    const at = (this.clock.monotonicMs() / 1_000).toFixed(4).padStart(9);
    this.#traceLine(`${at} ${(host?.name ?? "--").padEnd(8)} ${standing.padEnd(28)} ${what}`);
  }

  // Members.

  startHost(host: SimulatedHost): void {
    if (host.state !== "down" || this.#isGone(host)) return;
    this.trace(host, "starts");
    host.start();
  }

  crash(host: SimulatedHost, powerFails: boolean): void {
    if (host.state === "down") return;
    this.trace(host, powerFails ? "loses power" : "is killed");
    host.crash(powerFails);
    this.watchers.hostEnded(host);
  }

  /** Restarts a host with the newer release, after the member has asked for it. */
  #upgrade(host: SimulatedHost): void {
    if (host.newestLevel === newestLevel) return;
    this.trace(host, "needs the newer release");
    host.newestLevel = newestLevel;
    this.clock.after(0, () => {
      this.crash(host, false);
      this.clock.after(100, () => this.startHost(host));
    });
  }

  /**
   * Upgrades the members on the earlier release that the others reject, either because that release is below
   * `floorLevel` or because the feature level was raised.
   */
  #upgradeRefused(): void {
    const levels = this.#serving().map(({ member }) => member!.state.featureLevel);
    const older = olderLevelOf(this.options);
    const isRefused =
      older < floorLevel ? this.hosts.some((host) => host.newestLevel > older) : Math.max(...levels) > older;
    if (!isRefused) return;
    for (const host of this.hosts) if (!this.#isGone(host)) this.#upgrade(host);
  }

  #startFailed(host: SimulatedHost, error: unknown): void {
    this.trace(host, `does not start: ${textOf(error)}`);
    if (error instanceof UnknownLevelError) return this.#upgrade(host);
    const removed = error instanceof Error && error.message.includes("removed from the cluster");
    const full = error instanceof LogFullError || (error as NodeJS.ErrnoException).code === "ENOSPC";
    if (!removed && !full) return this.fail(new Violation(`${host.name} does not start: ${textOf(error)}`));
    if (removed) host.removed = true;
    this.clock.after(0, () => {
      this.crash(host, false);
      if (full) this.clock.after(500, () => this.startHost(host));
    });
  }

  #started(host: SimulatedHost, member: Member): void {
    const operations = new Map<bigint, Operation>();
    this.#proposed.set(host.incarnation, operations);
    const propose = member.propose.bind(member);
    let sequence = 0n;
    if (this.#hasUsers) this.#actAsRoot(member);
    this.#hashChecks?.disturb(member);
    if (savesIndex(this.options.seed)) this.#guarded(() => this.#savedIndexes.started(member));
    if (mixesRowForms(this.options.seed) && this.#rowForms.started(member)) this.faults.crashSoon(host);
    this.#backups?.attach(host, member);
    // The scheduler may propose a write later, so its request is remembered when it arrives.
    const asked = new WeakMap<object, Operation>();
    const write = member.write.bind(member);
    member.write = (operation, kind, author) => {
      if (this.#asking !== undefined) asked.set(operation, this.#asking);
      this.#asking = undefined;
      return write(operation, kind, author);
    };
    member.propose = (operation, author, term) => {
      if (operation.case === "leaseRevoke" && operation.value.expiredInTerm !== 0n) {
        const { id, expiredInTerm } = operation.value;
        this.#guarded(() => this.leases.askedToExpire(host, member.leases, id, expiredInTerm));
      }
      if (operation.case === "clusterVersion" && operation.value.featureLevel > olderLevelOf(this.options))
        this.#guarded(() => this.#levelMayRise(member, operation.value.featureLevel));
      const asking = asked.get(operation);
      // Other runs omit the term, because their recorded seeds were found without it.
      const onlyInTerm = this.options.standby ? term : undefined;
      // Proposals that are refused before they get a sequence number throw here, so they do not count.
      const outcome = propose(operation, author, onlyInTerm);
      sequence++;
      if (asking !== undefined) operations.set(sequence, asking);
      return outcome;
    };
    this.#standby?.engines.attach(host, member);
    this.#moved = true;
    this.trace(host, `is there, at ${member.state.appliedIndex}`);
  }

  /** The whole history is only checked for the writes of the other clients. */
  get #hasUsers(): boolean {
    return this.options.users && this.#recorder === undefined;
  }

  /** The other clients may do everything, whether authentication is on or not. */
  #actAsRoot(member: Member): void {
    const write = member.write.bind(member);
    member.write = (operation, kind, author) => {
      const isOwn = author?.caller.user === "";
      return write(operation, kind, isOwn ? { ...author, caller: loggedIn(member, "root") } : author);
    };
  }

  /**
   * A leader may raise the feature level above `floorLevel` only after every started member has run the newer release
   * without holding a lower level.
   */
  #levelMayRise({ state }: Member, level: number): void {
    if (level === floorLevel) return;
    const started = state.cluster.members().filter(({ clientURLs }) => clientURLs.length > 0);
    const members = new Set(started.map(({ ID }) => ID));
    const behind = this.hosts.filter(
      ({ id, wasUpgraded }) => !wasUpgraded && id !== undefined && members.has(id),
    );
    claim(behind.length === 0, () => `the feature level is to rise, which ${behind[0]!.name} never knew`);
    const holder = this.hosts.find(
      ({ id, heldLevel = level, wasUnheld }) =>
        heldLevel < level && !wasUnheld && id !== undefined && members.has(id),
    );
    claim(holder === undefined, () => `the feature level is to rise above the hold of ${holder!.name}`);
  }

  /** Whether the host's member was removed, or will never be part of the cluster. */
  #isGone(host: SimulatedHost): boolean {
    return host.removed || (host.id !== undefined && this.#removed.has(host.id));
  }

  readonly #removed = new Set<MemberId>();

  #ids(learners: boolean): MemberId[] {
    return [...this.#members].filter(([, { learner }]) => learner === learners).map(([id]) => id);
  }

  /** Called when a membership change is applied for the first time. Starts or stops hosts accordingly. */
  #configurationChanged({ type, memberId, context }: ConfigurationChange): void {
    if (type === "remove") {
      if (!this.#members.delete(memberId)) return;
      this.#removed.add(memberId);
      const host = this.hosts.find(({ id }) => id === memberId);
      if (host === undefined) return;
      // The process of a removed member continues for a while.
      this.clock.after(100 + this.#clientRng.below(4_000), () => this.crash(host, false));
      return;
    }
    if (this.#removed.has(memberId)) return;
    const known = this.#members.get(memberId);
    if (known !== undefined) {
      known.learner = type === "add-learner";
      return;
    }
    const { peerURLs } = fromBinary(MemberSchema, context);
    this.#members.set(memberId, { peerUrls: peerURLs, learner: type === "add-learner" });
    const founder = this.hosts.find(({ options }) =>
      options.member.initialCluster.some(
        ({ name, peerUrls }) => name === options.member.name && peerUrls[0] === peerURLs[0],
      ),
    );
    if (founder !== undefined) return;
    const others = [...this.#members].filter(([id]) => id !== memberId);
    const plan: JoinPlan = {
      clusterId: this.hosts.find(({ member }) => member !== undefined)!.member!.clusterId,
      memberId,
      name: `m${this.hosts.length + 1}`,
      members: others.map(([id, { peerUrls }]) => ({ id, peerUrls })),
      promote: false,
    };
    const host = this.#addHost({ name: plan.name, initialCluster: [] }, plan);
    host.id = memberId;
    this.clock.after(10 + this.#clientRng.below(2_000), () => this.startHost(host));
  }

  // Load.

  #serving(): SimulatedHost[] {
    return this.hosts.filter((host) => host.state === "up" && host.services !== undefined);
  }

  #someHost(): SimulatedHost | undefined {
    const serving = this.#serving();
    return serving[this.#clientRng.below(Math.max(1, serving.length))];
  }

  #load(): void {
    const { operationsPerSecond, clients, fixedMembers } = this.options.workload;
    const rng = this.#clientRng;
    const gapMs = (-Math.log(1 - rng.below(1_000_000) / 1_000_000) * 1_000) / operationsPerSecond;
    this.clock.after(gapMs, () => {
      if (!this.#loaded) return;
      this.#load();
      const client = rng.below(clients);
      const kind = this.#drawKind();
      // A client has only one request at a time. If it is busy, another one sends this request.
      let free = client;
      while (this.#busy.has(free)) {
        free = (free + 1) % clients;
        if (free === client) return;
      }
      const serving = this.#serving();
      const host = fixedMembers
        ? this.hosts[free % this.hosts.length]
        : serving[rng.below(Math.max(1, serving.length))];
      if (host?.services === undefined) return;
      host.enter(host.life, () => this.#send(host, kind, free));
    });
  }

  #drawKind(): OperationKind {
    const { weights } = this.options.workload;
    const total = operationKinds.reduce((sum, kind) => sum + weights[kind], 0);
    let draw = this.#clientRng.below(total);
    for (const kind of operationKinds) {
      draw -= weights[kind];
      if (draw < 0) return kind;
    }
    return "put";
  }

  #operation(host: SimulatedHost, kind: OperationKind): Operation {
    return {
      number: ++this.#operationNumber,
      kind,
      host,
      calledAtMs: this.clock.monotonicMs(),
      shownRevision: this.shown.revision,
      shownIndex: this.shown.index,
      shownCompacted: this.shown.compacted,
      committedIndex: this.referee.committed,
      state: "open",
      step: undefined,
      description: kind,
      noted: undefined,
    };
  }

  #send(host: SimulatedHost, kind: OperationKind, client: number): void {
    const operation = this.#operation(host, kind);
    const { life } = host;
    this.#busy.add(client);
    const done = (): void => {
      this.#busy.delete(client);
      if (life === host.life) this.#answered++;
    };
    this.#asking = operation;
    this.operations.send(operation).then(done, (error: unknown) => {
      done();
      this.fail(error);
    });
    this.#asking = undefined;
    // A client that waits too long sends other requests, and never learns the
    // result. It is checked nevertheless.
    this.clock.after(200 + this.#clientRng.below(2_000), () => {
      if (operation.state === "open") this.#busy.delete(client);
    });
  }

  /**
   * Renews a revoked lease on random members. Each must say that it does not exist, even a
   * leader that applies entries late.
   */
  #renewRevoked(id: LeaseId): void {
    const rng = this.#clientRng;
    for (let i = rng.below(3); i > 0; i--) {
      this.clock.after(rng.below(20), () => {
        const host = this.#someHost();
        if (!this.#loaded || host === undefined) return;
        host.enter(host.life, () => {
          if (host.services === undefined) return;
          const operation = this.#operation(host, "leaseKeepAlive");
          this.operations.renew(operation, id).catch((error: unknown) => this.fail(error));
        });
      });
    }
  }

  // The methods below handle what the taps observe.

  #listen(): () => void {
    const host = (): SimulatedHost => this.#current!;
    return listen({
      ready: (ready) => {
        this.#moved = true;
        this.#guarded(() => this.referee.ready(host(), ready));
      },
      logOpened: (log) => this.#guarded(() => this.referee.logOpened(host(), log)),
      appended: (_log, batch) => this.#guarded(() => this.referee.given(host(), batch)),
      durable: (_log, batch) => this.#guarded(() => this.referee.durable(host(), batch)),
      applied: (state, index, term, command, result, changes) =>
        this.#guarded(() => {
          this.#moved = true;
          const by = host();
          const step = this.truth.applied(
            index,
            term,
            command,
            result,
            changes,
            this.clock.monotonicMs(),
            by.name,
          );
          this.truth.timeAt(index, state.timeMs, by.name);
          this.#quotas?.applied(by.name, state, index, result);
          if (
            command?.operation.case === "leaseGrant" &&
            result.kind === "lease-grant" &&
            by.member !== undefined
          )
            this.leases.grantApplied(by.member.leases, result.id, result.ttlSeconds);
          if (step !== undefined) this.#stepped(step);
          this.#migration?.applied(by, state, result, step !== undefined);
          this.#standby?.applied(by, state, result, step);
        }),
      configurationApplied: (_state, index, _term, change, isMade) =>
        this.#guarded(() => {
          this.#moved = true;
          if (!this.truth.configurationApplied(index, change, host().name) || !isMade) return;
          this.trace(host(), `${change.type} ${change.memberId.toString(16)} at ${index}`);
          this.referee.counts.configurationChanges++;
          this.#configurationChanged(change);
        }),
      replaced: (state) =>
        this.#guarded(() => {
          this.#migration?.stateReplaced(host(), state);
          this.#restores?.stateReplaced(host(), state);
        }),
      lessorPromoted: (keeper, term, leases) =>
        this.#guarded(() => this.leases.promoted(host(), keeper, term, leases)),
      leaseRenewed: (keeper, id, outcome) => this.#guarded(() => this.leases.renewed(keeper, id, outcome)),
    });
  }

  #stepped(step: Step): void {
    this.leases.step(step);
    const { requestId } = step.command ?? {};
    if (requestId === undefined) return;
    const operations = this.#proposed.get(requestId.incarnation);
    const operation = operations?.get(requestId.sequence);
    if (operation === undefined) return;
    claim(
      operation.step === undefined,
      () => `P2: ${operation.description} took effect twice, at ${operation.step!.index} and ${step.index}`,
    );
    operation.step = step;
    this.#backups?.judge.wrote(step, operation.calledAtMs);
    claim(
      operation.state !== "failed" || (step.written.length === 0 && step.outcome.kind === "refused"),
      () =>
        `P18: ${operation.description} was said to have failed for certain, and took effect at ${step.index}`,
    );
  }

  // The run.

  async #checkRejections(): Promise<void> {
    await emitUnhandledRejections();
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  async run(): Promise<RunResult> {
    const stopCheckingNonces = this.#encryption?.listen();
    const stopListening = this.#listen();
    let violation: string | undefined;
    const unhandled = (error: unknown): void =>
      this.fail(new Violation(`unhandled promise rejection: ${textOf(error)}`));
    process.on("unhandledRejection", unhandled);
    try {
      for (const host of this.hosts) this.startHost(host);
      this.#warmUp();
      this.#startLoadAndFaults();
      // The judges of backups and watches know only one history.
      if (!this.#migration?.resets) this.#backups?.start();
      this.#encryption?.start();
      if (!this.#migration?.resets) this.watchers.start();
      this.#compareHashes();
      while (this.#step(this.options.seconds * 1_000))
        if (this.#events % rejectionCheckEvents === 0) await this.#checkRejections();
      this.#heal();
      await this.#checkRejections();
      stopListening();
      this.#backups?.judgeRestores();
    } catch (error) {
      const at = `at ${(this.clock.monotonicMs() / 1_000).toFixed(3)} s: `;
      violation = at + textOf(error);
      this.trace(undefined, `VIOLATION ${textOf(error)}`);
    } finally {
      stopCheckingNonces?.();
      await emitUnhandledRejections();
      process.off("unhandledRejection", unhandled);
      this.watchers.close();
      for (const host of this.hosts) host.dispose();
      stopListening();
    }
    return {
      seed: this.options.seed,
      ok: violation === undefined,
      ...(violation === undefined ? {} : { violation }),
      virtualMs: this.clock.monotonicMs(),
      answered: this.#answered,
      succeeded: this.operations.counts.reads + this.operations.counts.writes,
      traceHash: (this.#hash >>> 0).toString(16).padStart(8, "0"),
      events: this.#events,
      counts: this.#counts(),
    };
  }

  /**
   * Runs a script instead of random load and faults. It is called when the members have started and there
   * is a leader. All checks are on. At the end all faults are removed, and the cluster must make
   * progress. Throws if a check fails.
   */
  play(script: (simulation: Simulation) => void): void {
    const stopListening = this.#listen();
    try {
      for (const host of this.hosts) this.startHost(host);
      this.pass(30_000, () => this.referee.leader() !== undefined);
      this.pass(2_000);
      script(this);
      this.#heal();
    } finally {
      this.watchers.close();
      for (const host of this.hosts) host.dispose();
      stopListening();
    }
  }

  /** For scripts: lets time pass until the condition is true. Returns whether it is. */
  pass(durationMs: number, until?: () => boolean): boolean {
    return this.#pass(durationMs, until);
  }

  /**
   * For scripts: sends a request to a member, lets time pass until it is answered, and returns the response.
   */
  settle<Answer>(
    host: SimulatedHost,
    ask: (host: SimulatedHost) => Promise<Answer>,
    withinMs = 30_000,
  ): Answer {
    const asked = this.begin(host, ask);
    this.#pass(withinMs, () => asked.outcome !== undefined);
    const { outcome } = asked;
    if (outcome === undefined) throw new Error(`${host.name} did not answer within ${withinMs} ms`);
    if ("error" in outcome) throw outcome.error;
    return outcome.answer;
  }

  /** For scripts: sends a request to a member. Its result appears when time passes. */
  begin<Answer>(
    host: SimulatedHost,
    ask: (host: SimulatedHost) => Promise<Answer>,
  ): { outcome?: { readonly answer: Answer } | { readonly error: unknown } } {
    const asked: { outcome?: { readonly answer: Answer } | { readonly error: unknown } } = {};
    this.clock.after(0, () =>
      host.enter(host.life, () => {
        ask(host).then(
          (answer) => {
            asked.outcome = { answer };
          },
          (error: unknown) => {
            asked.outcome = { error };
          },
        );
      }),
    );
    return asked;
  }

  /** There are no faults until the first write has succeeded. */
  #warmUp(): void {
    const there = this.#pass(
      30_000,
      () => this.referee.leader() !== undefined && this.truth.appliedIndex > this.options.voters,
    );
    claim(there, "P21: no leader appeared in a cluster without faults");
  }

  #startLoadAndFaults(): void {
    const { migration, standby } = this.options;
    this.#standby?.start();
    if (migration) this.#migrate();
    else this.#load();
    this.faults.start();
    if (migration) return;
    if (!standby) this.#startAdministrators();
    this.#quotas?.start();
  }

  #migrate(): void {
    this.#migration = new SimulatedMigration({
      options: this.options,
      clock: this.clock,
      truth: this.truth,
      leases: this.leases,
      serving: () => this.#serving(),
      hosts: () => this.hosts,
      began: () => {
        this.#load();
        this.#quotas?.start();
        if (!this.#migration!.resets) return;
        this.#backups?.start();
        this.watchers.start();
      },
      ended: () => this.#startAdministrators(),
      trace: (what) => this.trace(undefined, `migration: ${what}`),
      fail: (error) => this.fail(error),
    });
    this.#migration.start();
  }

  #startAdministrators(): void {
    if (this.#hasUsers) this.users.start();
    else if (this.options.safeguards && this.#recorder === undefined) this.safeguards.start();
    this.#restores?.start();
  }

  #compareHashes(): void {
    this.clock.after(hashIntervalMs, () => {
      const serving = this.#serving();
      const at = this.#clientRng.below(Math.max(1, serving.length));
      // Compares two members at a time. Over many runs every pair is compared.
      this.#guarded(() => hashesAgree([...serving.slice(at), ...serving.slice(0, at)].slice(0, 2)));
      this.#compareHashes();
    });
  }

  #stopFaults(): void {
    this.faults.stop();
    this.#migration?.stopFaults();
    this.#standby?.stopFaults();
    this.#restores?.stop();
    this.#encryption?.stop();
    this.#quotas?.heal();
    this.#backups?.stopFaults();
    this.links.options = {
      delayMinMs: 0.2,
      delayMeanMs: 0.5,
      lossPermille: 0,
      repeatPermille: 0,
      overtakePermille: 0,
      capacity: 10_000,
      pieceBytes: 1_000_000,
    };
  }

  #heal(): void {
    this.trace(undefined, "everything heals");
    this.#stopFaults();
    const startAll = (): void => {
      for (const host of this.hosts) this.startHost(host);
      this.#upgradeRefused();
      if (!this.#isQuiet) this.clock.after(100, startAll);
    };
    startAll();
    const healedAtMs = this.clock.monotonicMs();
    this.#mustCome("a leader", () => this.referee.leader() !== undefined);
    this.#mustCome("every member serves", () =>
      this.#belonging().every(({ services }) => services !== undefined),
    );
    this.#mustCome("the end of the migration", () => this.#migration?.isDone ?? true);
    this.#standby?.finish();
    // A standby without a complete copy cannot be promoted. It accepts no writes, and expires no leases.
    const isWritable = !this.truth.standby.isActive;
    // With the smallest appends, a cluster may commit less than the clients offer, and would never clear a backlog.
    const hasBacklog = this.#belonging().some(({ member }) => {
      const { lastIndex = 0, commit = 0 } = member?.raft.briefStatus() ?? {};
      return lastIndex - commit > backlogEntriesMax;
    });
    if (hasBacklog) this.#loaded = false;
    if (isWritable) for (const host of this.#belonging()) this.#mustWrite(host);
    this.#loaded = false;
    this.users.stop();
    this.safeguards.stop();
    this.#hashChecks?.stop();
    this.watchers.stop();
    this.trace(
      undefined,
      `writes succeed everywhere, ${Math.round(this.clock.monotonicMs() - healedAtMs)} ms later`,
    );
    this.#mustCome("the outcome of each restore", () => this.#restores?.areReported ?? true);
    this.#restores?.allowCleanup();
    this.#mustCome("restores are cleaned up", () => this.#restores?.areCleanedUp ?? true);
    this.#mustCome("re-encryption is done", () => this.#encryption?.areDone ?? true);
    if (isWritable) this.#awaitLeaseExpiry();
    this.#backups?.finish(() => this.#mustWrite(this.#belonging()[0]!));
    if (this.options.priorities.length > 0) this.#settleLeadership();
    this.#mustCome("all members are at the same entry", () => this.#converged());
    this.#mustCome("watchers have seen everything", () => this.watchers.caughtUp);
    this.#mustCome("nobody waits", () =>
      this.#belonging().every(({ member }) => member?.counters().proposalsPending === 0),
    );
    // The last requests may have been applied after the first check, and a member
    // may apply them a moment later.
    this.#mustCome("all members are still at the same entry", () => this.#converged());
    this.#isQuiet = true;
    this.watchers.finish();
    finalChecks(this.truth, this.#belonging());
    for (const { member } of this.#belonging()) this.#quotas?.recount(member!);
    if (this.#recorder === undefined) return;
    const { problems, counts } = checkByRevision(this.#recorder.history(this.truth));
    this.#judged = counts;
    claim(problems.length === 0, () => `P2 (whole history): ${problems.slice(0, 3).join("\n")}`);
  }

  #awaitLeaseExpiry(): void {
    const longestMs = (this.leases.longestMs * 1.3 + 5 * this.options.electionTimeoutMs) * 1.3;
    this.#pass(longestMs + 5_000, () => this.leases.leftOver().length === 0);
    const left = this.leases.leftOver();
    claim(left.length === 0, () => `P15: leases ${left} are not revoked though nobody renews them`);
  }

  #settleLeadership(): void {
    const members = () => this.#belonging().map(({ member }) => member);
    const isSettled = () => leadsWithHighestPriority(members());
    claim(
      this.#pass(settleMs, isSettled),
      () => `the leader lacks the highest priority; ${this.#situation()}`,
    );
    const hasMoved = this.#pass(3_000, () => !isSettled());
    claim(!hasMoved, () => `leadership has left the highest priority; ${this.#situation()}`);
  }

  #judged: Readonly<Record<string, number>> = {};

  #isQuiet = false;

  /** Returns the hosts whose members are in the applied configuration. */
  #belonging(): SimulatedHost[] {
    return this.hosts.filter(({ id }) => id !== undefined && this.#members.has(id));
  }

  #converged(): boolean {
    const belonging = this.#belonging();
    return (
      belonging.length === this.#members.size &&
      belonging.every(({ member }) => member?.state.appliedIndex === this.truth.appliedIndex)
    );
  }

  /** P21: the condition must become true within a limited time. */
  #mustCome(what: string, condition: () => boolean): void {
    const came = this.#pass(livenessMs, condition);
    claim(
      came,
      () => `P21: ${what}: not within ${livenessMs / 1_000} s after everything healed; ${this.#situation()}`,
    );
  }

  #situation(): string {
    return this.#belonging()
      .map((host) => {
        const status = this.referee.status(host);
        if (status === undefined) return `${host.name} ${host.state}`;
        const { role, term, applied, commit, lastIndex } = status;
        return `${host.name} ${role} t${term} ${applied}/${commit}/${lastIndex}`;
      })
      .join(", ");
  }

  #mustWrite(host: SimulatedHost): void {
    let done = false;
    const write = (): void => {
      if (done) return;
      this.clock.after(500, write);
      host.enter(host.life, () => {
        if (host.services === undefined) return;
        const operation = this.#operation(host, "put");
        this.#asking = operation;
        this.operations.put(operation, "k00", `final ${operation.number} of ${host.name}`).then(
          () => {
            if (operation.state === "done") done = true;
          },
          (error: unknown) => this.fail(error),
        );
        this.#asking = undefined;
      });
    };
    write();
    // The member may be removed meanwhile, by a request from before the faults ended.
    this.#mustCome(`a write at ${host.name}`, () => done || !this.#belonging().includes(host));
    done = true;
  }

  #counts(): Record<string, number> {
    const counts: Record<string, number> = {};
    const add = (
      prefix: string,
      from: Readonly<Record<string, number>> | ReadonlyMap<string, number>,
    ): void => {
      const entries = from instanceof Map ? from.entries() : Object.entries(from as Record<string, number>);
      for (const [name, count] of entries) if (count > 0) counts[`${prefix}: ${name}`] = count;
    };
    add("fault", this.faults.counts);
    add("consensus", { ...this.referee.counts });
    add("users", this.users.counts);
    add("safeguards", this.safeguards.counts);
    add("saved index", savesIndex(this.options.seed) ? this.#savedIndexes.counts : {});
    add("quota", this.#quotas?.counts ?? {});
    add("rows", mixesRowForms(this.options.seed) ? this.#rowForms.counts : {});
    add("hash check", this.#hashChecks?.counts ?? {});
    add("backup", { ...this.#backups?.counts, ...this.#backups?.judge.counts });
    add("encryption", this.#encryption?.counts ?? {});
    add("restore", this.#restores?.counts ?? {});
    add("migration", { ...this.#migration?.counts, ...this.truth.migration.counts });
    add("standby", this.#standby?.counts ?? {});
    add("watch", this.watchers.counts);
    add("lease", this.leases.counts);
    add("history", this.#judged);
    add("disk", { overtakenSyncs: this.hosts.reduce((sum, { disk }) => sum + disk.overtakenSyncs, 0) });
    add("network", this.links.counts);
    add("refusal", this.operations.counts.refusals);
    const { reads, writes, stale } = this.operations.counts;
    add("load", { reads, writes, stale, entries: this.truth.appliedIndex, revisions: this.truth.revision });
    return counts;
  }
}
