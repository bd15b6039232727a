/**
 * Runs a small cluster through random actions and faults from one seed. `Referee` checks Raft's safety rules at
 * each step.
 */
import { assert } from "../../base/assert";
import type { MemberId } from "../../base/ids";
import { SeededRng } from "../../base/rng";
import { LostEntriesError } from "../lost-entries";
import type { Configuration, Message } from "../types";
import { type CopyScenario, History, lacks, votersMin } from "./old-copies";
import { drawSettings, type Weights } from "./random-settings";
import { encodeReceipts } from "./receipt-record";
import { Referee } from "./rules";
import {
  SimulatedMember,
  type MemberOptions,
  type SimulatedState,
  type Surroundings,
} from "./simulated-member";

export interface RunSummary {
  readonly seed: number;
  readonly steps: number;
  readonly counts: Referee["counts"] & CopyCounts;
}

interface CopyCounts {
  restoredCopies: number;
  oldMachines: number;
  allRestored: number;
  copiesDuringChange: number;
  outdatedVotes: number;
  stoppedByHeartbeat: number;
  stoppedBySnapshot: number;
}

const membersMax = 7;

/**
 * Runs one seed. First there are faults, and only the safety rules are checked. Then the faults end, and the
 * cluster must make progress.
 */
export function runSeed(seed: number, steps = 3_000): RunSummary {
  const network = new RandomNetwork(seed);
  network.disturb(steps);
  network.heal();
  return { seed, steps, counts: { ...network.referee.counts, ...network.copyCounts } };
}

class RandomNetwork implements Surroundings {
  readonly referee: Referee;
  readonly copyCounts: CopyCounts = {
    restoredCopies: 0,
    oldMachines: 0,
    allRestored: 0,
    copiesDuringChange: 0,
    outdatedVotes: 0,
    stoppedByHeartbeat: 0,
    stoppedBySnapshot: 0,
  };
  readonly #rng: SeededRng;
  /** The member of each id. A restored copy replaces it here, but an old machine does not. */
  readonly #members = new Map<MemberId, SimulatedMember>();
  readonly #ids: MemberId[] = [];
  readonly #disks: SimulatedMember[] = [];
  readonly #scenario: CopyScenario;
  readonly #history = new History();
  /** Copies of disks that have not started. */
  readonly #copies = new Map<MemberId, SimulatedMember>();
  #startedCopy: SimulatedMember | undefined;
  /** The messages that were on their way when the copy started. Its connections are new, so it gets none of them. */
  #beforeCopy = new Set<Message>();
  /** False once all disks were restored. */
  #isJudged = true;
  readonly #options: MemberOptions;
  readonly #initial: { configuration: Configuration; start: { index: number; term: number } };
  readonly #weights: Weights;
  readonly #snapshots = new Map<number, SimulatedState>();
  /** Messages on their way. Any of them may be delivered next. */
  #messages: Message[] = [];
  readonly #cut = new Set<string>();
  #context = 0;
  #payload = 0;
  #mirrorLast = 0;

  constructor(seed: number) {
    const rng = new SeededRng(seed);
    this.#rng = rng;
    const { scenario, options, weights } = drawSettings(rng);
    this.#scenario = scenario;
    this.#options = options;
    this.#weights = weights;
    const voters = range(Math.max(votersMin[scenario], 1 + rng.below(5)));
    const learners = range(rng.below(3)).map((id) => id + BigInt(voters.length));
    // In half of the runs, the founding members start from a snapshot at index 1. Their logs then lack entry 1, so a
    // member that joins later must be sent a snapshot.
    const start = rng.below(2) === 0 ? { index: 0, term: 0 } : { index: 1, term: 1 };
    this.#initial = { configuration: { voters, learners }, start };
    this.referee = new Referee(() => this.#disks, start.index, start.index);
    for (const id of [...voters, ...learners]) this.#add(id, true);
  }

  #add(id: MemberId, founder: boolean): void {
    const fromScratch = !founder && this.#initial.start.index > 0;
    const configuration = fromScratch ? { voters: [], learners: [] } : this.#initial.configuration;
    const start = fromScratch ? { index: 0, term: 0 } : this.#initial.start;
    const member = new SimulatedMember(
      id,
      this.#options,
      configuration,
      start,
      new SeededRng(this.#rng.below(2 ** 32)),
      this,
    );
    this.#members.set(id, member);
    this.#ids.push(id);
    this.#disks.push(member);
    if (founder) this.#history.note(member.state);
  }

  get #judge(): Referee | undefined {
    return this.#isJudged ? this.referee : undefined;
  }

