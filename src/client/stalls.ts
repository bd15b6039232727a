/** Timeouts for transfers of any length. They fail for lack of progress, not because of their total duration. */

/** Less than this within the timeout is not progress. Otherwise a response that trickles would never end. */
export const progressBytesMin = 4 * 1024;

/** Watches one request, which must use {@link signal}. After a timeout, it is aborted with a "TimeoutError". */
export class StallTimer {
  readonly #abort = new AbortController();
  readonly signal = this.#abort.signal;
  #restart: ((timeoutMs: number) => void) | undefined;

  async within<Value>(timeoutMs: number, step: Promise<Value>): Promise<Value> {
    const timeout = Promise.withResolvers<never>();
    let timer: Timer | undefined;
    this.#restart = (delayMs) => {
      clearTimeout(timer);
      timer = setTimeout(() => {
        timeout.reject(new DOMException("the server stopped responding", "TimeoutError"));
        this.#abort.abort();
      }, delayMs);
    };
    this.#restart(timeoutMs);
    try {
      return await Promise.race([timeout.promise, step]);
    } finally {
      clearTimeout(timer);
      this.#restart = undefined;
    }
  }

  /** Returns `content` as a request body. Each slice that the connection takes restarts the timeout of {@link within}. */
  bodyOf(content: Uint8Array, timeoutMs: number): Uint8Array | ReadableStream<Uint8Array> {
    const sliceBytes = 64 * 1024;
    if (content.length <= sliceBytes) return content;
    let at = 0;
    return new ReadableStream({
      pull: (stream) => {
        this.#restart?.(timeoutMs);
        stream.enqueue(content.subarray(at, (at += sliceBytes)));
        if (at >= content.length) stream.close();
      },
    });
  }

  /** Streams a response. Only the time spent waiting for the server counts, so the reader may be slow. */
  async *chunksOf(
    { body }: Response,
    timeoutMs: number,
    bytesMin = progressBytesMin,
  ): AsyncIterable<Uint8Array> {
    const reader = body?.getReader();
    let isDone = reader === undefined;
    try {
      for (let bytes = 0, waitedMs = 0; !isDone;) {
        const startedAtMs = performance.now();
        const { done, value } = await this.within(Math.max(1, timeoutMs - waitedMs), reader!.read());
        waitedMs += performance.now() - startedAtMs;
        isDone = done;
        if (done) return;
        if ((bytes += value.length) >= bytesMin) [bytes, waitedMs] = [0, 0];
        yield value;
      }
    } finally {
      if (!isDone) this.#abort.abort();
    }
  }
}
