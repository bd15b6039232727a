import { refuse } from "../base/errors";
import type { Call } from "./call";

/** The fields of `Call` that tell the gate when a waiting caller cancels. */
type Waiting = Pick<Call, "canceled" | "onCancel">;

/** Limits how many tasks run at the same time, and how many may wait for their turn. */
export class Gate {
  #running = 0;
  /**
   * Callbacks that start the waiting tasks, oldest first. A set, so that a canceled task is cheap to remove.
   */
  readonly #waiting = new Set<() => void>();

  constructor(
    readonly concurrencyMax: number,
    readonly waitingMax = Infinity,
  ) {}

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
    if (this.#running < this.concurrencyMax) this.#running++;
    else if (this.#waiting.size < this.waitingMax) await this.#turn(caller);
    else throw refuse("overloaded");
    try {
      return await task();
    } finally {
      // Hand the free slot directly to the oldest waiting task, so that a new task cannot jump the queue.
      const [next] = this.#waiting;
      if (next === undefined) this.#running--;
      else {
        this.#waiting.delete(next);
        next();
      }
    }
  }

  #turn(caller: Waiting | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const begin = (): void => resolve();
      this.#waiting.add(begin);
      caller?.onCancel(() => {
        if (this.#waiting.delete(begin)) reject(refuse("canceled"));
      });
    });
  }
}
