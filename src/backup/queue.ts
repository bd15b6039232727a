/** Runs tasks one at a time, in the order in which they were added. */
export class Queue {
  waiting = 0;
  #last: Promise<unknown> = Promise.resolve();

  run<Result>(work: () => Promise<Result>): Promise<Result> {
    this.waiting++;
    const result = this.#last.then(work).finally(() => this.waiting--);
    this.#last = Promise.allSettled([result]).then(() => undefined);
    return result;
  }
}
