/** Partitions between machines, DNS, and the requests that managed members send to peer URLs. */
import type { Rng } from "../../../src/base/rng";
import type { VirtualClock } from "../clock";
import type { Links } from "../links";
import { type Machine, urlOf } from "./machine";
import type { ManagedRunOptions } from "./options";

/** A replayed request arrives up to this much later. */
const replayMsMax = 20_000;

export class MachineNetwork {
  /** Changes what DNS answers to a machine. It may throw. */
  readonly dnsFaults = new Map<Machine, (urls: readonly string[]) => readonly string[]>();
  /** Machines whose requests to peer URLs are lost, although their members can connect. */
  readonly muted = new Set<Machine>();
  isNoisy = true;
  #cuts: (readonly [from: Machine, to: Machine])[] = [];

  constructor(
    private readonly clock: VirtualClock,
    private readonly rng: Rng,
    private readonly links: Links,
    private readonly machines: readonly Machine[],
    private readonly options: ManagedRunOptions,
  ) {}

  get isPartitioned(): boolean {
    return this.#cuts.length > 0;
  }

  /** Cuts `group` off from the other machines. If `isOneWay`, it still hears them. */
  isolate(group: readonly Machine[], isOneWay = false): void {
    for (const inside of group) {
      for (const outside of this.machines.filter((machine) => !group.includes(machine))) {
        this.#cuts.push([inside, outside]);
        if (!isOneWay) this.#cuts.push([outside, inside]);
      }
    }
    this.applyCuts();
  }

  cut(one: Machine, other: Machine): void {
    this.#cuts.push([one, other], [other, one]);
    this.applyCuts();
  }

  /** Links are between member ids, so this must also be called when a member has started. */
  applyCuts(): void {
    for (const [{ host: from }, { host: to }] of this.#cuts)
      if (from.id !== undefined && to.id !== undefined) this.links.cut(from.id, to.id);
  }

  heal(): void {
    this.#cuts = [];
    this.links.heal();
  }

  /** Resolves with the URLs of the first `count` machines, unless DNS is faulty. */
  async discover(machine: Machine, count: number): Promise<readonly string[]> {
    const urls = Array.from({ length: count }, (_, number) => urlOf(number));
    return this.dnsFaults.get(machine)?.(urls) ?? urls;
  }

  request(from: Machine, url: string, body: Uint8Array): Promise<Uint8Array> {
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    const { host } = from;
    const { life } = host;
    const to = this.machines.find((machine) => machine.url === url);
    if (to === undefined || this.muted.has(from)) return promise;
    const back = (settle: () => void) => this.#carry(to, from, 0, () => host.enter(life, settle));
    const deliver = (reply: typeof back) => () => {
      const { node } = to;
      if (node === undefined) return reply(() => reject(new Error("connection refused")));
      to.host.enter(to.host.life, () => {
        node.answer(body).then(
          (answer) => to.node === node && reply(() => resolve(answer)),
          (error: unknown) => reply(() => reject(error)),
        );
      });
    };
    this.#carry(from, to, 0, deliver(back));
    const hasEffect = !Buffer.from(body).includes('"hello"');
    if (hasEffect && this.#chance(this.options.requestReplayPermille))
      this.#carry(
        from,
        to,
        this.rng.below(replayMsMax),
        deliver(() => {}),
      );
    return promise;
  }

  #chance(permille: number): boolean {
    return this.isNoisy && this.rng.below(1_000) < permille;
  }

  #carry(from: Machine, to: Machine, extraMs: number, arrive: () => void): void {
    const { link, requestLossPermille } = this.options;
    const isCut = this.#cuts.some(([a, b]) => a === from && b === to);
    if (isCut || this.#chance(requestLossPermille)) return;
    this.clock.after(extraMs + link.delayMinMs + this.rng.below(1 + 4 * link.delayMeanMs), arrive);
  }
}
