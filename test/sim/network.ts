/**
 * A simulated network for tests. It can delay, lose and repeat messages, and separate members. Each message
 * is an event of the virtual clock.
 */
import type { MemberId } from "../../src/base/ids";
import type { PeerMessage } from "../../src/member/requests/peer-message";
import type { Peers } from "../../src/member/ports";
import type { SeededRng } from "../../src/base/rng";
import type { VirtualClock } from "./clock";
import { type Party, refusalOf, tellOfUnknownMember } from "./introductions";

/** What can happen to messages. */
export interface Weather {
  /** The limits of the random delay of a message. */
  readonly delayMinMs: number;
  readonly delayMaxMs: number;
  /** How many of 1,000 messages are lost, and how many arrive twice. */
  readonly lostPerMille: number;
  readonly repeatedPerMille: number;
  /** Whether later messages may overtake earlier ones. */
  readonly reordered: boolean;
  /** How many of 1,000 messages arrive seconds late. */
  readonly straggling?: number;
}

/** The longest delay of a very late message. */
const straggleMaxMs = 6_000;

export const fairWeather: Weather = {
  delayMinMs: 0.2,
  delayMaxMs: 0.8,
  lostPerMille: 0,
  repeatedPerMille: 0,
  reordered: false,
};

export class Network {
  weather: Weather = fairWeather;
  readonly #clock: VirtualClock;
  readonly #rng: SeededRng;
  readonly #stations = new Map<MemberId, Party>();
  /** The pairs of sender and receiver that are disconnected. */
  readonly #cut = new Set<string>();
  readonly #activeSinceMs = new Map<string, number>();
  /** When the last message from one member to another arrives. Later ones must not overtake it. */
  readonly #lastAtMs = new Map<string, number>();
  /**
   * The newest process of each sender from which a message has arrived. Messages of older ones are dropped.
   */
  readonly #heardLife = new Map<string, number>();
  #lastLife = 0;
  /** Called with each sent message. If it returns false, the message is lost. */
  filter: ((message: PeerMessage) => boolean) | undefined;

  constructor(clock: VirtualClock, rng: SeededRng) {
    this.#clock = clock;
    this.#rng = rng;
  }

