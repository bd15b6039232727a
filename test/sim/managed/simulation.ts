/**
 * One run of machines in managed mode. They start empty, and an operator scales or changes members by name. When the faults have
 * ended, the cluster must reach its intended size with voters only, and hold every acknowledged write.
 */
import { create } from "@bufbuild/protobuf";
import { setRandomSeed } from "bun:jsc";
import { ownCall } from "../../../src/api/plain-call";
import { StoreError } from "../../../src/base/errors";
import { hexId, type MemberId } from "../../../src/base/ids";
import { SeededRng } from "../../../src/base/rng";
import type { Member } from "../../../src/member/member";
import { PutRequestSchema, RangeRequestSchema } from "../../../src/proto/gen/etcd/rpc_pb";
import { managedKind } from "../../../src/state/managed-record";
import { receiptsKind } from "../../../src/state/receipts-record";
import { VirtualClock } from "../clock";
import { recordResponse } from "../contents";
import { PowerCutError } from "../disk";
import { finalChecks } from "../final-checks";
import type { SimulatedHost } from "../host";
import { Links } from "../links";
import { Referee } from "../referee";
import { listen } from "../taps";
import { emitUnhandledRejections } from "../traps";
import { Truth } from "../truth";
import { claim, textOf, Violation } from "../violation";
import { ManagedJudge } from "./judge";
import { dataDirectory, logDirectory, Machine, type MachineSurroundings } from "./machine";
import { MachineNetwork } from "./network";
import { OldCopies } from "./old-copies";
import type { ManagedRunOptions } from "./options";

export const machineCount = 5;
/** Time in which a member waits for its back-off is not counted. */
const convergenceMs = 120_000;
const eventsMax = 3_000_000;

/** What the faults want to know. Scripts have none. */
export interface FaultListener {
  stepTaken(machine: Machine): void;
  crashed(machine: Machine): void;
  retired(machine: Machine): void;
}

export class ManagedSimulation {
  /** Set by a story that runs two clusters. Otherwise the condition `peers` must never fail. */
  mayHaveForeignPeers = false;
  /** False while only members are forced that must refuse it. */
  mayForce = true;
  readonly clock = new VirtualClock();
  readonly machines: Machine[] = [];
  readonly network: MachineNetwork;
  readonly judge = new ManagedJudge((what) => this.count(what));
  readonly oldCopies = new OldCopies(this.judge, this.machines);
  readonly counts: Record<string, number> = {};
  readonly options: ManagedRunOptions;
  /** The size that the operator wants. As in a StatefulSet, the machines below it are kept running. */
  replicas: number;
  /** The wanted machines, if members are changed by name. The operator then neither scales nor stops any. */
  chosen: readonly Machine[] | undefined;
  listener: FaultListener | undefined;
  /**
   * Machines that leave the checked history through a forced recovery. They get no load, and are not checked. If any
   * is left at the end, the final checks are skipped.
   */
  readonly forked = new Set<Machine>();
  /** No client writes until then. */
  quietUntilMs = 0;
  events = 0;
  answered = 0;
  hash = 0x811c9dc5;
  readonly acknowledged: string[] = [];
  #truth = new Truth();
  #referee: Referee;
  readonly #rng: SeededRng;
  readonly #traceLine: ((line: string) => void) | undefined;
  /** The id that the referee knows of each host. */
  readonly #refereed = new WeakMap<SimulatedHost, MemberId>();
  /** Machines that are deployed, and when each may start again. */
  readonly #startAtMs = new Map<Machine, number>();
  #current: SimulatedHost | undefined;
  #hasMoved = false;
  #failure: { readonly error: unknown } | undefined;
  #wantsPause = false;
  #isOperatorBusy = false;
  #isLoaded = true;