  /** The members, and an old machine if one has started. */
  get #processes(): SimulatedMember[] {
    const isSecond = this.#scenario === "old-machine" && this.#startedCopy !== undefined;
    return [...this.#members.values(), ...(isSecond ? [this.#startedCopy!] : [])];
  }

  // Called by the members; see `Surroundings`.

  send(message: Message, from: SimulatedMember): void {
    this.#judge?.leaves(message, from);
    const counts =
      message.kind === "heartbeat-answer" || (message.kind === "append-answer" && message.accepted);
    // With two voters, a restored copy may catch up after a unanimous election.
    const isOldMachine = from.isCopy && this.#scenario === "old-machine";
    assert(!counts || !isOldMachine, `R18: the copy of ${from.id} takes part: it sends ${message.kind}`);
    if ("isOutdated" in message) this.copyCounts.outdatedVotes++;
    if (message.kind === "snapshot") this.referee.counts.snapshots++;
    if (this.#cut.has(`${message.from}>${message.to}`)) {
      if (message.kind === "snapshot") this.#lost.push(message);
      return;
    }
    this.#messages.push(message);
  }

  /** Snapshot messages that were lost. A later step reports each loss to the sender with `reportSnapshot`. */
  #lost: Message[] = [];

  taken(member: SimulatedMember, ready: Parameters<NonNullable<Surroundings["taken"]>>[1]): void {
    this.#judge?.taken(member, ready, this.#mirrorLast);
  }

  applied(member: SimulatedMember): void {
    this.#judge?.applied(member);
    this.#history.note(member.state);
  }

  confirmed(member: SimulatedMember, read: { context: number; index: number }): void {
    this.#judge?.confirmed(member, read);
  }

  snapshot(index: number): SimulatedState | undefined {
    return this.#snapshots.get(index);
  }

  snapshotMade(state: SimulatedState): void {
    this.#snapshots.set(state.applied, state);
  }

  // The fault phase: one random action per step, chosen by weight.

  disturb(steps: number): void {
    const actions = Object.entries(this.#weights) as [keyof Weights, number][];
    const total = actions.reduce((sum, [, weight]) => sum + weight, 0);
    for (let step = 0; step < steps; step++) {
      let draw = this.#rng.below(total);
      for (const [action, weight] of actions) {
        draw -= weight;
        if (draw >= 0) continue;
        this.#act(action);
        break;
      }
    }
  }

  #act(action: keyof Weights): void {
    const rng = this.#rng;
    const processes = this.#processes;
    const member = processes[rng.below(processes.length)]!;
    switch (action) {
      case "deliver":
        return this.#deliver(rng.below(Math.max(1, this.#messages.length)));
      case "drop":
        return this.#drop(rng.below(Math.max(1, this.#messages.length)));
      case "duplicate": {
        const message = this.#messages[rng.below(Math.max(1, this.#messages.length))];
        if (message !== undefined && message.kind !== "snapshot") this.#messages.push(message);
        return;
      }
      case "partition":
        return this.#partition();
      case "overthrow":
        return this.#overthrow(member);
      case "record":
        return this.#record();
      case "copy":
        return this.#copyOrStart(member);
      case "restart":
        if (!member.running) {
          member.restart(rng.below(4));
          this.#watch(member);
        }
        return;
      case "snapshotReport": {
        const message = this.#lost.shift();
        const from = message && this.#members.get(message.from);
        if (message !== undefined && from!.running) from!.raft.reportSnapshot(message.to, false);
        return;
      }
      default:
        if (member.running) this.#drive(action, member);
    }
  }

