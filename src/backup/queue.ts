/** Runs tasks one at a time, in the order in which they were added. */
export class Queue {
  waiting = 0;
  #last: Promise<unknown> = Promise.resolve();
  #shared: Promise<void> | undefined;

  run<Result>(work: () => Promise<Result>): Promise<Result> {
    this.waiting++;
    const result = this.#last.then(work).finally(() => this.waiting--);
    this.#last = Promise.allSettled([result]).then(() => undefined);
    return result;
  }

  /**
   * Like {@link run}, but all callers share one task until it starts. So at most one such task waits, and each caller
   * gets the result of work that started after its call.
   */
  runShared(work: () => Promise<void>): Promise<void> {
    return (this.#shared ??= this.run(() => {
      this.#shared = undefined;
      return work();
    }));
  }
}
