/**
 * The random faults of a run in managed mode. Disks are harmed only within what managed mode promises to survive: a
 * minority at a time, and a rollback only if a leader or the recorded receipts can detect it.
 */
import { newestLevel } from "../../../src/base/feature-level";
import type { Rng } from "../../../src/base/rng";
import { DatabaseDamagedError } from "../../../src/storage/jobs/job-thread";
import { dataDirectory, logDirectory, type Machine, urlOf, type VolumeImage } from "./machine";
import { NamedOperator } from "./named-operator";
import type { ManagedFault } from "./options";
import { machineCount, type ManagedSimulation } from "./simulation";

/** A request to scale may take effect this long after it was sent. */
const scaleDelayMsMax = 20_000;
const notePath = `${dataDirectory}/managed.json`;

export class ManagedFaults {
  readonly #simulation: ManagedSimulation;
  readonly #rng: Rng;
  readonly #images = new Map<Machine, VolumeImage>();
  #recentSizes: { readonly size: number; readonly atMs: number }[] = [];
  readonly #operator: NamedOperator | undefined;
  /** The machine whose rollback is not detected yet. No other fault happens meanwhile. */
  #undetected: Machine | undefined;
  /** No fault happens before this time, because a machine must hear from the cluster. */
  #calmUntilMs = 0;
  /** The machines that will die at a disk operation. */
  readonly #doomed = new Set<Machine>();
  #isStopped = false;

  constructor(simulation: ManagedSimulation, rng: Rng) {
    this.#simulation = simulation;
    this.#rng = rng;
    this.#operator = simulation.options.changesByName ? new NamedOperator(simulation, rng) : undefined;
    simulation.mayForce = false;
    if (simulation.options.upgrades)
      for (const machine of simulation.machines) this.#later(25_000, () => this.#upgrade(machine));
  }

  #upgrade(machine: Machine): void {
    const simulation = this.#simulation;
    if (machine.newestLevel === newestLevel) return;
    if (this.#isPaused) return this.#later(2_000, () => this.#upgrade(machine));
    machine.newestLevel = newestLevel;
    simulation.count("fault: upgrade");
    simulation.restart(machine, false, this.#rng.below(1_000));
  }

  /** True while the last fault must not be disturbed. */
  get #isPaused(): boolean {
    return this.#undetected !== undefined || this.#simulation.clock.monotonicMs() < this.#calmUntilMs;
  }

  start(): void {
    const { clock, options } = this.#simulation;
    clock.after(this.#rng.below(2 * options.faultGapMs), () => {
      if (this.#isStopped) return;
      // Few faults can hit a cluster of one or two, so it grows soon.
      const isSmall = this.#simulation.replicas < 3 && options.faults.includes("scale");
      const grows = isSmall && this.#rng.below(2) === 0;
      // It takes several changes until a list is stale, and a calm cluster to try it.
      const named = options.changesByName && this.#rng.below(3) > 0 ? this.#namedFault() : undefined;
      const fault = named ?? (grows ? "scale" : this.#pick(options.faults));
      if (options.faults.length > 0) this.#inject(fault, this.#pick(this.#present()));
      this.start();
    });
  }

  #namedFault(): ManagedFault {
    const hasStaleList = this.#present().some((machine) => this.#listsNoMember(machine));
    return hasStaleList ? this.#pick(["scale", "force", "wipe", "wipe"] as const) : "scale";
  }

