/**
 * Detects corruption by comparing hashes of the members' data. At startup, a member refuses to serve if its hash
 * differs from the others. The leader also compares all members periodically, and raises the CORRUPT alarm for
 * those that differ from the majority. In managed mode, such a member is fenced instead, so that it gets repaired.
 * These are etcd's checks, which cover only keys. `agreement/stored-comparison.ts` covers all replicated data.
 *
 * As with etcd's HashKV, two hashes are comparable only if they have the same revision and the same compacted
 * revision. A hash does not depend on how far physical compaction has progressed.
 */
import { Type } from "@sinclair/typebox";
import { isMajority } from "../base/domain/majority";
import { isRefusal, refuse } from "../base/errors";
import { storedComparisonLevel } from "../base/feature-level";
import { hexId, type MemberId, type Revision } from "../base/ids";
import { AlarmType } from "../proto/gen/etcd/rpc_pb";
import type { Fence } from "./agreement/fence";
import { differenceIn, storedVerdictMethod } from "./agreement/stored-evidence";
import { raiseAlarm } from "./operations";
import type { FromMember, Uses } from "./parts";
import type { Peers } from "./ports";
import { json, peerMethod } from "./requests/peer-method";
import type { StateMachine } from "../state/state-machine";
import { keepData } from "../base/text/keep-data";

/** The timeout is long enough to hash a few million key versions. */
export const hashMethod = peerMethod(
  "hash-kv",
  json(Type.Object({ revision: Type.Integer({ minimum: 1 }) })),
  json(
    Type.Object({
      hash: Type.Integer(),
      compactRevision: Type.Integer(),
      resetIndex: Type.Optional(Type.Integer()),
    }),
  ),
  60_000,
);
/** When asked for the hash at a revision that it has not applied yet, a member waits up to this long to catch up. */
const reachTimeoutMs = 3_000;
const reachPollMs = 25;
/** How long the startup check waits for the hashes of the other members. */
const startTimeoutMs = 4_000;
const startRetryMs = 500;
const startPollMs = 10;
/** How many key versions are hashed before yielding to the event loop. */
const hashSliceRows = 1_000;

/** What the check needs from its member. */
interface ConsistencyHost extends FromMember<
  "calls" | "view" | "id" | "stopping" | "pause" | "linearizable" | "propose"
> {
  readonly state: Pick<
    StateMachine,
    | "standby"
    | "cluster"
    | "appliedIndex"
    | "compactedRevision"
    | "featureLevel"
    | "keys"
    | "resetIndex"
    | "revision"
  >;
  /** Lets other work run. Resolves after pending I/O has been handled. */
  yield(): Promise<void>;
}

interface ConsistencyParts extends Uses<"clock" | "report"> {
  readonly member: ConsistencyHost;
  readonly peers: Pick<Peers, "activeSinceMs" | "isAbsent">;
  readonly fence: Pick<Fence, "reason" | "raise">;
  readonly isManaged: boolean;
  /** How often the leader compares all members at the newest revision. 0 means never. */
  readonly intervalMs: number;
  /** How often the leader compares all members at the last compacted revision. 0 means never. */
  readonly compactionIntervalMs: number;
}

/** The hash of one member at a revision. */
interface MemberHash {
  readonly id: MemberId;
  readonly hash: number;
  readonly compactRevision: Revision;
  /** See `StateMachine.resetIndex`. Absent if it is 0. */
  readonly resetIndex?: number;
}

/** Hashes can only be compared if this is the same. */
const historyOf = ({ resetIndex = 0, compactRevision }: MemberHash): string =>
  `${resetIndex}/${compactRevision}`;

/** The result of a comparison. "unclear" means that hashes differ and no majority agrees. */
type Verdict =
  { readonly kind: "equal" } | { readonly kind: "deviants" | "unclear"; readonly ids: readonly MemberId[] };

/**
 * Compares the members' hashes at one revision. If a majority of the whole cluster has the same hash, the members
 * with another hash are the "deviants".
 */
