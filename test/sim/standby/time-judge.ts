/** Checks a standby's times against virtual time: its age, the timestamps of revisions, and the pace of snapshots. */
import type { Member } from "../../../src/member/member";
import type { StandbyHost } from "../../../src/migration/standby/host";
import { standbyStatusOf } from "../../../src/service/standby/status";
import { claim, Violation } from "../violation";
import type { StandbyContext } from "./context";
import { keysOf } from "./history";
import type { EventfulSource } from "./source";

/** These limits are those of the manual. They are not imported, so that a change of the product's is noticed. */
const lateMsMax = 5_000;
const resolutionMs = 1_000;
const snapshotIntervalsMs = [15_000, 60_000, 240_000, 960_000, 3_600_000];
const roundingMs = 2;

export class TimeJudge {
  /** After a jump of the wall clock, or a pause with a drifting monotonic clock, log time is not the true time. */
  readonly #hasTrueClocks: boolean;
  /** When an engine first read each log time. With this, confirmations are also checked under wrong clocks. */
  readonly #readAtMs = new Map<number, number>();
  /** When the downloaded snapshots were recorded, by their purpose. */
  readonly #downloads = { keySnapshotsAtMs: [] as number[], passwordSnapshotsAtMs: [] as number[] };

  constructor(
    private readonly context: StandbyContext,
    private readonly source: EventfulSource,
  ) {
    const { faults, clockRateSpreadPercent } = context.options;
    this.#hasTrueClocks = faults.wallClock === undefined && clockRateSpreadPercent <= 1;
  }

  /** Returns the function to call when this host's engine downloads a snapshot. */
  observe(host: StandbyHost): () => void {
    const { clock, fail } = this.context;
    const [view, save] = [host.view.bind(host), host.save.bind(host)];
    let recorded: { readonly earlier: number[]; readonly atMs: number } | undefined;
    host.view = async () => {
      const seen = await view();
      if (!this.#readAtMs.has(seen.nowMs)) this.#readAtMs.set(seen.nowMs, clock.wallMs());
      return seen;
    };
    host.save = (findings, auth) => {
      for (const [purpose, earlier] of Object.entries(this.#downloads))
        if (purpose in findings) recorded = { earlier, atMs: clock.wallMs() };
      return save(findings, auth);
    };
    return () => {
      this.context.note("snapshots of the source");
      // The engine would catch an exception.
      if (recorded === undefined || !this.#isPaced(recorded.earlier))
        fail(new Violation("standby: a snapshot of the source is not paced"));
      recorded?.earlier.push(recorded.atMs);
      recorded = undefined;
    };
  }

  #isPaced(earlier: readonly number[]): boolean {
    if (!this.#hasTrueClocks || earlier.length === 0) return true;
    const intervalMs = snapshotIntervalsMs.slice(0, earlier.length).at(-1)!;
    // The engine waits by its monotonic clock, which may be 1 % fast.
    return this.context.clock.wallMs() - earlier.at(-1)! >= 0.98 * intervalMs;
  }

  /** Called when a confirmation is first applied. The source must have had this state at that time or later. */
  confirmed(untilMs: number): void {
    const { truth, count } = this.context;
    const { revision, model } = truth;
    const atMs = this.#readAtMs.get(untilMs) ?? untilMs;
    const isTrue = [this.source.original, this.source.current].some(
      (history) =>
        history.endedAtMs >= atMs &&
        history.revisionAt(atMs) <= revision &&
        history.had(keysOf(model), revision),
    );
    claim(isTrue, `standby: revision ${revision} lacks writes from before the confirmed time ${untilMs}`);
    count("confirmations");
  }

  checkMember(name: string, member: Member): void {
    const { active, lacksCopy } = member.state.standby;
    if (!this.#hasTrueClocks || active === undefined || lacksCopy) return;
    const ageMs = this.context.clock.wallMs() - active.confirmed!.untilMs;
    const { lagMs = Infinity } = standbyStatusOf(member)!;
    claim(
      lagMs + roundingMs >= ageMs,
      `standby: ${name} reports a lag of ${lagMs} ms instead of ${ageMs} ms`,
    );
    // With two histories, a revision has two times.
    if (this.source.replacement !== undefined) return;
    this.#checkTimestamp(name, member);
    this.#checkLookup(name, member);
  }

  #checkTimestamp(name: string, { state }: Member): void {
    const { rng, count } = this.context;
    const revision = state.revision - rng.below(state.revision - Math.max(1, state.compactedRevision) + 1);
    const shownMs = state.standby.writtenAtMs(revision);
    if (shownMs === undefined) return count("revisions without a timestamp");
    const lateMs = shownMs - (this.source.original.writtenAtMs.get(revision) ?? 0);
    claim(
      lateMs >= -resolutionMs - roundingMs && lateMs <= lateMsMax + roundingMs,
      `standby: the timestamp of revision ${revision} on ${name} is ${lateMs} ms late`,
    );
    count("timestamps checked");
  }

  #checkLookup(name: string, { state }: Member): void {
    const { rng, clock, count } = this.context;
    const { original } = this.source;
    const atMs = Math.floor(clock.wallMs()) - rng.below(20_000);
    if (state.standby.delayAt(atMs) !== undefined) return count("times in a delay");
    const revision = state.times.revisionAt(atMs);
    if (revision === undefined || revision < state.compactedRevision) return;
    const [min, max] = [
      original.revisionAt(atMs - lateMsMax - resolutionMs),
      original.revisionAt(atMs + roundingMs),
    ];
    claim(
      revision >= min && revision <= max,
      `standby: ${name} finds revision ${revision} for the time ${atMs}, instead of ${min} to ${max}`,
    );
    count("lookups by time checked");
  }
}