  #drive(action: keyof Weights, member: SimulatedMember): void {
    const rng = this.#rng;
    switch (action) {
      case "tick":
        member.raft.tick();
        break;
      case "lapse":
        // Lets the longest possible election timeout pass, so that the member campaigns.
        for (let i = 0; i < 2 * this.#options.electionTicks; i++) member.raft.tick();
        break;
      case "take":
        this.#take(member);
        break;
      case "write":
        member.completeWrite();
        break;
      case "apply":
        member.applyOne();
        break;
      case "propose":
        this.#propose(this.#someLeader() ?? member, 1 + rng.below(3));
        break;
      case "read":
        for (const leader of this.#leaders()) this.#read(leader);
        break;
      case "change":
        this.#change(this.#someLeader() ?? member);
        break;
      case "transfer": {
        const leader = this.#someLeader() ?? member;
        const done = leader.raft.transferLeader(this.#ids[rng.below(this.#ids.length)]!);
        if (done.ok) this.referee.counts.transfers++;
        break;
      }
      case "checkpoint":
        member.checkpoint(rng.below(2) === 0 ? undefined : member.state.applied - rng.below(4));
        break;
      case "crash":
        this.referee.counts.crashes++;
        if (rng.below(2) === 0) member.durableState = member.state;
        member.crash(rng.below(member.writes.length + 1), {
          entries: rng.below(3),
          hardState: rng.below(2) === 0,
        });
        return;
      case "install":
        member.receiveSnapshot(rng.below(5) > 0);
        break;
    }
    this.#watch(member);
  }

  /** All members that consider themselves leader. In partitions there may be several. */
  #leaders(): SimulatedMember[] {
    return this.#processes.filter((m) => m.running && m.raft.status().role === "leader");
  }

  #someLeader(): SimulatedMember | undefined {
    const leaders = this.#leaders();
    return leaders[this.#rng.below(Math.max(1, leaders.length))];
  }

  #watch(member: SimulatedMember): void {
    if (member.running) this.#judge?.observe(member);
  }

