/** Matches writes with their events, by revision. Either may arrive first. */
import type { Histogram } from "../../../src/command/bench/histogram";

interface Delivery {
  events: number;
  response?: { readonly atMs: number; readonly lags: Histogram };
}

export class WatchLag {
  readonly #open = new Map<number, Delivery>();

  constructor(private readonly watchers: number) {}

  /** The number of revisions for which the response or an event is missing. */
  get incomplete(): number {
    return this.#open.size;
  }

  /** The lag of each event of this write goes to `lags`, however late. An event that arrived first has a lag of 0. */
  responded(revision: number, atMs: number, lags: Histogram): void {
    const events = this.#open.get(revision)?.events ?? 0;
    if (events > 0) lags.record(0, events);
    this.#update(revision, { events, response: { atMs, lags } });
  }

  delivered(revision: number, atMs: number): void {
    const delivery = this.#open.get(revision) ?? { events: 0 };
    delivery.events++;
    delivery.response?.lags.record(atMs - delivery.response.atMs);
    this.#update(revision, delivery);
  }

  #update(revision: number, delivery: Delivery): void {
    if (delivery.response !== undefined && delivery.events === this.watchers) this.#open.delete(revision);
    else this.#open.set(revision, delivery);
  }
}
