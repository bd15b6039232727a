/**
 * Simulates the network between members in virtual time. Each pair of members has one link in each direction.
 * A link can be disconnected, blocked, slow or lossy. It can also repeat messages, or let them overtake each
 * other. Messages are passed as objects. Their encoding has its own tests.
 */
import type { MemberId } from "../../src/base/ids";
import type { PeerMessage } from "../../src/member/requests/peer-message";
import type { PeerAddress, Peers } from "../../src/member/ports";
import type { Rng } from "../../src/base/rng";
import type { VirtualClock } from "./clock";
import { type Party, refusalOf, tellOfUnknownMember } from "./introductions";

export interface LinkOptions {
  /**
   * The delay in one direction: the minimum, and the mean of a random addition
   * with an exponential distribution.
   */
  readonly delayMinMs: number;
  readonly delayMeanMs: number;
  /** How many of 1,000 messages are lost, and how many arrive twice. */
  readonly lossPermille: number;
  readonly repeatPermille: number;
  readonly overtakePermille: number;
  /** The most messages that are on their way on one link. Further ones are lost. */
  readonly capacity: number;
  /** Pieces of files have at most this size, even if more was requested. */
  readonly pieceBytes: number;
}

/** A member's process, as the network knows it. */
interface Endpoint extends Party {
  /** Runs `work` in this process. While it is paused the work waits. After its end the work is dropped. */
  enter(work: () => void): void;
  readonly alive: boolean;
}

interface Link {
  cut: boolean;
  cutAtMs: number;
  clogUntilMs: number;
  lastArrivalMs: number;
  underWay: number;
  /** When messages began to arrive without a pause, and when the last one arrived. */
  activeSinceMs: number;
  arrivedAtMs: number;
  /**
   * The newest process of the sender from which a message has arrived. Messages of older ones are dropped.
   */
  heardLife: number;
}

/** If no message arrives for this long, a link does not count as active. */
const activeGapMs = 1_000;
/** A sender notices after this time that a link is disconnected. */
const cutNoticedMs = 1_000;
/** A request for a piece of a file fails after this time if the link is disconnected or lossy. */
const fetchTimeoutMs = 1_000;

interface NetworkObserver {
  /** Called when a member sends a message. */
  leaves(message: PeerMessage): void;
  /** Called before and after a member handles a message. */
  arrives(message: PeerMessage): void;
  arrived(message: PeerMessage): void;
}

export class Links {
  readonly counts = { sent: 0, lost: 0, repeated: 0, pieces: 0 };
  options: LinkOptions;
  /** Whether an idle link counts as active, as between two followers of the real transport, which sends pings. */
  hasPings = false;
  readonly #clock: VirtualClock;
  readonly #rng: Rng;
  readonly #observer: NetworkObserver;
  readonly #endpoints = new Map<MemberId, Endpoint>();
  readonly #links = new Map<MemberId, Map<MemberId, Link>>();
  #lives = 0;

  constructor(clock: VirtualClock, rng: Rng, options: LinkOptions, observer: NetworkObserver) {
    this.#clock = clock;
    this.#rng = rng;
    this.options = options;
    this.#observer = observer;
  }

