/** Background work that looks after the runtime while a member serves clients. */
import type { MemberWith } from "../member/member";
import type { Metrics } from "../metrics/metrics";
import { startStallMonitor } from "../metrics/stall-monitor";
import { startIdleCollector } from "./idle-collector";

export class RuntimeMonitor {
  #stallMs = 0;

  /** Starts the idle collector and the stall monitor. Returns a function that stops them. */
  start(member: MemberWith<"cluster">, metrics: Metrics, heartbeatIntervalMs: number): () => void {
    const stopIdleCollector = startIdleCollector();
    const stopStallMonitor = startStallMonitor({
      histogram: metrics.keelson.stall,
      longest: metrics.keelson.longestStall,
      // A leader that was blocked for longer than a heartbeat interval sent its heartbeats too late.
      reportMs: heartbeatIntervalMs,
      onStall: (lastedMs) => {
        this.#stallMs = Math.max(this.#stallMs, lastedMs);
        if (member.view.isLeader) metrics.server.heartbeatSendFailures.inc();
      },
    });
    return () => {
      stopStallMonitor();
      stopIdleCollector();
    };
  }

  /** The longest stall of the event loop since the last call. */
  takeStallMs(): number {
    const takenMs = this.#stallMs;
    this.#stallMs = 0;
    return takenMs;
  }
}