  #listsNoMember(machine: Machine): boolean {
    const { judge } = this.#simulation;
    const isFormer = (peer: Machine) => peer === machine || judge.idAt(peer) === undefined;
    return judge.members.size > 1 && machine.firstFlags?.peers.every(isFormer) === true;
  }

  stop(): void {
    this.#isStopped = true;
    for (const { host } of this.#doomed) host.disk.cutPowerAfter(Number.POSITIVE_INFINITY);
  }

  /** Called after each automatic step of `machine`. Sometimes interrupts it or a peer right there. */
  stepTaken(machine: Machine): void {
    const { clock, options } = this.#simulation;
    if (this.#rng.below(100) >= options.stepFaultPercent) return;
    const fault = this.#pick([
      "crash",
      "powerCut",
      "diskStep",
      "diskStep",
      "partition",
      "wipe",
      "rollBack",
    ] as const);
    const victim = this.#rng.below(2) === 0 ? machine : this.#pick(this.#present());
    if (options.faults.includes(fault)) clock.after(this.#rng.below(20), () => this.#inject(fault, victim));
  }

  /** Called when a process has ended. */
  crashed(machine: Machine): void {
    this.#doomed.delete(machine);
    if (machine.newestLevel < newestLevel && this.#rng.below(2) === 0) machine.newestLevel = newestLevel;
    if (this.#isStopped || !this.#simulation.options.faults.includes("rollBack")) return;
    if (!this.#images.has(machine) || this.#rng.below(3) === 0) this.#images.set(machine, machine.image());
  }

  retired(machine: Machine): void {
    if (this.#undetected === machine) this.#undetected = undefined;
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#rng.below(Math.max(1, items.length))]!;
  }

  #present(): Machine[] {
    return this.#simulation.machines.filter((machine) => this.#simulation.isDeployed(machine));
  }

  #later(withinMs: number, work: () => void): void {
    this.#simulation.clock.after(this.#rng.below(withinMs), work);
  }

  #inject(fault: ManagedFault, machine: Machine): void {
    const simulation = this.#simulation;
    if (this.#isStopped || this.#isPaused) return;
    const detail = this.#cause(fault, machine);
    if (detail === false) return;
    const name = detail === true ? fault : `${fault}: ${detail}`;
    simulation.trace(machine.host, `FAULT ${name}`);
    simulation.count(`fault: ${name}`);
  }

  /** Returns false if the fault is not possible now, and a text if it has several forms. */
  #cause(fault: ManagedFault, machine: Machine): boolean | string {
    const simulation = this.#simulation;
    const { network } = simulation;
    const rng = this.#rng;
    const { host } = machine;
    switch (fault) {
      case "crash":
      case "powerCut": {
        const victims = rng.below(6) === 0 ? this.#present() : [machine];
        for (const victim of victims) simulation.restart(victim, fault === "powerCut", rng.below(6_000));
        return victims.length > 1 ? "all" : true;
      }
      case "diskStep":
        return this.#doom(machine);
      case "freeze":
        host.pause();
        this.#later(5_000, () => host.resume());
        return true;
      case "partition":
        if (network.isPartitioned) return false;
        network.isolate([machine, ...this.#present().filter(() => rng.below(4) === 0)], rng.below(4) === 0);
        this.#later(12_000, () => network.heal());
        return simulation.judge.record === undefined
          ? "while forming"
          : this.#isRepairing()
            ? "during a join"
            : true;
      case "dns":
        return this.#spoilDns();
      case "wipe":
        return this.#wipe(machine);
      case "damage":
        return this.#damage(machine);
      case "rollBack":
        return this.#rollBack(machine);
      case "scale": {
        if (simulation.judge.record === undefined) return false;
        if (this.#operator !== undefined) return this.#operator.change();
        const size = this.#pick([1, 2, 3, 3, 3, 4, 5, 5]);
        const before = simulation.replicas;
        const atMs = simulation.clock.monotonicMs();
        this.#recentSizes.push({ size: Math.min(size, before), atMs });
        simulation.scale(size);
        if (size > before && !network.isPartitioned && rng.below(2) === 0) {
          // The new machines are empty and may be a majority, so they must not conclude that there is no cluster.
          network.isolate(simulation.machines.slice(before));
          simulation.clock.after(10_000 + rng.below(15_000), () => network.heal());
          return "up, with the new machines cut off";
        }
        return size === before ? "same" : size > before ? "up" : "down";
      }
      case "pause":
        if (simulation.judge.record === undefined) return false;
        simulation.setPaused(true);
        this.#later(10_000, () => simulation.setPaused(false));
        return true;
      case "transfer": {
        const leader = simulation.leader();
        const to = machine.member?.id;
        if (leader === undefined || to === undefined) return false;
        simulation.ask(leader, (member) => member.priority.moveForOperator(to));
        return true;
      }
      case "stall":
        return this.#stall(machine);
      case "rename":
        // The name of a member that has not run yet is stored nowhere.
        if (machine.note.members === undefined || simulation.judge.faulty.has(machine)) return false;
        machine.hostName = this.#pick(["localhost", `ip-${rng.below(100)}`]);
        simulation.restart(machine, true, rng.below(4_000));
        return true;
      case "force":
        return this.#force(machine);
    }
  }

  #stall(machine: Machine): boolean {
    const simulation = this.#simulation;
    const { clock, judge, options, replicas } = simulation;
    if (!judge.isVoter(machine) || machine.isStalled || judge.record === undefined) return false;
    simulation.quietUntilMs = clock.monotonicMs() + 15_000;
    // The member has all entries when its disk stops, so it does not lag.
    clock.after(1_000, () => {
      if (this.#isStopped || this.#isPaused) return;
      machine.stall = {
        fromMs: clock.monotonicMs(),
        untilMs: clock.monotonicMs() + 6_000 + this.#rng.below(8_000),
      };
      if (this.#operator !== undefined) return void this.#operator.change(machine);
      if (
        !options.faults.includes("scale") ||
        replicas !== simulation.replicas ||
        machine.number >= replicas - 1
      )
        return;
      this.#recentSizes.push({ size: replicas - 1, atMs: clock.monotonicMs() });
      simulation.scale(replicas - 1);
    });
    return true;
  }

  #force(drawn: Machine): boolean | string {
    const simulation = this.#simulation;
    const { judge, clock, machines } = simulation;
    const machine = machines.find((one) => judge.isVoter(one) && this.#listsNoMember(one)) ?? drawn;
    const isWorking = judge.voters >= 3 && judge.faulty.size === 0 && !this.#isRepairing();
    if (!isWorking || !judge.isVoter(machine) || !this.#isCalm() || simulation.options.converts) return false;
    // It would stop waiting for silent members after 10 s.
    this.#calmUntilMs = clock.monotonicMs() + 16_000;
    const detail = this.#listsNoMember(machine) ? "with a list of former members" : true;
    machine.isForced = true;
    simulation.restart(machine, false, 0);
    const lift = (): void => {
      if (machine.node?.waiting?.reason !== "configuration") return void clock.after(500, lift);
      machine.isForced = false;
      simulation.restart(machine, false, 0);
      this.#calmUntilMs = 0;
    };
    lift();
    return detail;
  }

  /** Whether all members follow one leader, and nothing is about to change that. */
  #isCalm(): boolean {
    const simulation = this.#simulation;
    const { judge, network, machines } = simulation;
    const leader = simulation.leader();
    const isResizing = this.#operator?.isChanging ?? judge.record?.size !== simulation.replicas;
    return (
      leader !== undefined &&
      !network.isPartitioned &&
      this.#doomed.size === 0 &&
      judge.record?.isShrinking === false &&
      !isResizing &&
      this.#operator?.isWaiting !== true &&
      leader.latentDamage !== leader.member!.id &&
      leader.member!.raft.briefStatus().transferee === 0n &&
      machines.every(({ host, isStalled }) => !host.paused && !isStalled) &&
      machines.every(
        (other) => judge.idAt(other) === undefined || other.member?.view.leader === leader.host.id,
      )
    );
  }

  #isRepairing(): boolean {
    return (this.#simulation.judge.record?.joins.length ?? 0) > 0;
  }

  /** The process dies at one of its next disk operations, or of those of its successor if it is down. */
  #doom(machine: Machine): boolean {
    this.#doomed.add(machine);
    machine.host.disk.cutPowerAfter(1 + this.#rng.below(30));
    return true;
  }

  #spoilDns(): boolean | string {
    const { network, options } = this.#simulation;
    if (!options.usesDns) return false;
    const kind = this.#pick(["partial", "partial", "stale", "failure"] as const);
    for (const machine of this.#present()) {
      if (this.#rng.below(3) === 0) continue;
      const hidden = this.#rng.below(2 ** machineCount);
      network.dnsFaults.set(machine, (urls) => {
        if (kind === "failure") throw new Error("SERVFAIL");
        return kind === "stale" ? [...urls, urlOf(9)] : urls.filter((_, at) => (hidden & (1 << at)) === 0);
      });
    }
    this.#later(12_000, () => network.dnsFaults.clear());
    return kind;
  }

  /** Whether the harmed disks, with that of `machine`, are a minority of each size that the cluster may have. */
  #mayHarm(machine: Machine): boolean {
    const simulation = this.#simulation;
    const { judge, options, clock, replicas } = simulation;
    const { record } = judge;
    if (record === undefined && options.converts) return false;
    const nowMs = clock.monotonicMs();
    this.#recentSizes = this.#recentSizes.filter(({ atMs }) => nowMs - atMs < scaleDelayMsMax);
    const repairs = record?.joins.filter(({ isRepair }) => isRepair).map(({ name }) => name) ?? [];
    const harmed = new Set([...repairs, ...[machine, ...judge.faulty.keys()].map(({ name }) => name)]);
    if (record === undefined) return harmed.size < replicas / 2;
    const smallest = Math.min(replicas, record.size, ...this.#recentSizes.map(({ size }) => size));
    const isIntactVoter = (other: Machine) =>
      !harmed.has(other.name) && judge.members.get(judge.idAt(other) ?? 0n)?.isLearner === false;
    const staying = simulation.machines.filter(
      (one) => !(this.#operator?.isLeaving(one) ?? one.number >= smallest),
    );
    const intact = staying.filter(isIntactVoter);
    return harmed.size < intact.length && simulation.machines.filter(isIntactVoter).length > judge.voters / 2;
  }

  /** Stops the process, lets `change` harm the volume, and starts the process again. */
  #harm(machine: Machine, change: () => void, downMs = this.#rng.below(4_000), isCalm = false): void {
    const simulation = this.#simulation;
    simulation.restart(machine, true, downMs);
    simulation.judge.faulty.set(machine, machine.host.id);
    // A machine that has lost both its note and its host name is a stranger.
    machine.hostName = undefined;
    change();
    // The others may form again without this founder, and its image would then be another cluster's data.
    if (simulation.judge.record === undefined) this.#images.delete(machine);
    if (
      this.#undetected === undefined &&
      !isCalm &&
      this.#rng.below(4) === 0 &&
      simulation.options.faults.includes("diskStep")
    )
      this.#doom(machine);
  }

  #wipe(machine: Machine): boolean | string {
    const simulation = this.#simulation;
    const { disk } = machine.host;
    const isForming = simulation.judge.record === undefined;
    if (isForming && !simulation.options.converts && !disk.isCut) {
      const notes = disk.list(dataDirectory).filter((name) => name.startsWith("managed.json"));
      const isBound = notes.some((name) =>
        /founders|member/.test(Buffer.from(disk.content(`${dataDirectory}/${name}`)).toString()),
      );
      if (!isBound) {
        simulation.restart(machine, true, this.#rng.below(4_000));
        machine.replaceVolume();
        return "unused volume";
      }
    }
    if (!isForming && this.#operator !== undefined) return this.#wipeWithFirstFlags(machine);
    if (!this.#mayHarm(machine)) return false;
    this.#harm(machine, () => machine.replaceVolume());
    const second = this.#pick(this.#present());
    if (second !== machine && this.#mayHarm(second)) this.#harm(second, () => second.replaceVolume());
    return isForming ? "founder" : true;
  }

  /** If no other machine in its list has data, only the members' announcements keep it from forming a cluster. */
  #wipeWithFirstFlags(drawn: Machine): boolean | string {
    const machine = this.#pick([drawn, ...this.#present().filter((one) => this.#listsNoMember(one))]);
    const simulation = this.#simulation;
    const { judge, clock } = simulation;
    const { peers } = machine.firstFlags!;
    const isRemoved = this.#operator!.isLeaving(machine) && judge.idAt(machine) === undefined;
    const isExposed = peers.every((peer) => peer === machine || peer.note.member === undefined);
    if ((!isRemoved && !this.#mayHarm(machine)) || (isExposed && !this.#isCalm())) return false;
    this.#harm(machine, () => machine.replaceVolume(), this.#rng.below(2_000), isExposed);
    if (isExposed) this.#calmUntilMs = clock.monotonicMs() + 8_000;
    const isStale = this.#listsNoMember(machine);
    return `${isRemoved ? "removed" : "current"} member${isStale ? " with a list of former members" : ""}`;
  }

  #damage(machine: Machine): boolean | string {
    const { member, host } = machine;
    if (member === undefined || member.state.appliedIndex === 0 || !this.#mayHarm(machine)) return false;
    const kind = this.#pick([
      "log",
      "log and note",
      "log deleted",
      "database",
      "found while running",
    ] as const);
    // Before the first election, this founder may be the only one with data. Without its note nobody can tell what that
    // data is, so the members wait for an operator.
    if (kind === "log and note" && this.#simulation.judge.record === undefined) return false;
    if (kind === "found while running") {
      this.#simulation.judge.faulty.set(machine, member.id);
      machine.latentDamage = member.id;
      member.health.damage.note(new DatabaseDamagedError("a page is damaged"));
      return kind;
    }
    this.#harm(machine, () => {
      const { disk, databases } = host;
      if (kind === "database") {
        const folders = disk.list(dataDirectory).filter((name) => name.startsWith("state-"));
        for (const path of folders.map((name) => `${dataDirectory}/${name}`)) {
          if (disk.list(path).includes("state.db"))
            databases.openDatabase(`${path}/state.db`).run("UPDATE members SET checksum = checksum + 1");
        }
        // An image is synced, so no power failure undoes the damage.
        return machine.replaceVolume(machine.image());
      }
      if (kind === "log deleted") {
        const image = machine.image();
        const files = new Map([...image.files].filter(([path]) => !path.startsWith(logDirectory)));
        machine.replaceVolume({ ...image, files });
        return machine.logLost();
      }
      for (const name of disk.list(logDirectory)) disk.flipBit(`${logDirectory}/${name}`, 70, 1);
      if (kind === "log and note") disk.flipBit(notePath, 60, 1);
    });
    return kind;
  }

  #rollBack(drawn: Machine): boolean | string {
    const simulation = this.#simulation;
    const { clock, oldCopies } = simulation;
    const usable = [...this.#images].filter(([, image]) => !oldCopies.mayBeSoleVoter(image));
    const covered = usable.filter(
      ([machine, image]) => oldCopies.isCovered(machine, image) && this.#mayHarm(machine),
    );
    if (covered.length > 0 && this.#rng.below(4) > 0) return this.#startOldCopy(...this.#pick(covered));
    const image = usable.find(([machine]) => machine === drawn)?.[1];
    if (image !== undefined) return this.#rollBackBesideLeader(drawn, image);
    if (drawn.member === undefined) return false;
    // A restart leaves an image, which is out of date a little later.
    this.#images.delete(drawn);
    simulation.restart(drawn, false, 0);
    for (const delayMs of [4_000, 7_000]) clock.after(delayMs, () => this.#inject("rollBack", drawn));
    return false;
  }

  /** The receipts cover this copy, so any other fault may happen at the same time. */
  #startOldCopy(machine: Machine, image: VolumeImage): string {
    const simulation = this.#simulation;
    const { clock, judge } = simulation;
    const others = this.#present().filter((other) => other !== machine && judge.isVoter(other));
    const moment = this.#momentOf(image);
    const restore = () => {
      machine.replaceVolume(image);
      simulation.oldCopies.started(machine, image);
    };
    if (this.#rng.below(3) === 0) {
      this.#harm(machine, restore);
      return `by receipts${moment}`;
    }
    // Stop one voter fewer than a quorum, so that these miss some writes. After the power failure they restart first,
    // and would form a quorum with the copy.
    const lagging = others.slice(0, judge.voters >> 1);
    const writingMs = 1_500;
    for (const other of lagging) simulation.restart(other, true, writingMs + this.#rng.below(1_000));
    this.#calmUntilMs = clock.monotonicMs() + writingMs;
    clock.after(writingMs, () => {
      if (this.#isStopped || !simulation.oldCopies.isCovered(machine, image) || !this.#mayHarm(machine))
        return;
      for (const other of others.slice(lagging.length))
        simulation.restart(other, true, 4_000 + this.#rng.below(6_000));
      this.#harm(machine, restore, this.#rng.below(1_000));
    });
    return `by receipts, with a power failure${moment}`;
  }

  /** What has happened since the copy was made, for the coverage goals. */
  #momentOf({ last, newestLevel: levelOfCopy }: VolumeImage): string {
    if (levelOfCopy < newestLevel) return ", from before the upgrade";
    if (this.#isRepairing() || this.#simulation.judge.record?.isShrinking === true)
      return ", during a membership change";
    const startIndex = this.#simulation.leader()?.member!.raft.briefStatus().startIndex ?? 0;
    return startIndex > last!.lastIndex ? ", in need of a snapshot" : "";
  }

  /** Only the current leader may know what this copy lacks, so no other fault happens until it is detected. */
  #rollBackBesideLeader(machine: Machine, image: VolumeImage): boolean | string {
    const simulation = this.#simulation;
    const leader = simulation.leader();
    const id = machine.member?.id;
    if (leader === undefined || leader === machine || id === undefined) return false;
    const { progress, commit } = leader.member!.raft.status();
    const match = progress.find((one) => one.id === id)?.match;
    if (!this.#isCalm() || match === undefined || !this.#mayHarm(machine)) return false;
    const isSameId = image.last?.id === id;
    if (isSameId && Math.min(match, commit) <= image.last!.lastIndex) return false;
    // The image may hold a founder that has not started yet, so its detection is awaited in any case.
    this.#undetected = machine;
    simulation.clock.after(8_000, () => this.retired(machine));
    this.#harm(machine, () => machine.replaceVolume(image), this.#rng.below(2_000));
    return isSameId ? true : "to an earlier member";
  }
}
