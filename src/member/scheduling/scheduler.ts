/** Shares a saturated member fairly between flows. `README.md` explains the design. */
import { emptyBytes } from "../../base/bytes";
import { refuse } from "../../base/errors";
import type { Clock } from "../../base/ports";
import { waitIn } from "../../base/trace";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { ApplyResult } from "../../state/results";
import { contendedResponsesMax } from "../../watch/bounds";
import { hostOf, ipv4Of } from "../requests/client-address";
import { Brake } from "./brake";
import { Bystanders, periodMs } from "./bystanders";
import { Contention, prefixHashOf } from "./contention";
import { readCostUs, scheduledKeyOf, sliceCostUs, writeBytesOf, writeCostUs } from "./costs";
import { Delays } from "./delays";
import { FairGate } from "./fair-gate";
import { type Flow, type FlowKind, flowOf, type Requester } from "./flow";
import { Turns } from "./turns";
import { WriteQueue } from "./write-queue";

/** The time between two calls of {@link Scheduler.tick}. */
const tickMs = 100;
/** The periods, in ticks, of forgetting idle flows and recorded delays. Each is forgotten after one to two periods. */
const sweepTicks = 100;
const delayPeriodTicks = 300;

/** When scheduling is off, all tasks of a gate belong to this flow, so they run in arrival order. */
const onlyFlow = flowOf("list", { caller: { user: "" } });

export interface SchedulerParts {
  readonly isEnabled: boolean;
  /** See `MemberBounds.costFactor`. */
  readonly costFactor: number;
  readonly requestTimeoutMs: number;
  readonly clock: Omit<Clock, "wallMs">;
  logTimeMs(): number;
  weightOf(user: string, key: Uint8Array): number;
  isStopping(): boolean;
}

export class Scheduler {
  readonly isEnabled: boolean;
  readonly delays = new Delays();
  /** Detects contention among the writes of all members, and this member's linearizable reads and lagging watches. */
  readonly #consensus = new Contention();
  /**
   * Like `#consensus`, but includes serializable reads. They are tracked apart, because delaying writes does not help
   * them.
   */
  readonly #eventLoop = new Contention();
  readonly #bystanders = new Bystanders();
  readonly #brake: Brake;
  readonly #turns: Turns;
  readonly #writes: WriteQueue;
  readonly #gates: FairGate[] = [];
  #ticks = 0;
  /** The connection whose read or slice is running. */
  #source = "";
  /** Consecutive reads often come from one connection, so its parsed address is cached. */
  #remote = "";
  #address: number | string = "";

  constructor(private readonly parts: SchedulerParts) {
    this.isEnabled = parts.isEnabled;
    this.#brake = new Brake(parts.clock);
    const shared = { ...parts, delays: this.delays, bystanders: this.#bystanders, brake: this.#brake };
    this.#turns = new Turns(shared);
    this.#writes = new WriteQueue(shared);
  }

  /** True while several flows write, read linearizably or catch up. Always false if scheduling is off. */
  get isContended(): boolean {
    return this.#consensus.isContended;
  }

  /** True while many writes wait, and lightly used connections share the member with them. */
  get isFlooded(): boolean {
    return this.#writes.isFlooded;
  }

  /** Gauges for metrics. */
  get stats(): Readonly<Record<"waitingWrites" | "waitingReads" | "pauseFactor", number>> {
    const waitingReads = this.#gates.reduce((sum, { waiting }) => sum + waiting, this.#turns.queue.size);
    return { waitingWrites: this.#writes.queue.size, waitingReads, pauseFactor: this.#brake.factor };
  }

  #flowOf(kind: FlowKind, call: Requester, key = call.trace?.keys?.key ?? emptyBytes): Flow {
    return flowOf(kind, call, key, this.parts.weightOf(call.caller.user, key));
  }

  // --- Writes ----------------------------------------------------------------------------------------------------

  /** Called for every applied command, so that a member also notices the clients of other members. */
  noticeApplied(command: Command, isProposedHere: boolean): void {
    const { operation, user, clientIpv4, clientAddress, byMember, requestId } = command;
    const key = this.isEnabled && !byMember ? scheduledKeyOf(operation) : undefined;
    if (key === undefined) return;
    this.#noticeInBoth(user, clientIpv4 || clientAddress, key);
    if (isProposedHere || !this.isContended || requestId === undefined) return;
    this.#bystanders.charge(requestId.memberId, this.#writeCostUs(writeBytesOf(operation)), true);
  }

  #noticeInBoth(user: string, address: number | string, key: Uint8Array): void {
    const hash = prefixHashOf(key);
    this.#consensus.notice(user, address, hash);
    this.#eventLoop.notice(user, address, hash);
  }