  constructor(options: ManagedRunOptions, trace?: (line: string) => void) {
    this.options = options;
    this.replicas = options.size;
    this.#traceLine = trace;
    this.#rng = new SeededRng(options.seed).fork(1);
    this.#referee = this.#newReferee();
    const links = new Links(this.clock, this.#rng.fork(2), options.link, {
      leaves: (message) =>
        this.#checked(() => {
          this.#referee.leaves(this.#current!, message);
          this.oldCopies.checkMessage(this.#current!, message);
        }),
      arrives() {},
      arrived() {},
    });
    this.network = new MachineNetwork(this.clock, this.#rng.fork(3), links, this.machines, options);
    const around = this.#surroundings(links);
    for (let number = 0; number < machineCount; number++)
      this.machines.push(new Machine(number, around, this.#rng.fork(100 + number)));
  }

  #newReferee(): Referee {
    const mayBeOutdated = ({ number, id }: SimulatedHost) => this.machines[number]!.restoredId === id;
    return new Referee(this.#truth, (host, what) => this.trace(host, what), mayBeOutdated);
  }

  #surroundings(links: Links): MachineSurroundings {
    const { clock, options, judge, network } = this;
    return {
      clock,
      options,
      network: links,
      run: (host, work) => {
        this.#current = host;
        this.#guarded(work);
      },
      trace: (host, what) => this.trace(host, what),
      // The operator lowers the flag only after scaling down has completed. A surplus machine keeps its old flag.
      flagOf: ({ number }) => {
        const last = this.machines.findLastIndex((machine) => judge.idAt(machine) !== undefined);
        return Math.max(this.replicas, judge.record?.size ?? 0, last + 1, number + 1);
      },
      discover: (machine, flag) => {
        const deployed = Math.max(...[...this.#startAtMs.keys()].map(({ number }) => number + 1));
        return network.discover(machine, options.usesDns ? deployed : flag);
      },
      request: (from, url, body) => network.request(from, url, body),
      starting: (machine, identity) => {
        // A founder outside managed mode may have died while it created its log, and then starts again with a new one.
        const hasNeverRun = identity === undefined && machine.host.id === undefined;
        if (hasNeverRun) this.#referee.restarted(machine.host, true);
        if (identity === undefined || this.forked.has(machine)) return;
        claim(
          !machine.isForced || this.mayForce,
          () => `${machine.name} is forced beside a working majority`,
        );
        const hadLeader = this.#referee.counts.leaderships > 0;
        if (judge.clusterStarts(identity.clusterId, hadLeader, this.machines)) {
          this.#truth = new Truth();
          this.#referee = this.#newReferee();
        }
        judge.memberStarts(machine, identity.memberId);
        this.#referee.restarted(machine.host, this.#refereed.get(machine.host) !== identity.memberId);
        this.#refereed.set(machine.host, identity.memberId);
      },
      restoring: (machine, clusterId, point) =>
        this.#guarded(() => judge.memberRestores(machine, clusterId, point)),
      started: (machine, member) => {
        this.#hasMoved = true;
        if (machine.hostName !== undefined && member.options.name !== machine.name)
          this.#fail(new Violation(`${machine.name} is renamed to ${member.options.name}`));
        network.applyCuts();
        this.trace(machine.host, `runs as ${hexId(member.id)}`);
      },
      diskCall: (machine, call, path) => {
        if (call === "rename" && path === logDirectory) {
          this.#checked(() => judge.logSetAside(machine));
          machine.logLost();
        }
        if (call === "rename" && /state-\d+$/.test(path)) machine.host.databases.forget(path);
        if (call === "removeTree" && path.includes("set-aside"))
          this.#checked(() => judge.setAsideDeleted(machine));
        if (call === "rename" && path.endsWith("managed.json.tmp")) this.listener?.stepTaken(machine);
      },
      retired: (machine, cause) => {
        this.count(`retired: ${cause}`);
        const isIntact = !judge.faulty.has(machine) && machine.restoredId !== machine.host.id;
        if (cause === "rolled-back" && isIntact)
          this.#fail(new Violation(`R18: ${machine.name} is called outdated although its volume is intact`));
        this.listener?.retired(machine);
      },
      failed: (machine, error) => {
        if (machine.host.disk.isCut) return;
        this.#fail(
          error instanceof Violation ? error : new Violation(`${machine.name} exits: ${textOf(error)}`),
        );
      },
    };
  }

  /** Starts the machines and the load, runs `script`, and ends all faults. Throws if a check fails. */
  play(script: () => void): void {
    using cleanup = new DisposableStack();
    this.#begin(cleanup);
    script();
    if (this.forked.size === 0) this.#converge();
  }

  /** Like {@link play}, with `faults` for `durationMs`. An unhandled rejection is a violation. */
  async run(faults: { start(): void; stop(): void }, durationMs: number): Promise<void> {
    using cleanup = new DisposableStack();
    const unhandled = (error: unknown): void => {
      if (!(error instanceof PowerCutError))
        this.#fail(new Violation(`unhandled rejection: ${textOf(error)}`));
    };
    process.on("unhandledRejection", unhandled);
    try {
      this.#begin(cleanup);
      faults.start();
      const endMs = this.clock.monotonicMs() + durationMs;
      while (this.clock.monotonicMs() < endMs) {
        this.#passSlice(endMs);
        await emitUnhandledRejections();
      }
      faults.stop();
      if (this.forked.size === 0) this.#converge();
    } finally {
      await emitUnhandledRejections();
      process.off("unhandledRejection", unhandled);
    }
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  #begin(cleanup: DisposableStack): void {
    setRandomSeed(this.options.seed);
    cleanup.defer(this.#listen());
    cleanup.defer(() => {
      for (const { host } of this.machines) host.dispose();
    });
    this.#operate();
    this.#load();
  }

  /** Lets time pass. Returns true as soon as `until` does. */
  pass(durationMs: number, until: () => boolean = () => false): boolean {
    const endMs = this.clock.monotonicMs() + durationMs;
    while (this.clock.monotonicMs() < endMs) {
      if (until()) return true;
      this.#passSlice(endMs);
    }
    return until();
  }

  #passSlice(endMs: number): void {
    const sliceEndMs = Math.min(endMs, this.clock.monotonicMs() + 50);
    while (this.#step(sliceEndMs));
    this.clock.run(sliceEndMs - this.clock.monotonicMs());
  }

  #step(untilMs: number): boolean {
    this.#current = undefined;
    if (!this.clock.step(untilMs)) return false;
    this.events++;
    claim(this.events < eventsMax, "P21: the members spin");
    const host = this.#current as SimulatedHost | undefined;
    if (host?.disk.isCut === true) {
      this.count("deaths at a disk operation");
      this.restart(this.machines[host.number]!, true, this.#rng.below(3_000));
    } else if (host !== undefined && this.#hasMoved) {
      this.#checked(() => this.#referee.observe(host));
      this.hash = Math.imul(this.hash ^ (this.clock.monotonicMs() * 1_000) ^ host.number, 0x01000193);
    }
    this.#hasMoved = false;
    if (this.#failure !== undefined) throw this.#failure.error;
    return true;
  }

  #guarded(work: () => void): void {
    try {
      work();
    } catch (error) {
      if (this.#current?.disk.isCut !== true || error instanceof Violation) this.#fail(error);
    }
  }

  #checked(check: () => void): void {
    if (this.#current === undefined || !this.forked.has(this.machines[this.#current.number]!))
      this.#guarded(check);
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
  }

  #listen(): () => void {
    const host = (): SimulatedHost => this.#current!;
    const nowMs = () => this.clock.monotonicMs();
    const stepTaken = () => this.listener?.stepTaken(this.machines[host().number]!);
    return listen({
      ready: (ready) => {
        this.#hasMoved = true;
        this.#checked(() => this.#referee.ready(host(), ready));
      },
      // A log that is being created has no member yet.
      logOpened: (log) => this.#ofMember(() => this.#referee.logOpened(host(), log)),
      appended: (_log, batch) => this.#ofMember(() => this.#referee.given(host(), batch)),
      durable: (_log, batch) =>
        this.#ofMember(() => {
          this.#referee.durable(host(), batch);
          const machine = this.machines[host().number]!;
          machine.durableCommit = Math.max(
            machine.durableCommit,
            batch.hardState?.commit ?? 0,
            batch.snapshot?.index ?? 0,
          );
        }),
      applied: (_state, index, term, command, result, changes) =>
        this.#checked(() => {
          this.#hasMoved = true;
          const step = this.#truth.applied(index, term, command, result, changes, nowMs(), host().name);
          const operation = step?.command?.operation;
          if (operation?.case !== "record" || result.kind !== "record") return;
          if (operation.value.kind === receiptsKind.id)
            this.oldCopies.recorded(index, operation.value.value!);
          if (operation.value.kind !== managedKind.id) return;
          this.judge.recordChanged(operation.value.value!, nowMs());
          this.trace(
            host(),
            `record: ${JSON.stringify({ ...this.judge.record, steps: this.judge.record!.steps.at(-1) })}`,
          );
          stepTaken();
        }),
      configurationApplied: (_state, index, _term, change, isMade) =>
        this.#checked(() => {
          this.#hasMoved = true;
          if (!this.#truth.configurationApplied(index, change, host().name) || !isMade) return;
          this.trace(host(), `${change.type} ${hexId(change.memberId)} at ${index}`);
          this.judge.configurationChanged(change, index, nowMs());
          stepTaken();
        }),
      replaced() {},
      lessorPromoted() {},
      leaseRenewed() {},
    });
  }

  #ofMember(work: () => void): void {
    if (this.machines[this.#current!.number]!.hasOpenMember) this.#checked(work);
  }

  count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
  }

  trace(host: SimulatedHost | undefined, what: string): void {
    const at = (this.clock.monotonicMs() / 1_000).toFixed(3).padStart(9);
    this.#traceLine?.(`${at} ${host?.name ?? "--"} ${what}`);
  }

  // The operator.

  leader(): Machine | undefined {
    const host = this.#referee.leader();
    return this.machines.find((machine) => machine.host === host && machine.member !== undefined);
  }

  get #wanted(): readonly Machine[] {
    return this.chosen ?? this.machines.slice(0, this.replicas);
  }

  isDeployed(machine: Machine): boolean {
    return this.#startAtMs.has(machine);
  }

  /** Ends the process, if it runs. It starts again after `downMs`. */
  restart(machine: Machine, powerFails: boolean, downMs: number): void {
    if (machine.host.state !== "down") {
      this.trace(machine.host, powerFails ? "loses power" : "is killed");
      machine.crash(powerFails);
      this.listener?.crashed(machine);
    }
    if (this.isDeployed(machine)) this.#startAtMs.set(machine, this.clock.monotonicMs() + downMs);
  }

  scale(size: number): void {
    this.trace(undefined, `the operator scales to ${size}`);
    this.replicas = size;
  }

  setPaused(isPaused: boolean): void {
    this.#wantsPause = isPaused;
  }

  /** Calls the running member of `machine`. Refusals are ignored. */
  ask(machine: Machine, call: (member: Member) => Promise<unknown>): void {
    const { host, member } = machine;
    if (member === undefined) return;
    const attempt = async (): Promise<unknown> => (member.stopping ? undefined : call(member));
    const failed = (error: unknown): void => {
      if (!(error instanceof StoreError) && machine.member === member && !host.disk.isCut) this.#fail(error);
    };
    this.clock.after(
      0,
      () => host.member === member && host.enter(host.life, () => void attempt().catch(failed)),
    );
  }

  #someServing(): Machine | undefined {
    const serving = this.machines.filter((one) => one.member !== undefined && !this.forked.has(one));
    return serving[this.#rng.below(Math.max(1, serving.length))];
  }

  /** Keeps the deployed machines running, and repeats the operator's commands until they have had their effect. */
  #operate(): void {
    this.clock.after(200, () => this.#operate());
    const nowMs = this.clock.monotonicMs();
    const { judge } = this;
    const { record } = judge;
    for (const machine of this.machines) {
      const { host } = machine;
      const peers = machine.member?.conditions.list().find(({ name }) => name === "peers");
      claim(
        peers?.state !== "failed" || this.mayHaveForeignPeers,
        () => `a false alarm on ${machine.name}: ${peers?.text}`,
      );
      const isNeeded = this.#wanted.includes(machine);
      if (isNeeded && !this.isDeployed(machine)) this.#startAtMs.set(machine, nowMs + this.#rng.below(4_000));
      const isSurplus = !isNeeded && !this.chosen && record?.size === this.replicas && !record.isShrinking;
      const isConverted = !machine.isManaged && this.leader() !== undefined && this.#rng.below(10) === 0;
      // Surplus machines keep their volumes, and often run for a while.
      const isLast = !this.machines.slice(machine.number + 1).some((later) => this.isDeployed(later));
      if (isSurplus && isLast && this.#rng.below(50) === 0 && this.#startAtMs.delete(machine))
        this.restart(machine, false, 0);
      else if (isConverted && host.state === "up") {
        machine.isManaged = true;
        this.restart(machine, false, 500);
      } else if (host.state === "down" && nowMs >= (this.#startAtMs.get(machine) ?? Infinity)) host.start();
      // A snapshot from the leader replaces a damaged database.
      if (machine.member !== undefined && machine.member.health.damage.current === undefined)
        machine.latentDamage = undefined;
      const isRepaired =
        judge.isVoter(machine) && this.#isInSync(machine) && machine.latentDamage !== host.id;
      const isRemoved = this.options.changesByName && !isNeeded;
      const isGone = record !== undefined && (isSurplus || isRemoved) && judge.idAt(machine) === undefined;
      if (isRepaired || isGone) judge.faulty.delete(machine);
    }
    const machine = this.#someServing();
    if (record === undefined || machine === undefined || this.#isOperatorBusy) return;
    const [size, isPaused] = [this.replicas, this.#wantsPause];
    if (record.isPaused !== isPaused) this.ask(machine, ({ managed }) => managed.setPaused(isPaused));
    else if (record.size !== size && !this.chosen) this.ask(machine, ({ managed }) => managed.scale(size));
    else return;
    this.#isOperatorBusy = true;
    this.clock.after(1_000, () => (this.#isOperatorBusy = false));
  }

  #isInSync({ member }: Machine): boolean {
    return member !== undefined && member.state.appliedIndex >= this.#truth.committedIndex;
  }

  #load(): void {
    this.clock.after(this.#rng.below(2_000 / this.options.putsPerSecond), () => {
      if (!this.#isLoaded) return;
      this.#load();
      const machine = this.#someServing();
      if (machine !== undefined && this.clock.monotonicMs() >= this.quietUntilMs) this.#put(machine);
    });
  }

  #put(machine: Machine): void {
    const key = `key-${this.answered++}`;
    const request = create(PutRequestSchema, { key: Buffer.from(key), value: Buffer.from(machine.name) });
    this.ask(machine, async () => {
      recordResponse(await machine.host.services!.kv.put(request, ownCall));
      this.acknowledged.push(key);
    });
  }

  // The end of a run.

  /** Whether exactly the wanted machines are intact voters, and nothing is left to do. */
  isSettled(): boolean {
    const { judge } = this;
    const { record } = judge;
    const wanted = this.#wanted;
    return (
      record?.size === wanted.length &&
      !record.isShrinking &&
      record.joins.length === 0 &&
      judge.members.size === wanted.length &&
      wanted.every(
        (machine) =>
          judge.isVoter(machine) &&
          !judge.faulty.has(machine) &&
          !machine.host.disk.list(dataDirectory).some((name) => /^set-aside-\d+$/.test(name)),
      )
    );
  }

  #converge(): void {
    this.trace(undefined, "everything heals");
    const { network, machines } = this;
    network.heal();
    network.dnsFaults.clear();
    network.isNoisy = false;
    this.#wantsPause = false;
    this.#isLoaded = false;
    for (const machine of machines) {
      machine.host.resume();
      if (this.isDeployed(machine)) this.#startAtMs.set(machine, 0);
    }
    // A change by name may still be on its way.
    if (this.options.changesByName) this.pass(20_000);
    const isDone = () => this.isSettled() && this.#wanted.every((machine) => this.#isInSync(machine));
    for (let leftMs = convergenceMs; !this.pass(1_000, isDone);) {
      const waiting = this.#waiting();
      if (!waiting.includes("was repaired recently")) leftMs -= 1_000;
      claim(leftMs > 0, `P21: the cluster does not converge: ${waiting}`);
    }
    const wanted = this.#wanted;
    const before = this.acknowledged.length;
    for (let attempt = 0; this.acknowledged.length === before; attempt++) {
      claim(attempt < 60, "P21: the cluster accepts no write");
      this.#put(wanted[attempt % wanted.length]!);
      this.pass(1_000, () => this.acknowledged.length > before);
    }
    const isEqual = () =>
      wanted.every(({ member }) => member?.state.appliedIndex === this.#truth.appliedIndex);
    claim(
      this.pass(convergenceMs, () => isDone() && isEqual()),
      "P21: the members do not catch up",
    );
    for (const { name, member } of wanted) {
      const isLost = (key: string) =>
        member!.state.keys.range(create(RangeRequestSchema, { key: Buffer.from(key) })).count === 0;
      const lost = this.acknowledged.find(isLost);
      claim(lost === undefined, () => `P1: ${name} lacks the acknowledged write of ${lost}`);
    }
    if (this.options.changesByName) this.#checkWarnings(wanted);
    finalChecks(
      this.#truth,
      wanted.map(({ host }) => host),
    );
  }

  /** Stale flags must cause a warning exactly if they would let a minority form a cluster, or would block a recovery. */
  #checkWarnings(wanted: readonly Machine[]): void {
    const isExposed = wanted.some(
      ({ firstFlags }) =>
        firstFlags!.peers.length === firstFlags!.size && 2 * firstFlags!.size <= wanted.length,
    );
    const describesCluster = ({ firstFlags }: Machine) =>
      firstFlags!.size === wanted.length &&
      new Set(firstFlags!.peers).symmetricDifference(new Set(wanted)).size === 0;
    const isRecoveryBlocked = this.options.restores === true && !wanted.every(describesCluster);
    const peersOf = ({ member }: Machine) => member!.conditions.list().find(({ name }) => name === "peers");
    claim(
      this.pass(90_000, () => wanted.every((machine) => peersOf(machine)?.state === "verified")),
      "the peers are not verified although all members run",
    );
    this.pass(3_000);
    let warnings: string[] | undefined;
    this.ask(this.leader()!, async ({ managed }) => {
      const waiting = await managed.waitingInCluster();
      warnings = waiting.flatMap(({ reason, message }) => (reason === "size-mismatch" ? message : []));
    });
    this.pass(5_000, () => warnings !== undefined);
    for (const [subject, isDue] of [
      ["a second cluster", isExposed],
      ["--restore-from", isRecoveryBlocked],
    ] as const) {
      const isWarned = warnings?.some((message) => message.includes(subject));
      claim(isWarned === isDue, `the warning about ${subject} is ${isDue ? "missing" : "unfounded"}`);
    }
  }

  #waiting(): string {
    const messages = this.machines.flatMap(({ name, node, member }) =>
      [node?.waiting, ...(member?.managed.waiting ?? [])].flatMap((one) =>
        one ? [`${name}: ${one.message}`] : [],
      ),
    );
    return messages.join("; ");
  }
}