export function compareHashes(hashes: readonly MemberHash[], members: number): Verdict {
  const differing: MemberId[] = [];
  for (const comparable of Map.groupBy(hashes, historyOf).values()) {
    const groups = Map.groupBy(comparable, ({ hash }) => hash);
    const alike = Array.from(groups.values(), (group) => group.map(({ id }) => id));
    if (alike.length === 1) continue;
    const majority = alike.find((ids) => isMajority(ids.length, members));
    const others = alike.filter((ids) => ids !== majority).flat();
    if (majority !== undefined) return { kind: "deviants", ids: others };
    differing.push(...others);
  }
  return differing.length === 0 ? { kind: "equal" } : { kind: "unclear", ids: differing };
}

/** Whether a majority of members has the same hash. Further hashes cannot change the result then. */
function majorityAgrees(hashes: readonly MemberHash[], members: number): boolean {
  return hashes.some((one) => {
    const alike = hashes.filter((other) => other.hash === one.hash && historyOf(other) === historyOf(one));
    return isMajority(alike.length, members);
  });
}

export class Consistency {
  /** The compacted revision at which all members were last found equal. */
  #comparedCompaction: Revision = -1;
  #checking = false;
  /** Hashes that are being computed, by revision. */
  readonly #hashing = new Map<Revision, Promise<Omit<MemberHash, "id">>>();
  /** Metrics: `checks` counts all comparisons, and `mismatches` counts those that found a difference. */
  checks = 0;
  mismatches = 0;

  constructor(private readonly parts: ConsistencyParts) {
    parts.member.calls.answer(hashMethod, ({ revision }) => this.#answer(revision));
  }

  start(): void {
    const { member, intervalMs, compactionIntervalMs } = this.parts;
    this.#every(intervalMs, () => this.compare());
    this.#every(compactionIntervalMs, async () => {
      const { compactedRevision } = member.state;
      if (compactedRevision < 0 || compactedRevision === this.#comparedCompaction) return;
      const { checks } = this;
      const equal = await this.compare(compactedRevision);
      if (equal) this.#comparedCompaction = compactedRevision;
      // etcd's text, which scripts wait for. A skipped check has logged its own line.
      if (equal || this.checks > checks)
        this.parts.report("info", "finished compaction hash check", { revision: compactedRevision, equal });
    });
  }

  #every(intervalMs: number, work: () => Promise<unknown>): void {
    if (intervalMs <= 0) return;
    const { member, clock, report } = this.parts;
    clock.after(intervalMs, () => {
      if (member.stopping) return;
      this.#every(intervalMs, work);
      if (!member.view.isLeader || this.#checking) return;
      this.#checking = true;
      work()
        .catch((error: unknown) => {
          if (!member.stopping)
            report("warn", "could not compare the members' data", { error: String(error) });
        })
        .finally(() => {
          this.#checking = false;
        });
    });
  }

  /** True if there is a CORRUPT alarm for this member. It must not serve its data then. */
  get damaged(): boolean {
    const { member } = this.parts;
    return (
      member.state.cluster.isRaised(AlarmType.CORRUPT) &&
      member.state.cluster
        .alarms()
        .some(({ memberID, alarm }) => alarm === AlarmType.CORRUPT && memberID === member.id)
    );
  }

  /**
   * Throws if this member's data is known to differ from that of the others. etcd is less strict: its
   * members still serve such data. Also throws on a standby that has no complete copy.
   */
  requireReadable(): void {
    if (this.damaged) throw refuse("corrupt");
    if (this.parts.member.state.standby.lacksCopy) throw refuse("standbyCopying");
  }

  /**
   * Compares all members at a revision, by default the newest, and raises alarms. Resolves with true if all
   * members could be compared and are equal. The check is skipped if a compaction or a restore removes the revision.
   */
  compare(revision?: Revision): Promise<boolean> {
    return this.#unlessCompacted(revision, this.#compare(revision));
  }

