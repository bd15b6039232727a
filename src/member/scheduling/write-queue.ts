/**
 * Holds writes in a fair queue before they are proposed, if too many are in flight. All later stages (forwarding, the
 * log, replication and applying) are first in, first out. They must stay nearly empty, or a light flow would wait there
 * behind a heavy one.
 */
import { refuse } from "../../base/errors";
import { sliceBudgetMs, uncommittedBytesMax } from "../../base/limits";
import type { Clock } from "../../base/ports";
import type { ApplyResult } from "../../state/results";
import type { Bystanders } from "./bystanders";
import { resultCostUs } from "./costs";
import type { Delays } from "./delays";
import type { Flow, Requester } from "./flow";
import { FlowQueue, type Share, type Ticket } from "./flow-queue";
import { type WindowParts, windowUsMin, WriteWindow } from "./write-window";

/**
 * A flow is light if its writes in flight cost less than this and it has no backlog. A light flow may use the reserve
 * when the window is full.
 */
const lightUs = 30;
const lightWaitingMax = 2;
/**
 * The cost that light flows may have in flight beyond the window. Callers that are light in total may use twice as
 * much, so a caller that spreads its load over many prefixes cannot exhaust the reserve for them.
 */
const reserveUs = 2 * windowUsMin;
/**
 * If no write finishes for this long, there is no leader or a disk hangs. The queue then proposes all writes, so that
 * they get the usual timeouts and errors.
 */
const stalledMs = 500;
/** About how long one window of writes keeps the cluster busy. While the brake is on, a pause follows each window. */
const burstMs = 5;
/** While the brake is on, the window is at most this value divided by the square of the brake's factor. */
const brakedWindowUs = 18_000;
/** More waiting writes than this count as a flood. Fewer can come from a bulk load by a few sequential clients. */
const floodWritesMin = 16;
/**
 * When a write has waited this long, the brake is suspended for `unbrakedMs`. Otherwise the brake could make clients
 * time out while the CPU is idle.
 */
const brakedWaitMsMax = 1_000;
const unbrakedMs = 100;

export interface Write {
  readonly flow: Flow;
  readonly author: Requester;
  readonly bytes: number;
  readonly costUs: number;
  propose(): Promise<ApplyResult>;
}

interface Waiting {
  readonly write: Write;
  readonly sinceMs: number;
  /** The value of `#servedUs` at which a first-in, first-out queue would have reached this write. */
  readonly turnAtUs: number;
  resolve(result: Promise<ApplyResult>): void;
  reject(error: unknown): void;
}

interface WriteQueueParts extends WindowParts {
  readonly clock: Pick<Clock, "monotonicMs" | "after">;
  readonly delays: Delays;
  readonly requestTimeoutMs: number;
  readonly bystanders: Pick<Bystanders, "exist" | "backlogged">;
  readonly brake: { readonly factor: number };
}

export class WriteQueue {
  readonly queue = new FlowQueue<Waiting>();
  readonly window: WriteWindow;
  /** The cost of the writes in flight, within the window and in the reserve. */
  #windowedUs = 0;
  #reservedUs = 0;
  /** The waiting writes, oldest first. */
  readonly #arrivals = new Set<Ticket<Waiting>>();
  #waitingBytes = 0;
  #waitingUs = 0;
  /** The total cost of the writes whose turn has come. */
  #servedUs = 0;
  #silentMs = 0;
  #isPaused = false;
  /** The time until the brake applies again. */
  #unbrakedMs = 0;

  constructor(private readonly parts: WriteQueueParts) {
    this.window = new WriteWindow(parts);
  }

  /** Proposes the write now or when it is its flow's turn. Throws if too much is waiting, as the proposal queue does. */
  submit(write: Write): Promise<ApplyResult> {
    const share = this.queue.shareOf(write.flow);
    const sinceMs = this.parts.clock.monotonicMs();
    if (this.queue.size === 0 && this.#isOpen) return this.#start(share, write, sinceMs);
    if (this.#waitingBytes > uncommittedBytesMax * (share.waiting > 0 ? 1 : 2))
      throw refuse("requestTooManyRequests");
    write.author.trace?.enter("queue", sinceMs);
    return new Promise((resolve, reject) => {
      const turnAtUs = this.#servedUs + this.#waitingUs;
      this.#arrivals.add(this.queue.push(share, { write, sinceMs, turnAtUs, resolve, reject }));
      this.#waitingUs += write.costUs;
      this.#waitingBytes += write.bytes;
      if (share.waiting === 1) this.#release();
      else this.parts.bystanders.backlogged(write.author.remote ?? "");
    });
  }

  elapsed(durationMs: number): void {
    this.#silentMs = this.#windowedUs === 0 ? 0 : this.#silentMs + durationMs;
    this.#unbrakedMs = Math.max(0, this.#unbrakedMs - durationMs);
    this.#release();
    this.#expire();
  }

  /**
   * Ends the wait of writes that have reached the request timeout. A write is refused only if it would have timed out
   * without scheduling too. If it is late because others overtook it, it is proposed.
   */
  #expire(): void {
    const dueMs = this.parts.clock.monotonicMs() - this.parts.requestTimeoutMs;
    const servedUs = this.#servedUs;
    for (const ticket of this.#arrivals) {
      const { sinceMs, turnAtUs, reject } = ticket.item;
      if (sinceMs > dueMs) return;
      this.queue.remove(ticket);
      if (turnAtUs <= servedUs) this.#serve(ticket);
      else {
        this.#forget(ticket);
        // Unlike a timeout, this tells the client that the write was not applied.
        reject(refuse("requestTooManyRequests"));
      }
    }
  }

  /** Proposes all waiting writes. Called when the member stops, so each proposal fails and its caller gets an error. */
  flush(): void {
    this.#silentMs = Infinity;
    this.#release();
  }

  get isFlooded(): boolean {
    return this.queue.size > floodWritesMin && this.parts.bystanders.exist;
  }

  get #brakeFactor(): number {
    return this.isFlooded && this.#unbrakedMs === 0 ? this.parts.brake.factor : 0;
  }

