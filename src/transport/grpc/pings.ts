/** Limits how often a client may ping, as grpc-go does. --grpc-keepalive-min-time sets the minimum interval. */

/** A client may ping too early this many times. One more early ping closes the connection. */
const strikesMax = 2;
/** The minimum time between pings of a client that has no open calls. */
const idleMinTimeMs = 2 * 3_600_000;

export class PingPolicy {
  readonly #minTimeMs: number;
  #lastAtMs = Number.NEGATIVE_INFINITY;
  #strikes = 0;
  #forgiven = false;

  constructor(minTimeMs: number) {
    this.#minTimeMs = minTimeMs;
  }

  /** Called when the server has sent headers or data. The client's next ping is then exempt from the limit. */
  wrote(): void {
    this.#forgiven = true;
  }

  /** Checks a ping. False means that the connection must be closed. */
  received(nowMs: number, callsOpen: boolean): boolean {
    const sinceMs = nowMs - this.#lastAtMs;
    this.#lastAtMs = nowMs;
    if (this.#forgiven) {
      this.#forgiven = false;
      this.#strikes = 0;
      return true;
    }
    if (sinceMs < (callsOpen ? this.#minTimeMs : idleMinTimeMs)) this.#strikes++;
    return this.#strikes <= strikesMax;
  }
}