  async #unlessCompacted<Result>(
    revision: Revision | undefined,
    check: Promise<Result>,
  ): Promise<Result | false> {
    try {
      return await check;
    } catch (error) {
      if (!isRefusal(error, "compacted")) throw error;
      this.parts.report("info", "skipped a hash check: the revision has been compacted", { revision });
      return false;
    }
  }

  async #compare(revision: Revision | undefined): Promise<boolean> {
    const { member } = this.parts;
    const members = member.state.cluster.members().length;
    if (members < 2) return true;
    await member.linearizable();
    const first = await this.#hashes(revision ?? member.state.revision);
    // A mismatch must show twice before an alarm is raised. Real corruption is still there in a second
    // comparison.
    const last =
      compareHashes(first, members).kind === "equal" ? first : await this.#hashes(member.state.revision);
    const verdict = compareHashes(last, members);
    this.checks++;
    if (verdict.kind === "equal") {
      const comparable = new Set(first.map(historyOf)).size === 1;
      return comparable && first.length === members;
    }
    this.mismatches++;
    if (this.#fences(verdict, last)) {
      const fence = (id: MemberId) =>
        member.calls.call(id, storedVerdictMethod, { outcome: "differs", parts: ["revisions"] });
      await Promise.all(verdict.ids.map(fence));
    } else await this.raiseAlarms(verdict.ids, verdict.kind === "deviants");
    return false;
  }

  /** Whether the deviants are fenced. That takes a majority of the voters, while an alarm also counts learners. */
  #fences(verdict: Verdict, hashes: readonly MemberHash[]): boolean {
    const { member, isManaged } = this.parts;
    if (!isManaged || member.state.featureLevel < storedComparisonLevel || verdict.kind !== "deviants")
      return false;
    const { voters } = member.state.cluster.configuration();
    return majorityAgrees(
      hashes.filter(({ id }) => voters.includes(id) && !verdict.ids.includes(id)),
      voters.length,
    );
  }

  /** Without a majority, the alarm names no member, as in etcd. */
  async raiseAlarms(ids: readonly MemberId[], hasMajority: boolean): Promise<void> {
    const { member, report } = this.parts;
    const wrong = hasMajority ? ids : [0n];
    report("error", "data inconsistency between members; raising the CORRUPT alarm", {
      members: ids.map(hexId),
      majority: hasMajority,
    });
    const raised = member.state.cluster.alarms().filter(({ alarm }) => alarm === AlarmType.CORRUPT);
    for (const id of wrong) {
      if (!raised.some(({ memberID }) => memberID === id)) {
        await member.propose(raiseAlarm(id, AlarmType.CORRUPT));
      }
    }
  }

  /**
   * Compares this member's hash with those of its peers at startup, before clients are served. Throws on a mismatch,
   * unless a majority of the cluster has this member's hash.
   *
   * Stops waiting for answers once a majority has the same hash. Ignores peers that are down, slow or behind.
   */
  async checkBeforeServing(): Promise<void> {
    const { member, fence, isManaged } = this.parts;
    // A fenced member must keep running until it is repaired.
    if (isManaged && fence.reason !== undefined) return;
    const { revision } = member.state;
    await this.#unlessCompacted(revision, this.#checkAt(revision));
  }

  async #checkAt(revision: Revision): Promise<void> {
    const { member, clock, fence, report } = this.parts;
    const members = member.state.cluster.members();
    const others = members.filter(({ ID }) => ID !== member.id);
    if (others.length === 0 || member.state.appliedIndex === 0) return;
    const deadlineMs = clock.monotonicMs() + startTimeoutMs;
    const hashes: MemberHash[] = [];
    const isOver = () => clock.monotonicMs() >= deadlineMs || majorityAgrees(hashes, members.length);
    // Ask the peers without waiting for the local hash, so that slow peers have more time before the deadline.
    const own = this.#hash(revision).then((hash) => void hashes.push({ id: member.id, ...hash }));
    await Promise.all([
      own,
      ...others.map(async ({ ID }) => {
        const answer = await this.#askUntil(ID, revision, deadlineMs, isOver);
        if (answer !== undefined) hashes.push(answer);
      }),
    ]);
    const verdict = compareHashes(hashes, members.length);
    if (verdict.kind === "equal" || !verdict.ids.includes(member.id)) {
      report("info", "compared this member's data with the other members", {
        revision,
        members: hashes.length,
      });
      return;
    }
    if (this.#fences(verdict, hashes)) return fence.raise(differenceIn(["revisions"]));
    throw new Error(
      `this member's data differs from that of the other members at revision ${revision}, so it cannot ` +
        "serve requests. Check its disk, then start it with an empty --data-dir; without --peers, first " +
        `remove it (keelson ctl member remove), and use --join. ${keepData}. If this member's data is known to be ` +
        "correct, start it with --feature-gates=InitialCorruptCheck=false",
    );
  }

  /**
   * Asks member `id` for its hash until it answers or `isOver` returns true. A failed request is retried. The
   * request is also sent again whenever that member connects or reconnects.
   */
  async #askUntil(
    id: MemberId,
    revision: Revision,
    deadlineMs: number,
    isOver: () => boolean,
  ): Promise<MemberHash | undefined> {
    const { member, clock, peers } = this.parts;
    let outcome: { readonly hash: MemberHash | undefined } | undefined;
    let askedAtMs = -Infinity;
    let askAgainAtMs = 0;
    const failed = (error: unknown): void => {
      askAgainAtMs = clock.monotonicMs() + startRetryMs;
      if (isRefusal(error, "compacted", "futureRev")) outcome = { hash: undefined };
    };
    for (;;) {
      if (outcome !== undefined) return outcome.hash;
      if (member.stopping) throw refuse("stopped");
      // The peer may be removed meanwhile, for example when the entries of --force-new-cluster are applied.
      const isMember = member.state.cluster.members().some(({ ID }) => ID === id);
      if (isOver() || !isMember || peers.isAbsent?.(id) === true) return undefined;
      const nowMs = clock.monotonicMs();
      if (nowMs >= askAgainAtMs || (peers.activeSinceMs(id) ?? -Infinity) > askedAtMs) {
        [askedAtMs, askAgainAtMs] = [nowMs, Infinity];
        this.#ask(id, revision, deadlineMs - nowMs).then((hash) => {
          outcome = { hash };
        }, failed);
      }
      await member.pause(startPollMs);
    }
  }

  async #hashes(revision: Revision): Promise<MemberHash[]> {
    const { member, report } = this.parts;
    const others = member.state.cluster.members().filter(({ ID }) => ID !== member.id);
    const askOther = ({ ID }: { ID: MemberId }): Promise<MemberHash | undefined> =>
      this.#ask(ID, revision).catch((error: unknown) => {
        if (isRefusal(error, "compacted")) return undefined;
        report("warn", "a member's data could not be compared", {
          member: hexId(ID),
          revision,
          error: String(error),
        });
        return undefined;
      });
    // Await all promises together: the local hash may fail before the other members have answered.
    const [own, answers] = await Promise.all([this.#hash(revision), Promise.all(others.map(askOther))]);
    return [{ id: member.id, ...own }, ...answers.filter((answer) => answer !== undefined)];
  }

  async #ask(id: MemberId, revision: Revision, timeoutMs?: number): Promise<MemberHash> {
    return { id, ...(await this.parts.member.calls.call(id, hashMethod, { revision }, timeoutMs)) };
  }

  async #answer(revision: Revision): Promise<Omit<MemberHash, "id">> {
    const { member, clock } = this.parts;
    const deadlineMs = clock.monotonicMs() + reachTimeoutMs;
    while (member.state.revision < revision && clock.monotonicMs() < deadlineMs)
      await member.pause(reachPollMs);
    return this.#hash(revision);
  }

  /**
   * Computes this member's hash at `revision`. Concurrent requests for the same revision share one computation. This
   * saves work when a whole cluster starts and all members ask each other.
   */
  #hash(revision: Revision): Promise<Omit<MemberHash, "id">> {
    return this.#hashing.getOrInsertComputed(revision, () =>
      this.#hashAnew(revision).finally(() => this.#hashing.delete(revision)),
    );
  }

  async #hashAnew(revision: Revision): Promise<Omit<MemberHash, "id">> {
    const { member } = this.parts;
    const { resetIndex } = member.state;
    const sliced = member.state.keys.hashKV(revision);
    try {
      for (;;) {
        const answer = sliced.next(hashSliceRows);
        if (answer !== undefined)
          return {
            hash: answer.hash,
            compactRevision: answer.compactRevision,
            ...(resetIndex > 0 && { resetIndex }),
          };
        await member.yield();
        if (member.stopping) throw refuse("stopped");
      }
    } catch (error) {
      // A restore closes the state that is being hashed, and its readers get a timeout.
      const isGone = revision < member.state.compactedRevision || resetIndex !== member.state.resetIndex;
      throw isRefusal(error, "timeout") && isGone ? refuse("compacted") : error;
    } finally {
      sliced.close();
    }
  }
}
