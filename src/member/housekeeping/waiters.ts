/** The callers that wait for a long job, such as a compaction. */
import { refuse } from "../../base/errors";

/** Lets the caller of a long operation receive progress reports and cancel the operation. */
export interface WorkContext {
  progress(done: number, total: number): void;
  readonly canceled: boolean;
}

interface Waiter extends PromiseWithResolvers<void> {
  readonly by: WorkContext | undefined;
}

export class Waiters {
  readonly #waiters: Waiter[] = [];
  #stopped = false;

  get isEmpty(): boolean {
    return this.#waiters.length === 0;
  }

  wait(by: WorkContext | undefined): Promise<void> {
    if (this.#stopped) throw refuse("stopped");
    const waiter: Waiter = { ...Promise.withResolvers<void>(), by };
    this.#waiters.push(waiter);
    return waiter.promise;
  }

  /** Also rejects the callers that have canceled. */
  reportProgress(done: number, total: number): void {
    for (const waiter of this.#waiters.splice(0)) {
      if (waiter.by?.canceled === true) waiter.reject(refuse("canceled"));
      else {
        waiter.by?.progress(done, total);
        this.#waiters.push(waiter);
      }
    }
  }

  resolve(): void {
    for (const { resolve } of this.#waiters.splice(0)) resolve();
  }

  stop(): void {
    this.#stopped = true;
    for (const { reject } of this.#waiters.splice(0)) reject(refuse("stopped"));
  }
}
