/** Causes faults. The seed decides which kinds occur, when, and for how long. */
import { create } from "@bufbuild/protobuf";
import { floorLevel, newestLevel } from "../../src/base/feature-level";
import type { MemberId } from "../../src/base/ids";
import { snapshotPieceBytes } from "../../src/base/limits";
import {
  MemberAddRequestSchema,
  MemberPromoteRequestSchema,
  MemberRemoveRequestSchema,
  MoveLeaderRequestSchema,
} from "../../src/proto/gen/etcd/rpc_pb";
import { SeededRng } from "../../src/base/rng";
import type { VirtualClock } from "./clock";
import type { SimulatedHost } from "./host";
import type { Links } from "./links";
import { type FaultFamily, type SimulationOptions, olderLevelOf } from "./options";
import { messageOf } from "../../src/base/errors";

interface FaultContext {
  readonly clock: VirtualClock;
  readonly rng: SeededRng;
  readonly links: Links;
  readonly options: SimulationOptions;
  /** The hosts whose members belong to the cluster or belonged to it. */
  hosts(): readonly SimulatedHost[];
  leader(): SimulatedHost | undefined;
  /** The ids of the voters in the applied configuration. */
  voters(): readonly MemberId[];
  learners(): readonly MemberId[];
  crash(host: SimulatedHost, powerFails: boolean): void;
  start(host: SimulatedHost): void;
  /** Runs work as a separate event on a host. */
  at(host: SimulatedHost, work: () => void): void;
  trace(host: SimulatedHost | undefined, what: string): void;
  fail(error: unknown): void;
}

/** The most members at the same time, and in the whole run. */
const membersMax = 7;
const hostsMax = 14;
/** No link delivers a message in less time. */
const shortestDelayMs = 0.1;

export class Faults {
  /** How often each kind of fault has occurred, and each form of a partition. */
  readonly counts = new Map<string, number>();
  readonly #context: FaultContext;
  /** The extra milliseconds that each sync takes on hosts with a slow disk. */
  readonly #slow = new Map<SimulatedHost, number>();
  readonly #stopping = new WeakSet<object>();
  /** Separate random numbers, so that a run in which this fault never applies is the same as one without it. */
  readonly #staleLeaderRng: SeededRng;
  #stopped = false;
  #partitioned = false;

  constructor(context: FaultContext) {
    this.#context = context;
    this.#staleLeaderRng = new SeededRng(context.options.seed).fork(83);
  }

  /** Returns the extra milliseconds that a sync takes on this host. */
  syncPenaltyMs(host: SimulatedHost | undefined): number {
    return (host === undefined ? undefined : this.#slow.get(host)) ?? 0;
  }

  start(): void {
    for (const [family, meanMs] of Object.entries(this.#context.options.faults)) {
      // `restores.ts` and `encryption.ts` plan their own.
      if (family !== "restore" && family !== "encryption") this.#plan(family as FaultFamily, meanMs);
    }
    const { bounds, faults, seed } = this.#context.options;
    if (faults.powerCut !== undefined && bounds.snapshotPieceBytes < snapshotPieceBytes) {
      this.#interruptDownloads(new SeededRng(seed).fork(26_402));
    }
  }

  /** Downloads of snapshots are too short for other faults to hit them often. */
  #interruptDownloads(rng: SeededRng): void {
    this.#context.clock.after(10, () => {
      if (this.#stopped) return;
      for (const host of this.#running()) {
        const status = host.member?.storage.transfers.receiver.status;
        if (status?.stage !== "fetching" || status.doneBytes <= status.totalBytes / 2 || rng.below(4) > 0)
          continue;
        this.#count("powerCut during a download");
        this.#crash([host], true);
      }
      this.#interruptDownloads(rng);
    });
  }

  /** Ends all current faults, and causes no new ones. */
  stop(): void {
    this.#stopped = true;
    this.#slow.clear();
    this.#partitioned = false;
    this.#context.links.heal();
    for (const host of this.#context.hosts()) {
      host.disk.budgetBytes = Number.POSITIVE_INFINITY;
      host.disk.failSyncs(0);
      host.databases.full = false;
      host.resume();
    }
  }