  /** Returns the `Peers` port for one process of a member. `enter` and `alive` belong to that process. */
  peers(life: Pick<Endpoint, "enter"> & { readonly alive: () => boolean }): Peers {
    let endpoint: Endpoint | undefined;
    const self = (): MemberId => endpoint!.identity.memberId;
    return {
      start: (identity, handler) => {
        endpoint = {
          identity,
          handler,
          life: ++this.#lives,
          members: new Set(),
          enter: life.enter,
          fresh: true,
          get alive() {
            return life.alive();
          },
        };
        this.#endpoints.set(identity.memberId, endpoint);
      },
      setMembers: (addresses: readonly PeerAddress[]) => {
        if (endpoint !== undefined) endpoint.members = new Set(addresses.map(({ id }) => id));
      },
      send: (messages) => {
        if (endpoint === undefined || !this.#isPresent(endpoint)) return false;
        let all = true;
        for (const message of messages) {
          this.#observer.leaves(message);
          if (this.#isReached(endpoint, message.to)) this.#send(endpoint, message);
          else all = false;
        }
        return all;
      },
      fetchPiece: (from, name, offset, bytesMax) => this.#fetch(endpoint!, from, name, offset, bytesMax),
      activeSinceMs: (id) => {
        return this.#isHeard(endpoint!, id) ? this.#link(id, self()).activeSinceMs : undefined;
      },
      newestLevel: (id) => {
        const other = this.#endpoints.get(id);
        return this.#isHeard(endpoint!, id) && other?.alive === true
          ? other.identity.levels().newest
          : undefined;
      },
      isAbsent: (id) => this.#endpoints.get(id)?.alive !== true && !this.#link(self(), id).cut,
      close: () => {
        if (endpoint !== undefined && this.#isPresent(endpoint)) this.#endpoints.delete(self());
        return Promise.resolve();
      },
    };
  }

  /** Removes the endpoint of a process that has ended. */
  drop(id: MemberId): void {
    this.#endpoints.delete(id);
  }

  cut(from: MemberId, to: MemberId, isCut = true): void {
    const link = this.#link(from, to);
    if (isCut && !link.cut) link.cutAtMs = this.#clock.monotonicMs();
    link.cut = isCut;
  }

  isCut(from: MemberId, to: MemberId): boolean {
    return this.#link(from, to).cut;
  }

  /** Delays all messages on a link until `untilMs`. */
  clog(from: MemberId, to: MemberId, untilMs: number): void {
    this.#link(from, to).clogUntilMs = untilMs;
  }

  /** Repairs all links. */
  heal(): void {
    for (const row of this.#links.values()) {
      for (const link of row.values()) {
        link.cut = false;
        link.clogUntilMs = 0;
      }
    }
  }

  #link(from: MemberId, to: MemberId): Link {
    let row = this.#links.get(from);
    if (row === undefined) this.#links.set(from, (row = new Map()));
    let link = row.get(to);
    if (link === undefined) {
      link = {
        cut: false,
        cutAtMs: 0,
        clogUntilMs: 0,
        lastArrivalMs: 0,
        underWay: 0,
        activeSinceMs: 0,
        arrivedAtMs: Number.NEGATIVE_INFINITY,
        heardLife: 0,
      };
      row.set(to, link);
    }
    return link;
  }

  /** Whether the process still runs, has not closed its port, and has not been replaced by a newer one. */
  #isPresent(endpoint: Endpoint): boolean {
    return endpoint.alive && this.#endpoints.get(endpoint.identity.memberId) === endpoint;
  }

  /** Whether the sender believes that it is connected to a member. */
  #isReached(from: Endpoint, to: MemberId): boolean {
    const link = this.#link(from.identity.memberId, to);
    const isLost = link.cut && this.#clock.monotonicMs() - link.cutAtMs >= cutNoticedMs;
    return from.members.has(to) && !isLost && this.#endpoints.get(to)?.alive === true;
  }

  #isHeard(by: Endpoint, id: MemberId): boolean {
    const { arrivedAtMs, cut } = this.#link(id, by.identity.memberId);
    // The system closes the connections of a process that has ended.
    if (!cut && this.#endpoints.get(id)?.alive !== true) return false;
    const isPinged = this.hasPings && !cut && this.#endpoints.get(id)!.members.has(by.identity.memberId);
    return by.members.has(id) && (isPinged || this.#clock.monotonicMs() - arrivedAtMs <= activeGapMs);
  }

  #delayMs(): number {
    const { delayMinMs, delayMeanMs } = this.options;
    if (delayMeanMs === 0) return delayMinMs;
    return delayMinMs - Math.log(1 - this.#rng.below(1_000_000) / 1_000_000) * delayMeanMs;
  }

  #chance(permille: number): boolean {
    return permille > 0 && this.#rng.below(1_000) < permille;
  }

