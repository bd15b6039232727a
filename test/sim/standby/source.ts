/** The standby's source, and the events that happen to it. `connection.ts` shows them to its clients. */
import type { SourceOptions } from "../migration/source";
import { pick, type StandbyContext } from "./context";
import { SourceHistory } from "./history";

const periods = ["outage", "unreliable network", "idle period", "expired tokens", "rejected logins"] as const;
type Period = (typeof periods)[number];
const events = [
  ...periods,
  "broken watch",
  "stalled watch",
  "compaction",
  "missed compaction",
  "change of users",
  "upgrade",
] as const;

export class EventfulSource {
  readonly original: SourceHistory;
  replacement: SourceHistory | undefined;
  isEtcd34: boolean;
  isLost = false;
  /** What the operator has stopped for a cut-over. */
  stopped: "nothing" | "changes of users" | "all writes" = "nothing";
  /** How often all connections were reset, and how often all open watches stalled. */
  resets = 0;
  stalls = 0;
  readonly #untilMs = new Map<Period, number>();
  readonly #options: SourceOptions;

  constructor(private readonly context: StandbyContext) {
    const { rng, options, leases, clock } = context;
    this.#options = {
      rng: rng.fork(1),
      keys: options.workload.keys,
      // Only in runs with users do the other clients log in.
      auth: options.users ? "enabled" : pick(rng, "none", "disabled"),
      newLeaseId: () => leases.newId(),
    };
    this.original = new SourceHistory(clock, this.#options);
    this.isEtcd34 = rng.below(3) === 0;
    if (rng.below(2) === 0) this.#compact();
  }

  get current(): SourceHistory {
    return this.replacement ?? this.original;
  }

  get isDown(): boolean {
    return this.isLost || this.has("outage");
  }

  has(period: Period): boolean {
    const { clock, hasFaults } = this.context;
    return hasFaults() && clock.monotonicMs() < (this.#untilMs.get(period) ?? 0);
  }

  start(): void {
    const { rng, hasFaults } = this.context;
    // With few writes, old keys survive until a divergence is examined.
    this.#repeat(pick(rng, 60, 200, 1_000), () => {
      if (this.stopped !== "all writes" && !this.has("idle period")) this.current.write();
    });
    this.#repeat(pick(rng, 4_000, 8_000, 16_000), () => hasFaults() && this.#cause(pick(rng, ...events)));
  }

  #repeat(gapMsMax: number, work: () => unknown): void {
    const { clock, rng, truth } = this.context;
    clock.after(rng.below(gapMsMax), () => {
      if (this.isLost || truth.standby.isPromoted) return;
      work();
      this.#repeat(gapMsMax, work);
    });
  }

  #cause(event: (typeof events)[number]): void {
    const { rng, clock, note } = this.context;
    if (event === "upgrade" && !this.isEtcd34) return;
    if (event === "change of users" && this.stopped !== "nothing") return;
    note(`source: ${event}`);
    const durationMs = rng.below(pick(rng, 1_000, 4_000, 12_000));
    switch (event) {
      case "broken watch":
        this.resets++;
        return;
      case "stalled watch":
        this.stalls++;
        return;
      case "compaction":
        return this.#compact();
      case "missed compaction":
        clock.after(durationMs, () => this.#compact(rng.below(2)));
        return this.#begin("outage", durationMs);
      case "change of users":
        return this.current.store.changeUsers();
      case "upgrade":
        this.isEtcd34 = false;
        return this.#begin("outage", durationMs);
      default:
        return this.#begin(event, durationMs);
    }
  }

  #begin(period: Period, durationMs: number): void {
    if (period === "outage") this.resets++;
    this.#untilMs.set(period, this.context.clock.monotonicMs() + durationMs);
  }

  #compact(keptRevisions: number = pick(this.context.rng, 0, 3, 20, 150)): void {
    this.current.store.compact(this.current.model.revision - keptRevisions);
  }

  /** Gives the source another history. Only a replaced cluster has another id. */
  replace(): void {
    const { rng, clock, note, truth } = this.context;
    const { original } = this;
    const { revision } = original.model;
    const how = pick(rng, "restored", "restored", "restored", "restored with a bump", "wiped", "replaced");
    const next = new SourceHistory(clock, { ...this.#options, ...(how === "wiped" && { auth: "none" }) });
    const lostRevisions = how === "wiped" ? revision : pick(rng, 1, 3, 15, 150);
    // A standby that is behind the backup has not diverged, so most backups are older than the standby.
    const newest = rng.below(5) === 0 ? revision : truth.revision;
    next.restore(original.model, Math.max(1, newest - lostRevisions));
    if (how === "replaced") next.store.clusterId++;
    if (how === "restored with a bump")
      next.bump = next.model.revision = next.model.compacted = revision + 1_000;
    // The standby assumes that an auth revision identifies the users.
    if (how !== "wiped") next.store.auth = original.store.auth;
    original.endedAtMs = clock.wallMs();
    this.replacement = next;
    note(`source: ${how}`);
    this.#begin("outage", rng.below(2_000));
    if (rng.below(4) === 0) return;
    for (const goal = newest + pick(rng, 0, 2, 5, 50); next.model.revision < goal;) next.write();
    const compacts = rng.below(2) === 0;
    if (compacts) this.#compact(rng.below(3));
    note(`source: overtakes ${compacts ? "with" : "without"} a compaction`);
  }
}
