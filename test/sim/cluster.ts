/**
 * A cluster of complete members with the same virtual time. Each has its own world, and a
 * simulated network connects them.
 */
import type { MemberId } from "../../src/base/ids";
import type { JoinPlan } from "../../src/member/membership/join-plan";
import type { Member, MemberOptions } from "../../src/member/member";
import { SeededRng } from "../../src/base/rng";
import { VirtualClock } from "./clock";
import { Network } from "./network";
import { World } from "./world";

/** The machine of a member. It remains when the member crashes and starts again. */
export interface Node {
  readonly name: string;
  world: World;
  readonly options: Partial<MemberOptions>;
  /** The running member. Undefined while it is down. */
  member: Member | undefined;
  /** True if the member learned that it was removed from the cluster. */
  removed: boolean;
}

export class Cluster {
  readonly clock = new VirtualClock();
  readonly network: Network;
  readonly nodes: Node[] = [];
  readonly #rng: SeededRng;
  readonly #options: Partial<MemberOptions>;

  /** Creates `size` founders without starting them. */
  constructor(size: number, seed = 1, options: Partial<MemberOptions> = {}) {
    this.#rng = new SeededRng(seed);
    this.network = new Network(this.clock, this.#rng.fork(1));
    const initialCluster = Array.from({ length: size }, (_, i) => ({
      name: `m${i + 1}`,
      peerUrls: [peerUrl(`m${i + 1}`)],
    }));
    this.#options = { ...options, initialCluster };
    for (const { name } of initialCluster) this.#addNode(name, {});
  }

  #newWorld(removed: () => void): World {
    const { clock } = this;
    return new World(this.#rng.below(1_000_000), {}, { clock, peers: () => this.network.connect(), removed });
  }

  #addNode(name: string, options: Partial<MemberOptions>): Node {
    const node: Node = {
      name,
      world: this.#newWorld(() => {
        node.removed = true;
      }),
      options: { ...this.#options, name, clientUrls: [`http://${name}:2379`], ...options },
      member: undefined,
      removed: false,
    };
    this.nodes.push(node);
    return node;
  }

  /** Starts all members, and lets time pass until all of them serve. */
  start(): this {
    for (const node of this.nodes) this.open(node);
    this.clock.settle(Promise.all(this.running().map((member) => member.ready())));
    return this;
  }

  /** Starts a member that is down, without waiting until it serves. */
  open(node: Node): Member {
    node.member = node.world.open(node.options);
    return node.member;
  }

  /** Simulates a power failure of one member. */
  crash(node: Node): void {
    if (node.member !== undefined) this.network.disconnect(node.member.id);
    node.member = undefined;
    node.world.crash();
  }

  /** Like {@link crash}, but the member also loses its disk and gets an empty one. */
  loseDisk(node: Node): void {
    this.crash(node);
    node.world = this.#newWorld(() => {
      node.removed = true;
    });
  }

  /** Starts a new member that has been added to the cluster before, with its join plan. */
  join(name: string, joining: JoinPlan, options: Partial<MemberOptions> = {}): Node {
    const node = this.#addNode(name, { ...options, joining, initialClusterState: "existing" });
    this.open(node);
    return node;
  }

  running(): Member[] {
    return this.nodes.flatMap(({ member }) => (member === undefined ? [] : [member]));
  }

  node(id: MemberId): Node {
    const found = this.nodes.find(({ member }) => member?.id === id);
    if (found === undefined) throw new Error(`member ${id} is not running`);
    return found;
  }

  /**
   * Lets time pass until exactly one running member leads and `followers` others follow it in the same term.
   */
  leader(followers = this.running().length - 1): Member {
    return this.until(() => {
      const leading = this.running().filter((member) => member.raft.status().role === "leader");
      const newest = leading.sort((a, b) => b.view.term - a.view.term)[0];
      if (newest === undefined) return undefined;
      const following = this.running().filter(
        (member) =>
          member !== newest && member.view.leader === newest.id && member.view.term === newest.view.term,
      );
      return following.length >= followers ? newest : undefined;
    });
  }

  /** Returns the running members that do not lead. */
  followers(): Member[] {
    const leader = this.leader();
    return this.running().filter((member) => member !== leader);
  }

  /** Lets time pass until `condition` returns a value. */
  until<Value>(condition: () => Value | undefined | false, withinMs = 60_000): Value {
    const endMs = this.clock.monotonicMs() + withinMs;
    for (;;) {
      const value = condition();
      if (value !== undefined && value !== false) return value;
      if (this.clock.monotonicMs() >= endMs)
        throw new Error(`nothing came of it within ${withinMs} virtual ms`);
      this.clock.run(1);
    }
  }

  /** The errors with which members ended their processes. */
  fatal(): unknown[] {
    return this.nodes.flatMap(({ world }) => world.fatal);
  }
}

export function peerUrl(name: string): string {
  return `http://${name}:2380`;
}
