/** What takes the space in this member's database, and what a compaction would do. */
import type { Call } from "../api/call";
import { refuse } from "../errors";
import type { Revision } from "../ids";
import type { AutoCompaction } from "../member/auto-compaction";
import type { Member } from "../member/member";
import { prefixEndOf } from "../state/mvcc/listing";
import { type Findings, Survey } from "../state/mvcc/survey";
import type { Usage } from "../state/mvcc/usage";
import { checkReadPrefix, checkRoot } from "./permissions";
import type { ClusterStatus } from "./status/cluster-status";
import type { MemberStatus } from "./status/member-status";

export type { Cause, Group, RankedKey } from "../state/mvcc/survey";

/** Keys visited between two looks at the clock. */
const stepKeys = 1_000;
/** A survey works for `sliceMs` and then pauses, and only one runs at a time. */
const sliceMs = 2;
const pauseMs = 4;
const waitingMax = 8;
/** Findings are used again for this many times as long as they took, so that looking at them costs 1 % at most. */
const reuseFactor = 100;
/** Findings older than this are not shown while new ones are made. */
const shownMsMax = 60_000;
const rememberedMax = 32;
/** What counts as recent while the database does not grow. */
const recentMsDefault = 600_000;

export interface SpaceSurvey extends Findings {
  /** The store's revision and the time when the survey began. */
  readonly revision: Revision;
  readonly atMs: number;
  /** How far back versions count as recent. */
  readonly recentMs: number;
}

interface Remembered {
  done?: { readonly survey: SpaceSurvey; readonly freshUntilMs: number; readonly stamp: string };
  running?: Promise<SpaceSurvey> | undefined;
}

export class SpaceService {
  readonly #member: Member;
  readonly #status: Pick<ClusterStatus, "view">;
  readonly #wallMs: () => number;
  readonly #remembered = new Map<string, Remembered>();
  #queue: Promise<unknown> = Promise.resolve();
  #waiting = 0;

  constructor(member: Member, status: Pick<ClusterStatus, "view">, wallMs: () => number) {
    this.#member = member;
    this.#status = status;
    this.#wallMs = wallMs;
  }

  /** Undefined if it is off on this member. */
  get autoCompaction(): AutoCompaction | undefined {
    return this.#member.options.autoCompaction;
  }

  /** The history that stays when the database nears its quota. Undefined if nothing is compacted then. */
  get quotaKeepMs(): number | undefined {
    return this.#member.options.quotaCompactionKeepMs;
  }

  /** True while this member removes compacted versions. */
  get isCompacting(): boolean {
    return this.#member.state.compactionPending;
  }

  /** The exact usage of a prefix, which is a binary string. Takes microseconds. */
  usage(prefix: string, call: Call): Usage {
    checkReadPrefix(this.#member, call, prefix);
    return this.#member.state.keyIndex.usage(prefix, prefixEndOf(prefix));
  }

  /** The sizes and the growth of this member's database. */
  own(call: Call): MemberStatus {
    const { members, self } = this.#status.view(call);
    const status = members.find(({ id }) => id === self)?.status;
    if (status === undefined) throw refuse("memberNotFound");
    return status;
  }

  /** Surveys a prefix, and counts what a compaction at `compactAt` would remove: by default at the newest revision. */
  async survey(prefix: string, compactAt: Revision | undefined, call: Call): Promise<SpaceSurvey> {
    const { running, done } = this.#refreshed(prefix, compactAt, call);
    return running ?? done!.survey;
  }

  /** Like {@link survey}, but waits only for `patienceMs`. Then it returns recent findings, if there are some. */
  async glance(
    prefix: string,
    compactAt: Revision | undefined,
    patienceMs: number,
    call: Call,
  ): Promise<SpaceSurvey | undefined> {
    const remembered = this.#refreshed(prefix, compactAt, call);
    if (remembered.running !== undefined)
      await Promise.race([remembered.running, this.#member.pause(patienceMs)]);
    return remembered.done?.survey;
  }

  #refreshed(prefix: string, compactAt: Revision | undefined, call: Call): Remembered {
    const member = this.#member;
    checkRoot(member, call);
    if (compactAt !== undefined && compactAt > member.revision) throw refuse("futureRev");
    if (compactAt !== undefined && compactAt <= member.state.compactedRevision) throw refuse("compacted");
    const name = `${compactAt} ${prefix}`;
    const remembered = this.#remembered.get(name) ?? {};
    this.#remembered.delete(name);
    this.#remembered.set(name, remembered);
    if (this.#remembered.size > rememberedMax) this.#remembered.delete(this.#remembered.keys().next().value!);
    const { done, running } = remembered;
    const overdueMs = done === undefined ? Infinity : member.monotonicMs() - done.freshUntilMs;
    if (running !== undefined || (overdueMs < 0 && done?.stamp === this.#stamp())) return remembered;
    if (overdueMs > shownMsMax) delete remembered.done;
    if (this.#waiting >= waitingMax) throw refuse("overloaded");
    const { growthBytesPerDay, growthSpanMs = recentMsDefault } = this.own(call);
    const recentMs = growthBytesPerDay === undefined ? recentMsDefault : growthSpanMs;
    this.#waiting++;
    remembered.running = this.#queue
      .then(() => this.#run(remembered, prefix, compactAt, recentMs))
      .finally(() => {
        this.#waiting--;
        remembered.running = undefined;
      });
    this.#queue = remembered.running.catch(() => {});
    return remembered;
  }

  /** Changes when a compaction begins or ends, which outdates all findings. */
  #stamp(): string {
    const { compactedRevision, compactionPending } = this.#member.state;
    return `${compactedRevision} ${compactionPending}`;
  }

  async #run(
    remembered: Remembered,
    prefix: string,
    compactAt: Revision | undefined,
    wantedMs: number,
  ): Promise<SpaceSurvey> {
    const member = this.#member;
    const { revision, keyIndex } = member.state;
    const [atMs, stamp] = [this.#wallMs(), this.#stamp()];
    const { since, recentMs } = this.#recent(atMs, wantedMs);
    const run = new Survey(keyIndex, { prefix, since, compactAt: compactAt ?? revision });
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
      // A single step costs less than the page that shows it.
      const freshUntilMs =
        member.monotonicMs() + (steps === 1 ? 0 : Math.min(shownMsMax, reuseFactor * workedMs));
      remembered.done = { survey, stamp, freshUntilMs };
      return survey;
    }
  }

  /** The last revision before the recent ones. The span is shorter than wanted if a compaction reaches into it. */
  #recent(nowMs: number, wantedMs: number): { since: Revision; recentMs: number } {
    const { state } = this.#member;
    let since = Math.max(1, state.compactedRevision);
    const recentMs = Math.max(1_000, Math.min(wantedMs, nowMs - (state.timeOf(since) ?? 0)));
    // Revisions that came from etcd have no times, so `revisionAt` cannot tell.
    for (let high = state.revision; since < high;) {
      const middle = Math.ceil((since + high) / 2);
      if ((state.timeOf(middle) ?? 0) < nowMs - wantedMs) since = middle;
      else high = middle - 1;
    }
    return { since, recentMs };
  }
}