  get #isOpen(): boolean {
    const sizeUs = Math.min(this.window.sizeUs, brakedWindowUs / this.#brakeFactor ** 2);
    return (!this.#isPaused && this.#windowedUs < sizeUs) || this.#silentMs >= stalledMs;
  }

  readonly #mayUseReserve = (caller: Share<Waiting>): boolean =>
    this.#reservedUs < (caller.held < lightUs ? 2 * reserveUs : reserveUs);

  #release(): void {
    const wasOpen = this.#isOpen;
    this.#startWaiting();
    if (!wasOpen || this.#isOpen || this.#brakeFactor === 0) return;
    this.#isPaused = true;
    this.parts.clock.after(burstMs * this.#brakeFactor, () => {
      this.#isPaused = false;
      this.#release();
    });
  }

  #startWaiting(): void {
    while (this.queue.size > 0) {
      const ticket = this.#isOpen ? this.queue.take() : this.queue.take(isLight, this.#mayUseReserve);
      if (ticket === undefined) return;
      this.#serve(ticket);
    }
  }

  #serve(ticket: Ticket<Waiting>): void {
    const { write, sinceMs, resolve, reject } = ticket.item;
    const nowMs = this.parts.clock.monotonicMs();
    this.#forget(ticket);
    this.#servedUs += write.costUs;
    if (nowMs - sinceMs > brakedWaitMsMax) this.#unbrakedMs = unbrakedMs;
    // Do not propose a canceled write. It could overwrite a newer one that the client has sent through another member.
    if (write.author.canceled === true) return reject(refuse("canceled"));
    this.queue.charge(ticket.share, write.costUs / write.flow.weight);
    this.parts.delays.record(write.flow, nowMs - sinceMs);
    try {
      resolve(this.#start(ticket.share, write, nowMs));
    } catch (error) {
      reject(error);
    }
  }

  #forget(ticket: Ticket<Waiting>): void {
    this.#arrivals.delete(ticket);
    this.#waitingBytes -= ticket.item.write.bytes;
    this.#waitingUs -= ticket.item.write.costUs;
  }

  #start(share: Share<Waiting>, write: Write, startedAtMs: number): Promise<ApplyResult> {
    const proposed = write.propose();
    const { costUs } = write;
    const isReserved = !this.#isOpen;
    const { round } = this.window;
    // One large write must not use up the part of the reserve that is kept for light callers.
    const heldUs = isReserved ? Math.min(costUs, reserveUs) : costUs;
    this.#hold(share, heldUs, isReserved);
    this.window.started(this.#windowedUs, isReserved ? undefined : costUs);
    proposed.then(
      (result) => {
        const nowMs = this.parts.clock.monotonicMs();
        this.#silentMs = 0;
        this.window.finished(round, nowMs - startedAtMs, nowMs);
        if (this.queue.size > 0) this.queue.charge(share, lateCostUs(write, result) / write.flow.weight);
        this.#hold(share, -heldUs, isReserved);
        this.#release();
      },
      // The error is ignored here, because the caller receives it through `proposed`.
      () => {
        this.#hold(share, -heldUs, isReserved);
        this.#release();
      },
    );
    return proposed;
  }

  #hold(share: Share<Waiting>, costUs: number, isReserved: boolean): void {
    this.queue.hold(share, costUs);
    if (isReserved) this.#reservedUs += costUs;
    else this.#windowedUs += costUs;
  }
}

function isLight({ held, waiting }: Share<Waiting>): boolean {
  return held < lightUs && waiting <= lightWaitingMax;
}

/**
 * The part of a write's cost that is known only after it is applied. The measured time covers work that the result does
 * not show, such as comparisons over ranges. Only the time above `sliceBudgetMs` counts, because short measurements are
 * too noisy.
 */
function lateCostUs({ author: { trace } }: Write, result: ApplyResult): number {
  return Math.max(resultCostUs(result), ((trace?.busyMs ?? 0) - sliceBudgetMs) * 1_000);
}