  #take(member: SimulatedMember): boolean {
    this.#mirrorLast = member.mirror.lastIndex;
    // If the member has just become leader, the referee must check its log now, before `takeReady` adds new entries.
    this.#watch(member);
    const ready = member.takeReady();
    this.#watch(member);
    return ready !== undefined;
  }

  #deliver(at: number): void {
    const message = this.#removeMessage(at);
    if (message === undefined) return;
    const to = this.#recipientOf(message);
    if (to === undefined || !to.running) {
      if (message.kind === "snapshot") this.#lost.push(message);
      return;
    }
    this.#step(to, message);
    if (message.kind !== "snapshot") return;
    const from = this.#members.get(message.from)!;
    if (from.running) {
      from.raft.reportSnapshot(message.to, true);
      this.#watch(from);
    }
  }

  #recipientOf(message: Message): SimulatedMember | undefined {
    const found = this.#processes.filter(
      ({ id, isCopy }) => id === message.to && !(isCopy && this.#beforeCopy.has(message)),
    );
    return found.length > 1 ? found[this.#rng.below(found.length)] : found[0];
  }

  #step(to: SimulatedMember, message: Message): void {
    try {
      to.raft.step(message);
    } catch (error) {
      if (!(error instanceof LostEntriesError)) throw error;
      assert(to.isCopy, `R18: the intact member ${to.id} is stopped: ${error.message}`);
      this.copyCounts[message.kind === "snapshot" ? "stoppedBySnapshot" : "stoppedByHeartbeat"]++;
      to.crash(0, { entries: 0, hardState: false });
    }
    this.#watch(to);
  }

  #record(): void {
    for (const { raft } of this.#leaders()) raft.propose([encodeReceipts(raft.newestReceipts())]);
  }

  /** Starts a copy if the guarantee covers one. Otherwise copies a disk, or lets the receipts spread. */
  #copyOrStart(member: SimulatedMember): void {
    if (this.#startedCopy !== undefined) return;
    const rng = this.#rng;
    const isCovered = (one: SimulatedMember) => this.#history.covers(one, this.#members.values());
    const copy = this.#scenario === "all-restored" ? undefined : [...this.#copies.values()].find(isCovered);
    if (copy !== undefined) {
      if (rng.below(4) === 0) this.#start(copy);
    } else if (rng.below(5) === 0) this.#rest();
    else if (this.#scenario !== "all-restored" && rng.below(10) === 0) this.#loseLeaderDuringRecord();
    else if (!this.#copies.has(member.id) || rng.below(8) === 0) this.#copies.set(member.id, member.copy());
  }

  /** A period without faults. Under constant faults, a receipt would rarely reach all members. */
  #rest(): void {
    this.#cut.clear();
    for (let round = 0; round < 3 * this.#options.electionTicks; round++) {
      this.#passRound();
      if (round % this.#options.electionTicks === 0) this.#record();
    }
  }

  /** The next leader gets the receipt only during its term, and has no acknowledgement from the copied member itself. */
  #loseLeaderDuringRecord(): void {
    const leader = this.#someLeader();
    if (leader === undefined) return;
    const copy = leader.copy();
    this.#cut.clear();
    this.#propose(leader, 1);
    this.#settle();
    this.#record();
    this.#take(leader);
    for (const id of this.#ids)
      for (const link of [`${leader.id}>${id}`, `${id}>${leader.id}`]) this.#cut.add(link);
    for (let round = 0; round < 4 * this.#options.electionTicks; round++) this.#passRound();
    if (!this.#history.covers(copy, this.#members.values())) return;
    this.#cut.clear();
    this.#start(copy);
  }

  #start(copy: SimulatedMember): void {
    const isChanging = this.#processes.some((member) => hasPendingChange(member));
    if (isChanging) this.copyCounts.copiesDuringChange++;
    this.copyCounts[this.#scenario === "restored" ? "restoredCopies" : "oldMachines"]++;
    if (this.#scenario === "restored") this.#members.set(copy.id, copy);
    this.#startedCopy = copy;
    this.#beforeCopy = new Set(this.#messages);
    this.#disks.push(copy);
    copy.restart(0);
    // A copy is most dangerous when the leader is gone, and another member has missed entries.
    const others = this.#processes.filter(({ id }) => id !== copy.id);
    if (this.#rng.below(2) === 0) this.#overthrow(others[this.#rng.below(others.length)]!);
  }

  #drop(at: number): void {
    const message = this.#removeMessage(at);
    if (message?.kind === "snapshot") this.#lost.push(message);
  }

  /** Removes a message. The last one takes its place, since messages have no order here. */
  #removeMessage(at: number): Message | undefined {
    const message = this.#messages[at];
    const last = this.#messages.pop();
    if (last !== undefined && at < this.#messages.length) this.#messages[at] = last;
    return message;
  }

  #partition(): void {
    const rng = this.#rng;
    this.#cut.clear();
    if (rng.below(3) === 0) return;
    const oneWay = rng.below(3) === 0;
    for (const from of this.#ids) {
      for (const to of this.#ids) {
        if (from >= to || rng.below(2) === 0) continue;
        this.#cut.add(`${from}>${to}`);
        if (!oneWay) this.#cut.add(`${to}>${from}`);
      }
    }
  }

  /**
   * Partitions the leaders, and sometimes other members, from the rest. Then lets the challenger's election timeout
   * expire.
   */
  #overthrow(challenger: SimulatedMember): void {
    const leaders = this.#leaders();
    if (leaders.length === 0 || leaders.includes(challenger) || !challenger.running) return;
    this.#cut.clear();
    const behind = new Set(leaders.map((leader) => leader.id));
    for (const id of this.#ids) if (id !== challenger.id && this.#rng.below(4) === 0) behind.add(id);
    const oneWay = this.#rng.below(4) === 0;
    for (const from of this.#ids) {
      for (const to of this.#ids) {
        if (behind.has(from) === behind.has(to)) continue;
        if (behind.has(from) || !oneWay) this.#cut.add(`${from}>${to}`);
      }
    }
    for (const member of this.#processes) {
      if (!member.running || behind.has(member.id)) continue;
      const ticks = member === challenger ? 2 * this.#options.electionTicks : this.#options.electionTicks;
      for (let i = 0; i < ticks; i++) member.raft.tick();
      this.#watch(member);
    }
  }

  #propose(member: SimulatedMember, count: number): boolean {
    const payloads: Uint8Array[] = [];
    for (let i = 0; i < count; i++) {
      this.#payload++;
      payloads.push(
        new Uint8Array([this.#payload & 255, this.#payload >> 8, ...new Uint8Array(this.#rng.below(40))]),
      );
    }
    const result = member.raft.propose(payloads);
    this.#watch(member);
    return result.ok;
  }

  #read(member: SimulatedMember): void {
    this.#context++;
    if (member.raft.readIndex(this.#context).ok) this.referee.readAsked(member, this.#context);
    this.#watch(member);
  }

  #change(member: SimulatedMember): void {
    const rng = this.#rng;
    const { voters, learners } = member.raft.status().configuration;
    const known = [...voters, ...learners];
    const context = new Uint8Array(0);
    const type = (["add-voter", "add-learner", "remove"] as const)[rng.below(3)]!;
    let memberId = known[rng.below(Math.max(1, known.length))];
    // Ids are never reused, so a member that joins gets a new one.
    if (type === "add-learner" || (type === "add-voter" && (learners.length === 0 || rng.below(2) === 0)))
      memberId = BigInt(this.#ids.length + 1);
    if (memberId === undefined || (memberId > BigInt(membersMax) && type !== "remove")) return;
    if (type === "remove" && voters.includes(memberId) && voters.length <= votersMin[this.#scenario]) return;
    const result = member.raft.proposeConfigurationChange({ type, memberId, context });
    if (result.ok && !this.#members.has(memberId)) this.#add(memberId, false);
    this.#watch(member);
  }

  // Healing: the faults end. Now a leader must be elected, commit entries and bring all members up to date.

  heal(): void {
    this.#cut.clear();
    if (this.#scenario === "all-restored") this.#restoreAll();
    const rounds = 60 * this.#options.electionTicks;
    for (let round = 0; round < rounds; round++) {
      this.#passRound();
      // Progress is checked only after a while, because transfers and membership changes may still be under
      // way.
      if (round > 6 * this.#options.electionTicks && round % 8 === 0 && this.#hasConverged()) return;
    }
    if (this.#needsForcedRecovery()) return;
    const states = [...this.#members.values()].map((m) => {
      const s = m.raft.status();
      const { voters, learners } = s.configuration;
      const place = `start ${s.startIndex} applied ${s.applied} commit ${s.commit} last ${s.lastIndex}`;
      const installing = m.installing === undefined ? "" : ` installing ${m.installing.index}`;
      return `\n${m.id}: ${s.role} term ${s.term} ${place} voters ${voters} learners ${learners}${installing}`;
    });
    throw new Error(`no progress after healing: ${states.join("; ")}`);
  }

  #passRound(): void {
    for (const member of this.#processes) {
      // An outdated member exits, and its supervisor starts it again.
      if (!member.running) member.restart(0);
      member.raft.tick();
      this.#watch(member);
    }
    this.#settle();
  }

  #restoreAll(): void {
    this.#isJudged = false;
    this.copyCounts.allRestored++;
    this.#messages = [];
    this.#lost = [];
    for (const [id, member] of this.#members) this.#members.set(id, this.#copies.get(id) ?? member.copy());
  }

  /** One of two voters is outdated, and the other cannot rule out that a third has been added. */
  #needsForcedRecovery(): boolean {
    const copy = this.#startedCopy;
    return this.#processes.some((member) => {
      const { voters } = member.state.configuration;
      const isPair =
        copy !== undefined && voters.length === 2 && voters.includes(copy.id) && voters.includes(member.id);
      return isPair && lacks(copy, member.state.receipts.get(copy.id)) && hasPendingChange(member);
    });
  }

  #settle(): void {
    for (let i = 0; i < 2_000; i++) {
      let busy = this.#messages.length > 0;
      for (let left = this.#messages.length; left > 0; left--)
        this.#deliver(this.#rng.below(this.#messages.length));
      for (const message of this.#lost.splice(0))
        this.#members.get(message.from)!.raft.reportSnapshot(message.to, false);
      for (const member of this.#processes.filter(({ running }) => running)) {
        if (this.#take(member)) busy = true;
        while (member.completeWrite()) busy = true;
        this.#watch(member);
        while (member.applyOne()) busy = true;
        member.receiveSnapshot(true);
        this.#watch(member);
        // Sometimes truncate the member's log, so that lagging members need snapshots in the healing phase too.
        if (this.#rng.below(8) === 0) member.checkpoint(member.state.applied);
      }
      if (!busy) return;
    }
    throw new Error("the network does not come to rest");
  }

  /**
   * Proposes an entry on the leader with the highest term. Returns whether all members of its configuration apply it.
   */
  #hasConverged(): boolean {
    const leader = this.#leaders().sort((a, b) => b.raft.status().term - a.raft.status().term)[0];
    if (leader === undefined || !this.#propose(leader, 1)) return false;
    this.#read(leader);
    const reads = this.referee.counts.reads;
    this.#settle();
    const { configuration, commit, lastIndex } = leader.raft.status();
    if (!this.#isJudged) return commit === lastIndex;
    if (commit !== lastIndex || this.referee.counts.reads <= reads) return false;
    for (const member of this.#members.values()) member.raft.tick();
    for (let i = 0; i < this.#options.heartbeatTicks; i++) leader.raft.tick();
    this.#settle();
    for (const id of [...configuration.voters, ...configuration.learners]) {
      const { isCopy, state } = this.#members.get(id)!;
      if (!isCopy && state.applied < commit) return false;
    }
    const digests = new Set(
      [...configuration.voters, ...configuration.learners]
        .map((id) => this.#members.get(id)!.state)
        .filter((state) => state.applied === commit)
        .map((state) => state.digest),
    );
    assert(digests.size <= 1, "states differ at the same index");
    return true;
  }
}

function hasPendingChange({ mirror, state }: SimulatedMember): boolean {
  return mirror.entries.some(({ kind, index }) => kind === "configuration" && index > state.applied);
}

function range(count: number): MemberId[] {
  return Array.from({ length: count }, (_, i) => BigInt(i + 1));
}
