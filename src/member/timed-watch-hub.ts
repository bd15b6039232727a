/** Measures how long the watch hub takes to send its responses. The hub itself is deterministic and has no clock. */
import type { Clock } from "../base/ports";
import type { CreateDecision } from "../watch/create-decision";
import type { WatchCreateRequest } from "../proto/gen/etcd/rpc_pb";
import { WatchHub } from "../watch/hub";
import type { WatchStream } from "../watch/stream";
import type { WorkObserver } from "./work-observer";

type WatchObserver = Pick<WorkObserver, "watchEventsSent" | "watchControlSent" | "watchProgressSent">;

export class TimedWatchHub extends WatchHub {
  readonly #clock: Clock;
  readonly #observer: WatchObserver;

  constructor(options: ConstructorParameters<typeof WatchHub>[0], clock: Clock, observer: WatchObserver) {
    super(options);
    this.#clock = clock;
    this.#observer = observer;
  }

  override flush(): void {
    if (this.hasUnflushed) this.#timeEvents(() => super.flush());
  }

  override work(budget?: Parameters<WatchHub["work"]>[0], stream?: WatchStream): boolean {
    // Flush first, so that these events are not counted twice.
    this.flush();
    return this.#timeEvents(() => super.work(budget, stream));
  }

  override createWatcher(stream: WatchStream, request: WatchCreateRequest): CreateDecision["kind"] {
    let outcome: CreateDecision["kind"] = "refused";
    this.#observer.watchControlSent(this.#time(() => (outcome = super.createWatcher(stream, request))));
    return outcome;
  }

  override cancelWatcher(stream: WatchStream, watchId: bigint, reason?: string): void {
    this.#observer.watchControlSent(this.#time(() => super.cancelWatcher(stream, watchId, reason)));
  }

  override answerProgress(stream: WatchStream): void {
    this.#observer.watchProgressSent(this.#time(() => super.answerProgress(stream)));
  }

  #time(send: () => void): number {
    const startedAtMs = this.#clock.monotonicMs();
    send();
    return this.#clock.monotonicMs() - startedAtMs;
  }

  #timeEvents<Result>(send: () => Result): Result {
    const before = this.eventsSent;
    const startedAtMs = this.#clock.monotonicMs();
    const result = send();
    const events = this.eventsSent - before;
    if (events > 0) this.#observer.watchEventsSent(this.#clock.monotonicMs() - startedAtMs, events);
    return result;
  }
}