  #send(sender: Endpoint, message: PeerMessage): void {
    const { lossPermille, repeatPermille, capacity } = this.options;
    const link = this.#link(message.from, message.to);
    this.counts.sent++;
    if (link.cut || link.underWay >= capacity || this.#chance(lossPermille)) {
      this.counts.lost++;
      return;
    }
    this.#schedule(link, sender, message);
    if (this.#chance(repeatPermille)) {
      this.counts.repeated++;
      this.#schedule(link, sender, message);
    }
  }

  #schedule(link: Link, sender: Endpoint, message: PeerMessage): void {
    const nowMs = this.#clock.monotonicMs();
    let atMs = Math.max(nowMs + this.#delayMs(), link.clogUntilMs);
    if (!this.#chance(this.options.overtakePermille)) {
      atMs = Math.max(atMs, link.lastArrivalMs);
      link.lastArrivalMs = atMs;
    }
    link.underWay++;
    this.#clock.after(atMs - nowMs, () => {
      link.underWay--;
      const endpoint = this.#endpoints.get(message.to);
      // If the link is disconnected, messages on their way are lost too.
      if (endpoint === undefined || !endpoint.alive || link.cut) {
        this.counts.lost++;
        return;
      }
      endpoint.enter(() => this.#deliver(link, sender, endpoint, message));
    });
  }

  #deliver(link: Link, sender: Endpoint, endpoint: Endpoint, message: PeerMessage): void {
    if (sender.life < link.heardLife || !this.#admits(endpoint, sender)) return;
    link.heardLife = sender.life;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - link.arrivedAtMs > activeGapMs) link.activeSinceMs = nowMs;
    link.arrivedAtMs = nowMs;
    this.#observer.arrives(message);
    endpoint.handler.receive(message);
    this.#observer.arrived(message);
  }

  /**
   * Whether a member accepts messages and requests of another one. If not, the sender
   * is told why if it has to know.
   */
  #admits(endpoint: Endpoint, sender: Endpoint): boolean {
    const refusal = refusalOf(endpoint, sender, this.#isPresent(sender));
    if (refusal === undefined) return true;
    if (refusal === "removed") this.#turnAway(endpoint, sender.identity.memberId);
    else if (refusal === "unknown-member") tellOfUnknownMember(endpoint, sender);
    // A member without data would dial its peers, and be told there. This network has only the messages that Raft sends.
    else if (refusal === "not-ready") endpoint.handler.lostData?.(sender.identity.memberId);
    else if (refusal === "lost-data") {
      sender.enter(() => sender.handler.lostData?.(endpoint.identity.memberId));
    } else if (refusal === "outdated-copy") sender.enter(() => sender.handler.outdatedCopy?.());
    return false;
  }

  /** A member that was removed is told so, as in the real handshake. */
  #turnAway(by: Endpoint, removed: MemberId): void {
    const told = this.#endpoints.get(removed);
    if (told === undefined || this.#link(by.identity.memberId, removed).cut) return;
    this.#clock.after(this.#delayMs(), () => told.enter(() => told.handler.removed(by.identity.memberId)));
  }

  #fetch(to: Endpoint, from: MemberId, name: string, offset: number, bytesMax: number): Promise<Uint8Array> {
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    const self = to.identity.memberId;
    const back = (settle: () => void): void =>
      void this.#clock.after(this.#delayMs(), () => {
        if (to.alive) to.enter(settle);
      });
    this.#clock.after(fetchTimeoutMs, () => {
      if (to.alive) to.enter(() => reject(new Error(`nothing came from ${from} in time`)));
    });
    this.#clock.after(this.#delayMs(), () => {
      const server = this.#endpoints.get(from);
      const lost = this.#chance(this.options.lossPermille);
      if (server === undefined || !server.alive || lost || this.#link(self, from).cut) return;
      server.enter(() => {
        if (!this.#admits(server, to)) return;
        this.counts.pieces++;
        server.handler.readPiece(self, name, offset, Math.min(bytesMax, this.options.pieceBytes)).then(
          (piece) => {
            if (!this.#link(from, self).cut) back(() => resolve(piece.slice()));
          },
          (error: unknown) => back(() => reject(error)),
        );
      });
    });
    return promise;
  }
}
