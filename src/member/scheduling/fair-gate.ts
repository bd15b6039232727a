/** Limits how many long tasks run at the same time, like `api/gate.ts`, but gives free slots to the flows in turn. */
import { refuse } from "../../base/errors";
import { waitIn } from "../../base/trace";
import type { Flow, Requester } from "./flow";
import { FlowQueue, type Share } from "./flow-queue";

export interface Cancelable {
  readonly canceled: boolean;
  onCancel(listener: () => void): void;
}

interface FairGateOptions {
  readonly concurrencyMax: number;
  readonly waitingMax: number;
  flowOf(call: Requester): Flow;
  /**
   * Whether to keep slots free for other flows. While this is true, one flow gets at most half of the slots, and one
   * caller at most three quarters.
   */
  reserves(): boolean;
  /** Called when a task starts to wait behind others of its own flow. */
  backlogged(call: Requester): void;
  /** Called when a task has waited. */
  waited(flow: Flow, sinceMs: number): void;
  monotonicMs(): number;
}

export class FairGate {
  readonly queue = new FlowQueue<() => void>();
  #running = 0;

  constructor(private readonly options: FairGateOptions) {}

  /** The number of tasks that wait for a slot. */
  get waiting(): number {
    return this.queue.size;
  }

  /**
   * Waits for a slot, runs the task, and returns its result. A canceled call leaves the queue immediately. Throws
   * `overloaded` if the queue is full, except for the first waiting task of a flow.
   */
  async pass<Result>(task: () => Promise<Result>, call: Requester & Cancelable): Promise<Result> {
    if (call.canceled) throw refuse("canceled");
    const flow = this.options.flowOf(call);
    const share = this.queue.shareOf(flow);
    if (share.waiting === 0 && this.#mayStart(share)) this.#hold(share, 1);
    else await waitIn("queue", call, this.#wait(flow, share, call));
    try {
      return await task();
    } finally {
      this.#hold(share, -1);
      this.#release();
    }
  }

  /** Like {@link pass}, but resolves with a function that frees the slot. That function may be called more than once. */
  enter(call: Requester & Cancelable): Promise<() => void> {
    const entered = Promise.withResolvers<() => void>();
    this.pass(() => new Promise<void>((free) => entered.resolve(free)), call).catch(entered.reject);
    return entered.promise;
  }

  async #wait(flow: Flow, share: Share<() => void>, call: Requester & Cancelable): Promise<void> {
    const { waitingMax, backlogged, monotonicMs, waited } = this.options;
    if (this.queue.size >= waitingMax * (share.waiting > 0 ? 1 : 2)) throw refuse("overloaded");
    if (share.waiting + share.held > 0) backlogged(call);
    const sinceMs = monotonicMs();
    await new Promise<void>((resolve, reject) => {
      const ticket = this.queue.push(share, () => {
        this.queue.charge(share, 1 / flow.weight);
        resolve();
      });
      call.onCancel(() => {
        if (this.queue.remove(ticket)) reject(refuse("canceled"));
      });
    });
    waited(flow, sinceMs);
  }

  readonly #mayStart = ({ held, caller }: Share<() => void>): boolean => {
    const { concurrencyMax, reserves } = this.options;
    if (this.#running >= concurrencyMax) return false;
    return !reserves() || (held < concurrencyMax / 2 && caller.held < (3 * concurrencyMax) / 4);
  };

  #release(): void {
    for (let ticket; (ticket = this.queue.take(this.#mayStart)) !== undefined;) {
      this.#hold(ticket.share, 1);
      ticket.item();
    }
  }

  #hold(share: Share<() => void>, slots: number): void {
    this.#running += slots;
    this.queue.hold(share, slots);
  }
}
