/** Analyzes the space usage of this member's database, and what a compaction would free. */
import type { Call } from "../../api/call";
import { Queue } from "../../backup/queue";
import { refuse } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { AutoCompaction } from "../../member/housekeeping/auto-compaction";
import type { MemberWith } from "../../member/member";
import { prefixEndOf } from "../../state/mvcc/listing";
import { type Findings, SpaceAnalysis } from "../../state/mvcc/survey";
import type { Usage } from "../../state/mvcc/usage";
import { checkReadPrefix, checkRoot } from "../auth/permissions";
import { remember } from "../auth/remember";
import type { ClusterStatus } from "../status/cluster-status";
import type { MemberStatus } from "../status/member-status";

export type { Cause, Group, RankedKey } from "../../state/mvcc/survey";

/** Number of keys to visit between checks of the elapsed time. */
const stepKeys = 1_000;
/** A scan of the key index works for `sliceMs`, pauses for `pauseMs`, and repeats. Only one scan runs at a time. */
const sliceMs = 2;
const pauseMs = 4;
const waitingMax = 8;
/** A result is cached for `reuseFactor` times as long as it took to compute. This keeps the CPU cost near 1 %. */
const reuseFactor = 100;
/** While a new scan runs, the expired result is still shown, unless it expired longer ago than this. */
const shownMsMax = 60_000;
const rememberedMax = 32;
/** Writes younger than this count as recent. If `MemberStatus` has a growth rate, `growthSpanMs` is used instead. */
const recentMsDefault = 600_000;

export interface SpaceSurvey extends Findings {
  /** The store's revision and the time when the survey began. */
  readonly revision: Revision;
  readonly atMs: number;
  /** Writes within this time before `atMs` count as recent. */
  readonly recentMs: number;
}

interface Remembered {
  done?: { readonly survey: SpaceSurvey; readonly freshUntilMs: number; readonly stamp: string };
  running?: Promise<SpaceSurvey> | undefined;
}

export class SpaceService {
  readonly #remembered = new Map<string, Remembered>();
  readonly #queue = new Queue();

  constructor(
    private readonly member: MemberWith<"state">,
    private readonly status: Pick<ClusterStatus, "view">,
    private readonly wallMs: () => number,
  ) {}

  /** This member's auto-compaction setting. Undefined if disabled. */
  get autoCompaction(): AutoCompaction | undefined {
    return this.member.options.autoCompaction;
  }

  /** When the database nears its quota, history older than this is compacted. Undefined if this feature is off. */
  get quotaKeepMs(): number | undefined {
    return this.member.options.quotaCompactionKeepMs;
  }

  /** True while this member removes compacted versions. */
  get isCompacting(): boolean {
    return this.member.state.compactionPending;
  }

  /** The exact space usage of the keys under `prefix` (a string with one character per byte). Takes microseconds. */
  usage(prefix: string, call: Call): Usage {
    checkReadPrefix(this.member, call, prefix);
    return this.member.state.store.index.usage(prefix, prefixEndOf(prefix));
  }

  /** The sizes and the growth of this member's database. */
  own(call: Call): MemberStatus {
    const { members, self } = this.status.view(call);
    const status = members.find(({ id }) => id === self)?.status;
    if (status === undefined) throw refuse("memberNotFound");
    return status;
  }

  /**
   * Computes how much space the keys under `prefix` use, and how much a compaction at `compactAt` would free.
   * `compactAt` defaults to the newest revision.
   */
  async survey(prefix: string, compactAt: Revision | undefined, call: Call): Promise<SpaceSurvey> {
    const { running, done } = this.#refreshed(prefix, compactAt, call);
    return running ?? done!.survey;
  }

  /**
   * Like {@link survey}, but waits at most `waitMs`. After that it returns the previous result, or
   * undefined.
   */
  async glance(
    prefix: string,
    compactAt: Revision | undefined,
    waitMs: number,
    call: Call,
  ): Promise<SpaceSurvey | undefined> {
    const remembered = this.#refreshed(prefix, compactAt, call);
    if (remembered.running !== undefined) await Promise.race([remembered.running, this.member.pause(waitMs)]);
    return remembered.done?.survey;
  }

