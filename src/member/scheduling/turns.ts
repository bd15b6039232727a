/**
 * Shares the event loop between short reads, slices of lists and steps of watch catch-up. Each turn of the event loop
 * runs queued work only up to a cost budget.
 */
import { sliceBudgetMs } from "../../base/limits";
import type { Clock } from "../../base/ports";
import type { Delays } from "./delays";
import type { Flow } from "./flow";
import { FlowQueue, type Share } from "./flow-queue";

/**
 * The cost budget of one turn while there are bystanders. If other work on the event loop takes longer than this, the
 * budget grows to match it, up to `turnUsMax`.
 */
const turnUs = 1_000;
const turnUsMax = 4_000;
/** Without bystanders, short reads bypass the queue up to this total cost per turn, because queueing adds overhead. */
const relaxedDirectUs = sliceBudgetMs * 1_000;
/**
 * While there are bystanders, this many turns without queued work follow each turn that ran some. A bystander's message
 * needs one turn to be read and handled, and one for its reply to be written. An idle turn takes only microseconds.
 */
const freeTurns = 2;
/** Reads that keep the event loop busy for less than this share of the time do not saturate it. */
const saturatedShare = 0.25;

interface Task {
  readonly flow: Flow;
  readonly sinceMs: number;
  /** Light tasks run even while the brake pauses heavy ones. */
  readonly isLight: boolean;
  /** Reports its cost through {@link Turns.spend}. Must not throw. */
  run(): void;
}

interface TurnsParts {
  readonly clock: Pick<Clock, "monotonicMs" | "defer" | "after">;
  readonly delays: Delays;
  readonly brake: { readonly factor: number };
  readonly bystanders: { readonly exist: boolean };
}

const isLightFirst = ({ first }: Share<Task>): boolean => first!.item.isLight;

export class Turns {
  readonly queue = new FlowQueue<Task>();
  /** The cost of the reads that ran without waiting since `#directSinceMs`. */
  #directUs = 0;
  #directSinceMs = 0;
  /** The cost of the task that is running, if any. */
  #taskUs: number | undefined;
  #waitingReads = 0;
  #isScheduled = false;
  #isPaused = false;
  /** The pause that the brake requires for past heavy work. It accumulates until it reaches 1 ms, a timer's minimum. */
  #owedMs = 0;

  constructor(private readonly parts: TurnsParts) {}

  /** True if a read must wait for its turn. */
  get isBusy(): boolean {
    return (
      this.#waitingReads > 0 || this.#directUs > (this.parts.bystanders.exist ? turnUs : relaxedDirectUs)
    );
  }

  /** Records the cost of work that has just been done. */
  spend(costUs: number): void {
    if (this.#taskUs !== undefined) {
      this.#taskUs += costUs;
      return;
    }
    this.#directUs += costUs;
    if (this.#directUs <= turnUs || this.#isScheduled) return;
    const nowMs = this.parts.clock.monotonicMs();
    if (this.#directUs < (nowMs - this.#directSinceMs) * 1_000 * saturatedShare) {
      this.#directUs = costUs;
      this.#directSinceMs = nowMs;
    }
    if (this.#directUs > turnUs) this.#schedule();
  }

  /**
   * Queues a task. `isHeavy` says whether the task's connection is heavy. It is ignored for a short read, which is
   * heavy only if its flow has a backlog.
   */
  push(flow: Flow, isHeavy: boolean, run: () => void): void {
    const share = this.queue.shareOf(flow);
    const isLight = flow.kind === "read" ? share.waiting === 0 : !isHeavy;
    this.queue.push(share, { flow, sinceMs: this.parts.clock.monotonicMs(), isLight, run });
    if (flow.kind === "read") this.#waitingReads++;
    if (isLight || !this.#isPaused) this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    if (this.parts.bystanders.exist)
      this.parts.clock.defer(() => this.#skip(freeTurns, this.parts.clock.monotonicMs()));
    else this.parts.clock.defer(() => this.#run(turnUsMax));
  }

  #skip(turns: number, sinceMs: number): void {
    if (turns > 0) return this.parts.clock.defer(() => this.#skip(turns - 1, sinceMs));
    const othersUs = (this.parts.clock.monotonicMs() - sinceMs) * 1_000;
    this.#run(Math.max(turnUs, Math.min(turnUsMax, othersUs)));
  }

  #run(budgetUs: number): void {
    const nowMs = this.parts.clock.monotonicMs();
    this.#directUs = 0;
    this.#directSinceMs = nowMs;
    let heavyUs = 0;
    while (budgetUs > 0) {
      const ticket = this.queue.take(this.#isPaused ? isLightFirst : undefined);
      if (ticket === undefined) break;
      const { flow, sinceMs, isLight, run } = ticket.item;
      if (flow.kind === "read") this.#waitingReads--;
      this.parts.delays.record(flow, nowMs - sinceMs);
      // Every task costs at least 1, so that the budget eventually runs out.
      this.#taskUs = 1;
      run();
      this.queue.charge(ticket.share, this.#taskUs / flow.weight);
      budgetUs -= this.#taskUs;
      if (!isLight) heavyUs += this.#taskUs;
      this.#taskUs = undefined;
    }
    this.#isScheduled = false;
    this.#pauseAfter(heavyUs);
    if (this.queue.size > 0 && (!this.#isPaused || budgetUs <= 0)) this.#schedule();
  }

  #pauseAfter(heavyUs: number): void {
    this.#owedMs += (Math.min(heavyUs, turnUsMax) / 1_000) * this.parts.brake.factor;
    if (this.#owedMs < 1) return;
    this.#isPaused = true;
    this.parts.clock.after(this.#owedMs, () => {
      this.#isPaused = false;
      if (this.queue.size > 0) this.#schedule();
    });
    this.#owedMs = 0;
  }
}