  #plan(family: FaultFamily, meanMs: number): void {
    const { clock } = this.#context;
    const rng = family === "staleLeader" ? this.#staleLeaderRng : this.#context.rng;
    const delayMs = -Math.log(1 - rng.below(1_000_000) / 1_000_000) * meanMs;
    clock.after(delayMs, () => {
      if (this.#stopped) return;
      this.#strike(family);
      this.#plan(family, meanMs);
    });
  }

  #count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }

  #pick<Item>(items: readonly Item[]): Item | undefined {
    return items.length === 0 ? undefined : items[this.#context.rng.below(items.length)];
  }

  #after(minMs: number, maxMs: number, work: () => void): void {
    const { clock, rng } = this.#context;
    clock.after(minMs + rng.below(Math.max(1, maxMs - minMs)), () => {
      if (!this.#stopped) work();
    });
  }

  #running(): SimulatedHost[] {
    return this.#context.hosts().filter((host) => host.state === "up");
  }

  /** Chooses a member for a fault. The leader is chosen more often than others. */
  #victim(): SimulatedHost | undefined {
    const { rng } = this.#context;
    return rng.below(3) === 0 ? this.#context.leader() : this.#pick(this.#running());
  }

  // oxlint-disable-next-line complexity -- This is a flat switch with one case for each kind of fault.
  #strike(family: FaultFamily): void {
    if (family === "staleLeader") return this.#leaveLeaderBehind();
    const { rng, trace } = this.#context;
    const victim = this.#victim();
    if (victim === undefined) return;
    switch (family) {
      case "crash":
        return this.#crash([victim], false);
      case "powerCut": {
        const running = this.#running();
        const draw = rng.below(4);
        const hit = draw === 0 ? running : draw === 1 ? running.filter(() => rng.below(2) === 0) : [victim];
        this.#count(hit.length === running.length ? "powerCut of all" : "powerCut");
        if (rng.below(3) === 0) return this.#crash(hit, true);
        return this.#whileSyncing(victim, () => this.#crash(hit, true));
      }
      case "pause": {
        if (victim.paused) return;
        this.#count(family);
        const { electionTimeoutMs } = this.#context.options;
        trace(victim, "stands still");
        victim.pause();
        this.#after(50, (1 + rng.below(6)) * electionTimeoutMs, () => {
          trace(victim, "goes on");
          victim.resume();
        });
        return;
      }
      case "partition":
        return this.#partition();
      case "flap": {
        const { links } = this.#context;
        const other = this.#pick(this.#running());
        const [a, b] = [victim.id, other?.id];
        if (a === undefined || b === undefined || a === b || links.isCut(a, b)) return;
        this.#count(family);
        const both = rng.below(2) === 0;
        links.cut(a, b);
        if (both) links.cut(b, a);
        this.#after(10, 600, () => {
          if (this.#partitioned) return;
          links.cut(a, b, false);
          if (both) links.cut(b, a, false);
        });
        return;
      }
      case "clog": {
        const { links, clock } = this.#context;
        const { id } = victim;
        if (id === undefined) return;
        this.#count(family);
        for (const host of this.#running()) {
          if (host.id === undefined || host.id === id) continue;
          const untilMs = clock.monotonicMs() + rng.below(3_000);
          links.clog(id, host.id, untilMs);
          if (rng.below(2) === 0) links.clog(host.id, id, untilMs + rng.below(1_000));
        }
        return;
      }
      case "slowDisk": {
        this.#count(family);
        const penaltyMs = [20, 100, 500, 3_000][rng.below(4)]!;
        trace(victim, `syncs take ${penaltyMs} ms longer`);
        this.#slow.set(victim, penaltyMs);
        this.#after(200, 4_000, () => this.#slow.delete(victim));
        return;
      }
      case "fullDisk": {
        this.#count(family);
        trace(victim, "the disk of the log is full");
        victim.disk.budgetBytes = victim.disk.usedBytes + rng.below(4_096);
        // On some file systems even a write to allocated space can fail, so sometimes the syncs fail too.
        if (rng.below(2) === 0)
          victim.disk.failSyncs(1 + rng.below(6), rng.below(2) === 0 ? "ENOSPC" : "EDQUOT");
        this.#after(500, 6_000, () => {
          trace(victim, "the disk of the log has room");
          victim.disk.failSyncs(0);
          victim.disk.budgetBytes = Number.POSITIVE_INFINITY;
        });
        return;
      }
      case "fullData": {
        // Sometimes this affects a majority of the members.
        const hit = rng.below(4) === 0 ? this.#running().filter(() => rng.below(4) > 0) : [victim];
        this.#count(hit.length > 1 ? "fullData of several" : family);
        for (const host of hit) {
          trace(host, "the disk of the database is full");
          host.databases.full = true;
          this.#after(500, 8_000, () => {
            trace(host, "the disk of the database has room");
            host.databases.full = false;
          });
        }
        return;
      }
      case "membership":
        return this.#changeMembership();
      case "transfer": {
        const leader = this.#context.leader();
        const to = this.#pick(this.#context.voters());
        if (leader === undefined || to === undefined) return;
        this.#count(family);
        return this.#transfer(leader, to);
      }
      case "wallClock":
        this.#count(family);
        victim.wallSkewMs += (rng.below(2) === 0 ? -1 : 1) * rng.below(3_600_000);
        return;
      case "stop":
        this.#count(family);
        return this.#stop(victim);
      case "upgrade":
        return olderLevelOf(this.#context.options) < floorLevel
          ? this.#upgradeAll()
          : this.#changeRelease(victim);
    }
  }

  #changeRelease(host: SimulatedHost): void {
    const next = this.#context.rng.below(3) === 0 ? floorLevel : newestLevel;
    if (next === host.newestLevel) return;
    this.#count(next < newestLevel ? "upgrade: back" : "upgrade");
    this.#stop(host, () => void (host.newestLevel = next));
  }

  /**
   * Upgrades all members. They stop at different times, so some fall behind, and some still run the old release when
   * the first ones have restarted.
   */
  #upgradeAll(): void {
    const old = this.#context.hosts().filter((host) => host.newestLevel < newestLevel);
    if (old.length > 0) this.#count("upgrade: all members");
    for (const host of old) {
      host.newestLevel = newestLevel;
      const { life } = host;
      this.#after(0, 500, () => {
        if (host.life !== life || host.state === "down") return;
        this.#context.crash(host, false);
        this.#after(10, 2_000, () => this.#context.start(host));
      });
    }
  }

  /** Crashes a host within a moment, in runs that have crashes. */
  crashSoon(host: SimulatedHost): void {
    const { life } = host;
    if (this.#context.options.faults.crash === undefined) return;
    this.#after(5, 250, () => {
      if (host.life === life && host.state === "up") this.#crash([host], false);
    });
  }

  #crash(hosts: readonly SimulatedHost[], powerFails: boolean): void {
    const { rng } = this.#context;
    for (const host of hosts) {
      if (!powerFails) this.#count("crash");
      this.#context.crash(host, powerFails);
      const longMs = rng.below(4) === 0 ? 8_000 : 1_000;
      this.#after(10, longMs, () => this.#context.start(host));
    }
  }

  /**
   * Waits until a sync is running, because a power failure is only interesting
   * while something is being written.
   */
  #whileSyncing(host: SimulatedHost, work: () => void, triesLeft = 400): void {
    if (host.disk.runningSyncs > 0 || triesLeft === 0 || host.state !== "up") return work();
    this.#context.clock.after(0.5, () => {
      if (!this.#stopped) this.#whileSyncing(host, work, triesLeft - 1);
    });
  }

  #stop(host: SimulatedHost, stopped = (): void => {}): void {
    const { member, life } = host;
    if (member === undefined || this.#stopping.has(member)) return;
    this.#stopping.add(member);
    this.#context.at(host, () => {
      this.#context.trace(host, "is told to stop");
      member.stop().then(
        () => {
          if (host.life !== life || host.state === "down") return;
          this.#context.crash(host, false);
          stopped();
          this.#after(10, 2_000, () => this.#context.start(host));
        },
        (error: unknown) => {
          if (host.life === life && host.state !== "down") this.#context.fail(error);
        },
      );
    });
  }

  #partition(): void {
    const { rng, links, trace } = this.#context;
    const ids = this.#context.hosts().flatMap(({ id }) => (id === undefined ? [] : [id]));
    if (ids.length < 2) return;
    links.heal();
    this.#partitioned = true;
    const leader = this.#context.leader()?.id ?? ids[0]!;
    const cut = (a: MemberId, b: MemberId, oneWay = false): void => {
      links.cut(a, b);
      if (!oneWay) links.cut(b, a);
    };
    const order = shuffled(ids, rng);
    const oneWay = rng.below(4) === 0;
    const shapes = [
      "isolate",
      "leader",
      "halves",
      "coins",
      "bridge",
      "ring",
      "one-way leader",
      "succession",
    ] as const;
    const shape = shapes[rng.below(shapes.length)]!;
    const separate = (group: ReadonlySet<MemberId>): void => {
      for (const a of group) for (const b of ids) if (!group.has(b)) cut(a, b, oneWay);
    };
    switch (shape) {
      case "isolate":
        separate(new Set([order[0]!]));
        break;
      case "leader":
        separate(new Set([leader]));
        break;
      case "halves":
        separate(new Set(order.slice(0, Math.ceil(order.length / 2))));
        break;
      case "coins":
        separate(new Set(ids.filter(() => rng.below(2) === 0)));
        break;
      case "bridge": {
        // Two halves of the cluster, and one member that reaches both.
        const [, ...rest] = order;
        const half = new Set(rest.slice(0, rest.length >> 1));
        for (const a of half) for (const b of rest) if (!half.has(b)) cut(a, b, oneWay);
        break;
      }
      case "ring":
        // Each member reaches a majority, but each reaches a different one.
        order.forEach((a, i) =>
          order.forEach((b, j) => {
            const distance = Math.min(Math.abs(i - j), order.length - Math.abs(i - j));
            if (i < j && distance > Math.max(1, (order.length - 1) >> 2)) cut(a, b, oneWay);
          }),
        );
        break;
      case "one-way leader":
        for (const b of ids)
          if (b !== leader) cut(rng.below(2) === 0 ? leader : b, rng.below(2) === 0 ? b : leader, true);
        break;
      case "succession":
        separate(new Set([leader]));
        this.#succeed(leader);
    }
    this.#count(`partition: ${shape}`);
    trace(undefined, `partition: ${shape}${oneWay ? ", one way" : ""}`);
    this.#after(200, 6_000, () => {
      trace(undefined, "the partition ends");
      this.#partitioned = false;
      links.heal();
    });
  }

  /**
   * Loses two leaders in a row. The first is disconnected with entries that no other member has. Its
   * successor is lost when it has only replicated a few. The first then returns, and the log of the third
   * leader is shorter than the first one's and differs from it (Raft paper, figure 8).
   */
  #succeed(first: MemberId): void {
    const { links, rng, trace } = this.#context;
    this.#after(20, 21, () => {
      const second = this.#context.leader()?.id;
      if (!this.#partitioned) return;
      if (second === undefined || second === first) return this.#succeed(first);
      this.#after(0, [20, 100, 500][rng.below(3)]!, () => {
        if (!this.#partitioned) return;
        trace(undefined, "the first leader is back, the second one is cut off");
        this.#count("partition: succession, second leader");
        links.heal();
        this.#cutOff(second);
      });
    });
  }

  #transfer(leader: SimulatedHost, to: MemberId): void {
    this.#ask(leader, (host) =>
      host.services!.maintenance.moveLeader(create(MoveLeaderRequestSchema, { targetID: to })),
    );
  }

  /**
   * Makes two leaders at once, each with followers. A partition alone rarely does, because the old leader
   * steps down at about the time when the others elect. A transfer needs no election timeout, so the network
   * splits just when the successor begins its campaign.
   */
  #leaveLeaderBehind(): void {
    const { clock, links, trace } = this.#context;
    const rng = this.#staleLeaderRng;
    const leader = this.#context.leader();
    if (leader?.member === undefined || this.#partitioned) return;
    const { id } = leader.member;
    const { term } = leader.member.view;
    const followers = shuffled(this.#context.voters(), rng).filter((voter) => voter !== id);
    if (followers.length < 2) return;
    const quorum = ((followers.length + 1) >> 1) + 1;
    const behind = [...followers.slice(quorum), ...this.#context.learners()];
    const successor = this.#running().find((host) => host.id === followers[0]);
    if (successor === undefined || behind.length === 0) return;
    this.#transfer(leader, successor.id!);
    const untilMs = clock.monotonicMs() + this.#context.options.electionTimeoutMs;
    const split = (): void => {
      if (this.#stopped || this.#partitioned || clock.monotonicMs() > untilMs) return;
      if ((successor.member?.view.term ?? term) <= term) return void clock.after(shortestDelayMs, split);
      this.#count("staleLeader");
      trace(leader, `is cut off with ${behind.length} more, while ${successor.name} campaigns`);
      this.#partitioned = true;
      this.#cutOff(id, ...behind);
      this.#after(200, 4_000, () => {
        trace(undefined, "the partition ends");
        this.#partitioned = false;
        links.heal();
      });
    };
    split();
  }

  /** Disconnects a group from all other members. */
  #cutOff(...group: MemberId[]): void {
    const { links } = this.#context;
    for (const host of this.#context.hosts()) {
      if (host.id === undefined || group.includes(host.id)) continue;
      for (const id of group) {
        links.cut(id, host.id);
        links.cut(host.id, id);
      }
    }
  }

  /** One member gets a membership change late, and the leader is lost before that member has it (R10). */
  #disturbChange(): void {
    const { links, rng, trace } = this.#context;
    const late = this.#pick(this.#running());
    if (late !== undefined && !this.#slow.has(late)) {
      this.#slow.set(late, [100, 500, 3_000][rng.below(3)]!);
      this.#after(500, 3_000, () => this.#slow.delete(late));
    }
    this.#after(1, 300, () => {
      const leader = this.#context.leader()?.id;
      if (leader === undefined || this.#partitioned) return;
      this.#count("membership: the leader is lost");
      trace(undefined, "the leader is cut off");
      this.#partitioned = true;
      this.#cutOff(leader);
      this.#after(200, 4_000, () => {
        if (!this.#partitioned) return;
        this.#partitioned = false;
        links.heal();
      });
    });
  }

  #changeMembership(): void {
    const { rng } = this.#context;
    const via = this.#pick(this.#running());
    if (via === undefined) return;
    if (rng.below(3) === 0) this.#disturbChange();
    const voters = this.#context.voters();
    const learners = this.#context.learners();
    const { length: known } = this.#context.hosts();
    const draw = rng.below(10);
    const learner = this.#pick(learners);
    if (learner !== undefined && draw < 6) {
      this.#count("promote");
      this.#ask(via, (host) =>
        host.services!.cluster.memberPromote(create(MemberPromoteRequestSchema, { ID: learner })),
      );
    } else if (draw < 6 && known < hostsMax && voters.length + learners.length < membersMax) {
      this.#count("add");
      const peerURLs = [`http://m${known + 1}-${rng.below(1_000)}:2380`];
      this.#ask(via, (host) =>
        host.services!.cluster.memberAdd(create(MemberAddRequestSchema, { peerURLs, isLearner: true })),
      );
    } else if (voters.length > 2 || (learners.length > 0 && draw === 9)) {
      const out = this.#pick(draw === 9 && learners.length > 0 ? learners : voters)!;
      this.#count("remove");
      this.#ask(via, (host) =>
        host.services!.cluster.memberRemove(create(MemberRemoveRequestSchema, { ID: out })),
      );
    }
  }

  /** Sends a request to a member. Errors are expected, and the log shows whether it had an effect. */
  #ask(host: SimulatedHost, request: (host: SimulatedHost) => Promise<unknown>): void {
    this.#context.at(host, () => {
      request(host).then(
        () => this.#count("accepted"),
        (error: unknown) => this.#count(`refused: ${messageOf(error)}`),
      );
    });
  }
}

function shuffled<Item>(items: readonly Item[], rng: SeededRng): Item[] {
  const copy = [...items];
  for (let i = copy.length - 1; i > 0; i--) {
    const j = rng.below(i + 1);
    [copy[i], copy[j]] = [copy[j]!, copy[i]!];
  }
  return copy;
}