  #refreshed(prefix: string, compactAt: Revision | undefined, call: Call): Remembered {
    const member = this.member;
    checkRoot(member, call);
    if (compactAt !== undefined && compactAt > member.state.revision) throw refuse("futureRev");
    if (compactAt !== undefined && compactAt <= member.state.compactedRevision) throw refuse("compacted");
    const name = `${compactAt} ${prefix}`;
    const remembered = this.#remembered.get(name) ?? {};
    remember(this.#remembered, rememberedMax, name, remembered);
    const { done, running } = remembered;
    const overdueMs = done === undefined ? Infinity : member.monotonicMs() - done.freshUntilMs;
    if (running !== undefined || (overdueMs < 0 && done?.stamp === this.#stamp())) return remembered;
    if (overdueMs > shownMsMax) delete remembered.done;
    if (this.#queue.waiting >= waitingMax) throw refuse("overloaded");
    const { growthBytesPerDay, growthSpanMs = recentMsDefault } = this.own(call);
    const recentMs = growthBytesPerDay === undefined ? recentMsDefault : growthSpanMs;
    remembered.running = this.#queue
      .run(() => this.#run(remembered, prefix, compactAt, recentMs))
      .finally(() => (remembered.running = undefined));
    return remembered;
  }

  /** Changes when a compaction begins or ends, or the store is reset. Cached results with another tag are invalid. */
  #stamp(): string {
    const { compactedRevision, compactionPending, resetIndex } = this.member.state;
    return `${compactedRevision} ${compactionPending} ${resetIndex}`;
  }

  async #run(
    remembered: Remembered,
    prefix: string,
    compactAt: Revision | undefined,
    wantedMs: number,
  ): Promise<SpaceSurvey> {
    const member = this.member;
    const { revision, store } = member.state;
    const [atMs, stamp] = [this.wallMs(), this.#stamp()];
    const { since, recentMs } = this.#recent(atMs, wantedMs);
    const run = new SpaceAnalysis(store.index, { prefix, since, compactAt: compactAt ?? revision });
    for (let workedMs = 0, steps = 0; ; await member.pause(pauseMs)) {
      if (member.stopping) throw refuse("stopped");
      const beganMs = member.monotonicMs();
      let findings: Findings | undefined;
      do {
        findings = run.next(stepKeys);
        steps++;
      } while (findings === undefined && member.monotonicMs() - beganMs < sliceMs);
      workedMs += member.monotonicMs() - beganMs;
      if (findings === undefined) continue;
      const survey = { ...findings, revision, atMs, recentMs };
      // Do not reuse the result of a scan that visited at most `stepKeys` keys. Repeating such a scan is cheap.
      const freshUntilMs =
        member.monotonicMs() + (steps === 1 ? 0 : Math.min(shownMsMax, reuseFactor * workedMs));
      remembered.done = { survey, stamp, freshUntilMs };
      return survey;
    }
  }

  /**
   * Finds the start of the period that counts as recent. Normally `since` is the revision that was current `wantedMs`
   * ago, and `recentMs` is `wantedMs`. If the history is shorter, they are the oldest readable revision and its age.
   */
  #recent(nowMs: number, wantedMs: number): { since: Revision; recentMs: number } {
    const { state } = this.member;
    let since = Math.max(1, state.compactedRevision);
    const recentMs = Math.max(1_000, Math.min(wantedMs, nowMs - (state.times.timeOf(since) ?? 0)));
    // A binary search. `revisionAt` cannot be used, because revisions imported from etcd have no timestamps.
    for (let high = state.revision; since < high;) {
      const middle = Math.ceil((since + high) / 2);
      if ((state.times.timeOf(middle) ?? 0) < nowMs - wantedMs) since = middle;
      else high = middle - 1;
    }
    return { since, recentMs };
  }
}
