/**
 * Queues linearizable reads until the leader has confirmed its leadership (thesis §6.4).
 *
 * Reads are confirmed in numbered rounds. A round takes all queued reads and notes the commit index. The round succeeds
 * once a quorum has answered a heartbeat with its number. Reads that arrive meanwhile wait for the next round.
 *
 * A leader never reuses a round number within its term. So a late heartbeat response cannot confirm a later round, even
 * if that round has a retry of the same read (etcd #20418).
 */
import type { LogIndex } from "../base/ids";
import type { ConfirmedRead } from "./types";

export class ReadIndexQueue {
  #waiting: number[] = [];
  #confirming: number[] = [];
  #index: LogIndex = 0;
  #round = 0;

  /** Number of the newest round of read confirmations. Heartbeats carry this number. 0 before the first round. */
  get round(): number {
    return this.#round;
  }
  get anyWaiting(): boolean {
    return this.#waiting.length > 0;
  }
  get underWay(): boolean {
    return this.#confirming.length > 0;
  }

  add(context: number): void {
    this.#waiting.push(context);
  }

  /**
   * Begins a confirmation round for all waiting reads, with `commit` as read index. No other round may be under
   * way.
   */
  begin(commit: LogIndex): void {
    this.#confirming = this.#waiting;
    this.#waiting = [];
    this.#index = commit;
    this.#round++;
  }

  /** Ends the round: its reads may be served once `index` is applied. */
  confirm(): ConfirmedRead[] {
    const index = this.#index;
    const reads = this.#confirming.map((context) => ({ context, index }));
    this.#confirming = [];
    return reads;
  }

  /** Cancels all reads and returns their contexts. */
  abandon(): number[] {
    const contexts = [...this.#confirming, ...this.#waiting];
    this.#confirming = [];
    this.#waiting = [];
    return contexts;
  }
}