  #writeCostUs(bytes: number): number {
    return writeCostUs(bytes) * this.parts.costFactor;
  }

  /** False if writes can be proposed directly, without {@link write}. */
  get schedulesWrites(): boolean {
    return this.#consensus.isContended || this.#writes.queue.size > 0;
  }

  /** Calls `propose` now, or when it is the turn of the write's flow, unless the call was canceled by then. */
  write(
    operation: Command["operation"],
    author: Requester,
    propose: () => Promise<ApplyResult>,
  ): Promise<ApplyResult> {
    const key = author.caller.kind === "member" ? undefined : scheduledKeyOf(operation);
    if (key === undefined) return propose();
    const flow = this.#flowOf("write", author, key);
    const bytes = writeBytesOf(operation);
    const costUs = this.#writeCostUs(bytes);
    this.#bystanders.charge(author.remote ?? "", costUs, true);
    return this.#writes.submit({ flow, author, bytes, costUs, propose });
  }

  // --- Reads -----------------------------------------------------------------------------------------------------

  /** Call this before a read. If it returns true, the read must go through {@link read}. */
  delaysRead(call: Requester, isSerializable: boolean): boolean {
    this.noticeRead(call, isSerializable);
    return this.#turns.isBusy && call.caller.kind !== "member";
  }

  noticeRead(call: Requester, isSerializable: boolean): void {
    const key = call.trace?.keys?.key;
    if (!this.isEnabled || key === undefined) return;
    const { user } = call.caller;
    this.#source = call.remote ?? "";
    const address = user === "" ? this.#addressOf(this.#source) : 0;
    if (isSerializable) return this.#eventLoop.notice(user, address, prefixHashOf(key));
    this.#noticeInBoth(user, address, key);
    if (this.isContended) this.#bystanders.charge(this.#source, 0, true);
  }

  #addressOf(remote: string): number | string {
    if (remote !== this.#remote) this.#address = ipv4Of(remote) || hostOf(remote);
    this.#remote = remote;
    return this.#address;
  }

  /** Runs `read` in its flow's turn. `read` must report its cost with {@link didRead} or {@link didSlice}. */
  read<Result>(
    call: Requester,
    read: () => Result | Promise<Result>,
    kind: FlowKind = "read",
  ): Promise<Result> {
    call.trace?.enter("queue");
    return new Promise((resolve, reject) => {
      this.#push(this.#flowOf(kind, call), call, () => {
        try {
          if (this.parts.isStopping()) throw refuse("stopped");
          resolve(read());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** Reports the rows that a read has scanned, and the bytes that it returns. */
  didRead(rows: number, bytes: number): void {
    if (this.#eventLoop.isContended) this.#spend(readCostUs(rows, bytes));
  }

  /** Reports how long a slice of a long read took, and the bytes that it produced. */
  didSlice(tookMs: number, bytes: number): void {
    if (this.isEnabled) this.#spend(sliceCostUs(tookMs, bytes));
  }

  #spend(costUs: number): void {
    this.#turns.spend(costUs * this.parts.costFactor);
    if (this.isContended) this.#bystanders.charge(this.#source, costUs * this.parts.costFactor);
  }

  #push(flow: Flow, { remote = "" }: Requester, run: () => void): void {
    this.#turns.push(flow, this.#bystanders.isHeavy(remote), () => {
      this.#source = remote;
      run();
    });
  }

  /**
   * Await this between the slices of a long read. It resolves when the call's flow has its next turn. `sliceMs` is how
   * long the last slice took, and `bytes` is what it produced.
   */
  nextSlice(call: Requester, sliceMs: number, bytes = 0): Promise<void> {
    const turn = new Promise<void>((resolve) => {
      if (!this.isEnabled) return this.parts.clock.defer(resolve);
      this.#push(this.#flowOf("list", call), call, () => {
        this.didSlice(sliceMs, bytes);
        resolve();
      });
    });
    return waitIn("queue", call, turn);
  }

  /**
   * Creates a gate for long reads. Set `reserves` if the tasks are CPU-bound. Running fewer of them at a time then
   * costs no throughput, so the gate can keep slots free for other flows.
   */
  gate(concurrencyMax: number, waitingMax: number, { reserves = false } = {}): FairGate {
    const { clock } = this.parts;
    const gate = new FairGate({
      concurrencyMax,
      waitingMax,
      flowOf: (call) => (this.isEnabled ? this.#flowOf("list", call) : onlyFlow),
      reserves: () => reserves && this.#eventLoop.isContended,
      monotonicMs: () => clock.monotonicMs(),
      backlogged: ({ remote = "" }) => {
        if (this.isContended) this.#bystanders.backlogged(remote);
      },
      waited: (flow, sinceMs) => {
        if (this.isEnabled) this.delays.record(flow, clock.monotonicMs() - sinceMs);
      },
    });
    this.#gates.push(gate);
    return gate;
  }

  // --- Watches ---------------------------------------------------------------------------------------------------

  /** How many responses one flush of the watch hub may send. */
  get liveResponsesMax(): number {
    return this.isContended ? contendedResponsesMax / this.parts.costFactor : Infinity;
  }

  /**
   * Runs one step of a watcher's catch-up in its flow's turn. `step` must call {@link didSlice}, and must not throw.
   * A stream queues one step at a time for all of its `laggingWatchers`.
   */
  catchUp(owner: Requester, key: Uint8Array, laggingWatchers: number, step: () => void): void {
    this.#brake.noticeQueue(laggingWatchers);
    const { caller, remote } = owner;
    if (remote !== undefined) this.#noticeInBoth(caller.user, this.#addressOf(remote), key);
    this.#push(this.#flowOf("watch", owner, key), owner, step);
  }

  // --- Time ------------------------------------------------------------------------------------------------------

  tick(): void {
    this.#consensus.elapsed(tickMs);
    this.#eventLoop.elapsed(tickMs);
    this.#writes.elapsed(tickMs);
    if (++this.#ticks % (periodMs / tickMs) === 0) this.#bystanders.endPeriod();
    const { waitingReads, waitingWrites } = this.stats;
    this.#brake.noticeQueue(waitingReads + waitingWrites);
    this.#brake.tick(this.#bystanders.exist);
    if (this.#ticks % delayPeriodTicks === 0) this.delays.rotate();
    if (this.#ticks % sweepTicks !== 0) return;
    for (const { queue } of [this.#turns, this.#writes, ...this.#gates]) queue.sweep();
  }

  stop(): void {
    this.#writes.flush();
  }
}
