import { clientOf } from "../base/byte-budget";
import { refuse } from "../base/errors";
import { waitIn } from "../base/trace";
import type { Call } from "./call";

/** The fields of `Call` that tell the gate who waits, and when that caller cancels. */
type Waiting = Pick<Call, "canceled" | "onCancel"> & Partial<Pick<Call, "caller" | "remote" | "trace">>;

/** Counts tasks, in total and for each client, and admits them by the rule of `base/domain/shared-pool.ts`. */
class Tasks {
  total = 0;
  readonly #byClient = new Map<string, number>();

  constructor(
    private readonly capacity: number,
    private readonly hasReserve: boolean,
  ) {}

  admits(client: string): boolean {
    const { total, capacity } = this;
    return (
      total < capacity ||
      (this.hasReserve && total < 2 * capacity && (this.#byClient.get(client) ?? 0) < capacity / 8)
    );
  }

  add(client: string, count: 1 | -1): void {
    this.total += count;
    const own = (this.#byClient.get(client) ?? 0) + count;
    if (own === 0) this.#byClient.delete(client);
    else this.#byClient.set(client, own);
  }
}

/**
 * Limits how many tasks run at the same time, and how many may wait for their turn. One client may fill the queue, but
 * others can then still enter it.
 */
export class Gate {
  readonly #running: Tasks;
  readonly #queued: Tasks;
  /** Callbacks that start the waiting tasks, oldest first, with their clients. */
  readonly #waiting = new Map<() => void, string>();

  constructor(
    readonly concurrencyMax: number,
    readonly waitingMax = Infinity,
    /** For tasks that last as long as their client likes: if one client has all slots, others get extra ones. */
    private readonly hasSpareSlots = false,
  ) {
    this.#running = new Tasks(concurrencyMax, hasSpareSlots);
    this.#queued = new Tasks(waitingMax, true);
  }

  /** The number of tasks that wait for their turn. */
  get waiting(): number {
    return this.#waiting.size;
  }

  /**
   * Waits for a free slot, runs the task, and returns its result. If `caller` cancels, the waiting task leaves the
   * queue immediately. Throws `overloaded` if the queue is full.
   */
  async pass<Result>(task: () => Promise<Result>, caller?: Waiting): Promise<Result> {
    if (caller?.canceled === true) throw refuse("canceled");
    const client = clientOf(caller?.caller?.user ?? "", caller?.remote);
    if (this.#running.admits(client)) this.#running.add(client, 1);
    else if (this.#queued.admits(client)) await waitIn("queue", caller, this.#turn(client, caller));
    else throw refuse("overloaded");
    try {
      return await task();
    } finally {
      this.#running.add(client, -1);
      this.#startWaiting();
    }
  }

  /** Hands free slots directly to the oldest waiting tasks, so that a new task cannot jump the queue. */
  #startWaiting(): void {
    for (const [begin, client] of this.#waiting) {
      if (this.#running.admits(client)) {
        this.#waiting.delete(begin);
        this.#queued.add(client, -1);
        this.#running.add(client, 1);
        begin();
      } else if (!this.hasSpareSlots) return;
    }
  }

  #turn(client: string, caller: Waiting | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const begin = (): void => resolve();
      this.#waiting.set(begin, client);
      this.#queued.add(client, 1);
      caller?.onCancel(() => {
        if (!this.#waiting.delete(begin)) return;
        this.#queued.add(client, -1);
        reject(refuse("canceled"));
      });
    });
  }
}