  /** Returns the `Peers` port for one process of a member. */
  connect(): Peers {
    let station: Party | undefined;
    return {
      start: (identity, handler) => {
        station = { identity, handler, life: ++this.#lastLife, members: new Set(), fresh: true };
        this.#stations.set(identity.memberId, station);
        for (const other of this.#stations.keys()) this.#restamp(identity.memberId, other);
      },
      setMembers: (members) => {
        if (station !== undefined) station.members = new Set(members.map(({ id }) => id));
      },
      send: (messages) => {
        if (station === undefined || !this.#lives(station)) return false;
        let all = true;
        for (const message of messages) if (!this.#send(station, message)) all = false;
        return all;
      },
      fetchPiece: async (from, name, offset, bytesMax) => {
        const self = station?.identity.memberId ?? 0n;
        await this.#pass(from, self);
        const other = this.#stations.get(from);
        if (other === undefined || station === undefined || this.#isCut(from, self)) {
          throw new Error(`${from} cannot be reached`);
        }
        if (!this.#admits(other, station)) throw new Error(`${from} refused`);
        return other.handler.readPiece(self, name, offset, bytesMax);
      },
      activeSinceMs: (id) => {
        const self = station?.identity.memberId ?? 0n;
        if (!this.#isHeard(station, id)) return undefined;
        return this.#activeSinceMs.get(pair(id, self));
      },
      newestLevel: (id) =>
        this.#isHeard(station, id) ? this.#stations.get(id)?.identity.levels().newest : undefined,
      isAbsent: (id) => !this.#stations.has(id) && !this.#isCut(id, station?.identity.memberId ?? 0n),
      close: async () => {
        if (station !== undefined && this.#lives(station)) this.#stations.delete(station.identity.memberId);
      },
    };
  }

  /** Called when the process of a member has ended. */
  disconnect(id: MemberId): void {
    this.#stations.delete(id);
  }

  #pass(from: MemberId, to: MemberId): Promise<void> {
    return new Promise((resolve) => void this.#clock.after(this.#delayMs(from, to), resolve));
  }

  #isHeard(by: Party | undefined, id: MemberId): boolean {
    if (by === undefined || this.#isCut(id, by.identity.memberId)) return false;
    const other = this.#stations.get(id);
    return other !== undefined && refusalOf(by, other, true) === undefined;
  }

  /** Sends a message. Returns false if there is no connection, and the message is lost. */
  #send(station: Party, message: PeerMessage): boolean {
    const { memberId } = station.identity;
    if (!station.members.has(message.to)) return false;
    if (this.filter?.(message) === false || this.#isCut(memberId, message.to)) return true;
    const { lostPerMille, repeatedPerMille } = this.weather;
    if (this.#rng.below(1_000) < lostPerMille) return true;
    const copies = this.#rng.below(1_000) < repeatedPerMille ? 2 : 1;
    // A message is lost if the process for which it was meant has ended.
    const target = this.#stations.get(message.to);
    if (target === undefined) return false;
    for (let copy = 0; copy < copies; copy++) {
      this.#clock.after(this.#delayMs(memberId, message.to), () => this.#arrive(station, target, message));
    }
    return true;
  }

  #delayMs(from: MemberId, to: MemberId): number {
    const { delayMinMs, delayMaxMs, reordered, straggling = 0 } = this.weather;
    if (straggling > 0 && this.#rng.below(1_000) < straggling) return this.#rng.below(straggleMaxMs);
    const delayMs = delayMinMs + ((delayMaxMs - delayMinMs) * this.#rng.below(1_000)) / 1_000;
    if (reordered) return delayMs;
    const nowMs = this.#clock.monotonicMs();
    const atMs = Math.max(this.#lastAtMs.get(pair(from, to)) ?? 0, nowMs + delayMs);
    this.#lastAtMs.set(pair(from, to), atMs);
    return atMs - nowMs;
  }

  #arrive(station: Party, target: Party, message: PeerMessage): void {
    if (this.#stations.get(message.to) !== target || this.#isCut(message.from, message.to)) return;
    const link = pair(message.from, message.to);
    if (station.life < (this.#heardLife.get(link) ?? 0) || !this.#admits(target, station)) return;
    this.#heardLife.set(link, station.life);
    target.handler.receive(message);
  }

  /**
   * Whether a member accepts messages and requests of another one. If not, the sender
   * is told why if it has to know.
   */
  #admits(target: Party, station: Party): boolean {
    const lives = this.#lives(station);
    const refusal = refusalOf(target, station, lives);
    if (refusal === "removed" && lives) station.handler.removed(target.identity.memberId);
    if (refusal === "lost-data") station.handler.lostData?.(target.identity.memberId);
    if (refusal === "outdated-copy") station.handler.outdatedCopy?.();
    if (refusal === "unknown-member") tellOfUnknownMember(target, station);
    return refusal === undefined;
  }

  #lives(station: Party): boolean {
    return this.#stations.get(station.identity.memberId) === station;
  }

  /** Loses all messages from one member to another, but not those in the other direction. */
  cutOneWay(from: MemberId, to: MemberId): void {
    this.#cut.add(pair(from, to));
  }

  /** Separates the members into groups that cannot reach each other. */
  part(...groups: readonly (readonly MemberId[])[]): void {
    for (const group of groups) {
      for (const other of groups) {
        if (group === other) continue;
        for (const from of group) for (const to of other) this.cutOneWay(from, to);
      }
    }
  }

  /** Connects all members again. */
  heal(): void {
    this.#cut.clear();
    for (const from of this.#stations.keys()) {
      for (const to of this.#stations.keys()) this.#restamp(from, to);
    }
  }

  #restamp(a: MemberId, b: MemberId): void {
    const nowMs = this.#clock.monotonicMs();
    this.#activeSinceMs.set(pair(a, b), nowMs);
    this.#activeSinceMs.set(pair(b, a), nowMs);
  }

  #isCut(from: MemberId, to: MemberId): boolean {
    return this.#cut.has(pair(from, to));
  }
}

function pair(from: MemberId, to: MemberId): string {
  return `${from}>${to}`;
}
