/**
 * One running member, as the services see it. `assembly/` creates, starts and stops its parts. Three of them are
 * deterministic: Raft, the state machine and the watch hub. They get the time, peer messages and stored data only
 * through the member.
 */
import { refuse, refuseApplied, type RefusalName } from "../base/errors";
import { floorOf } from "../base/feature-level";
import { type ClusterId, type MemberId, noMember, type Term } from "../base/ids";
import { OncePerMinute } from "../base/log";
import { type ApplyBacklogTime, waitIn } from "../base/trace";
import type { Ports } from "./ports";
import { type AlarmMember, AlarmType, type Member as MemberRecord } from "../proto/gen/etcd/rpc_pb";
import type { Command } from "../proto/gen/keelson/command_pb";
import type { ApplyResult } from "../state/results";
import type { Rollback } from "../state/safeguards/rollback-records";
import type { StateMachine } from "../state/state-machine";
import type { DurableLog } from "../storage/wal/types";
import type { WatchHub } from "../watch/hub";
import { assembleCluster } from "./assembly/cluster";
import { assembleCore, type AuthListener, type Core } from "./assembly/core";
import { assembleHealth, type HealthParts } from "./assembly/health";
import { assembleLeases } from "./assembly/leases";
import { assembleManaged, refuseSwappedData } from "./assembly/managed";
import { assemblePriority } from "./assembly/priority";
import { assembleRequests } from "./assembly/requests";
import { type MemberParts, startParts, stopParts } from "./assembly/run";
import { assembleSpace } from "./assembly/space";
import { assembleStorage, type StorageParts } from "./assembly/storage";
import { assembleTime } from "./assembly/time";
import { openMemberData } from "./data-directory";
import { Headers } from "./headers";
import type { Lessor } from "./leases/lessor";
import type { ManagedCluster } from "./managed/managed-cluster";
import { ownLevels } from "./membership/held-level";
import type { LeaderPriority } from "./membership/leader-priority";
import type { ViewReader } from "./membership/cluster-view";
import { isPublished, isSeeded, publish, publishOnStart } from "./membership/publication";
import type { MemberCounters, MemberEvents, MemberOptions } from "./options";
import { QuotaLimiter } from "./quotas/limiter";
import { QuotaMonitor } from "./quotas/monitor";
import type { Author } from "./requests/envelopes";
import type { PeerCalls } from "./requests/peer-calls";
import type { Scheduler } from "./scheduling/scheduler";
import type { QuotaHealer } from "./space/quota-healer";
import type { SpaceGuard } from "./space/space-guard";
import { watchHubOf } from "./watch-feed";

/** How long `reachesLevel` waits for the cluster to reach a feature level, and how often it checks. */
const levelTimeoutMs = 3_000;
const levelPollMs = 20;

export type { MemberEvents, MemberOptions } from "./options";

/** What every module may use: the member's identity and options, its clock, and whether it is stopping. */
type Basics = "id" | "clusterId" | "options" | "stopping" | "onStop" | "monotonicMs" | "pause" | "yield";

/** The subjects that consist of several properties. Any other property, such as `state`, is a subject by itself. */
interface Subjects {
  requests:
    | "write"
    | "linearizable"
    | "applyBacklogTime"
    | "reachesLevel"
    | "requestTimeoutMs"
    | "headers"
    | "randomId";
  cluster: "view" | "raft" | "calls" | "newestLevelOf";
  health: "health" | "hasData" | "isStuck" | "keepsUp" | "alarms" | "activeAlarm" | "counters";
  time: "logTimeMs" | "isLogTimeChecked" | "rollbackLeftMs";
  leases: "leases" | "renewals";
  quotas: "quotas" | "quotaMonitor" | "scheduler";
  membership: "membership" | "guard" | "receipts" | "movedPeers" | "updateMember" | "priority" | "managed";
  storage: "storage" | "log" | "space" | "healer";
}

/** A member as a module sees it: the basics, and the subjects that the module names. */
export type MemberWith<Subject extends keyof Subjects | keyof Member = never> = Pick<
  Member,
  Basics | (Subject extends keyof Subjects ? Subjects[Subject] : Subject)
>;

export class Member {
  readonly clusterId: ClusterId;
  readonly id: MemberId;
  readonly options: MemberOptions;
  readonly state: StateMachine;
  /** The term, the leader and this member's role. */
  readonly view: ViewReader;
  readonly raft: Pick<Core["raft"], "status" | "briefStatus">;
  readonly membership: Pick<MemberParts["membership"], "add" | "promote" | "remove">;
  readonly guard: MemberParts["guard"];
  readonly receipts: Pick<MemberParts["receipts"], "of">;
  readonly movedPeers: MemberParts["movedPeers"];
  /** What writes, copies or replaces the database. */
  readonly storage: Omit<StorageParts, "applier" | "database" | "logScrub">;
  readonly health: Pick<HealthParts, "damage" | "consistency" | "stalls">;
  readonly conditions: Core["conditions"];
  readonly fence: Core["fence"];
  readonly hub: WatchHub;
  readonly scheduler: Scheduler;
  readonly leases: Lessor;
  readonly renewals: Pick<MemberParts["renewals"], "renew" | "timeToLive">;
  readonly headers: Headers;
  readonly space: SpaceGuard;
  readonly healer: QuotaHealer;
  /** Sends and answers requests between members. This member's components register their handlers here. */
  readonly calls: PeerCalls;
  /** Timeout of proposals and linearizable reads (E1). */
  readonly requestTimeoutMs: number;
  readonly managed: ManagedCluster;
  readonly priority: LeaderPriority;
  readonly leaderTransfer: Pick<MemberParts["leaderTransfer"], "stepDown">;
  readonly quotas: QuotaLimiter;
  readonly quotaMonitor: QuotaMonitor;
  readonly #core: Core;
  readonly #parts: MemberParts;
  #stopped: Promise<void> | undefined;
  #hasData: boolean;

  /** Each subject gets the parts that exist already. It reaches later ones through the member, once that has started. */
  private constructor(core: Core) {
    this.#core = core;
    this.options = core.options;
    this.clusterId = core.opened.clusterId;
    this.id = core.self;
    this.state = core.state;
    this.view = core.view;
    this.raft = core.raft;
    this.conditions = core.conditions;
    this.fence = core.fence;
    this.#hasData = isSeeded(core.state);
    this.requestTimeoutMs = core.requestTimeoutMs;
    this.headers = new Headers(this.clusterId, this.id, () => core.view.term);
    this.scheduler = core.scheduler;
    this.hub = watchHubOf(this, core.ports, core.fatal);
    this.quotas = new QuotaLimiter(core);
    this.quotaMonitor = new QuotaMonitor({ ...core, meters: this.quotas.meters });
    core.lifecycle.onStop(() => this.quotaMonitor.stop());
    const requests = assembleRequests(this, core);
    this.calls = requests.calls;
    const time = assembleTime(this, core, requests);
    const cluster = assembleCluster(this, core, requests);
    this.guard = cluster.guard;
    this.receipts = cluster.receipts;
    this.movedPeers = cluster.movedPeers;
    this.membership = cluster.membership;
    this.leaderTransfer = cluster.leaderTransfer;
    const leases = assembleLeases(this, core, requests);
    this.leases = leases.lessor;
    this.renewals = leases.renewals;
    const space = assembleSpace(this, core, { ...requests, ...cluster });
    this.space = space.space;
    this.healer = space.healer;
    const health = assembleHealth(this, core, { ...requests, ...cluster, ...space });
    this.health = health;
    const storage = assembleStorage(this, core, { ...requests, ...cluster, ...leases, ...health });
    this.storage = storage;
    this.managed = assembleManaged(this, core, { ...requests, ...cluster });
    const others = { ...requests, ...cluster, ...space, ...health, managed: this.managed };
    this.priority = assemblePriority(this, core, others);
    this.#parts = {
      hub: this.hub,
      managed: this.managed,
      priority: this.priority,
      ...requests,
      ...time,
      ...cluster,
      ...leases,
      ...space,
      ...health,
      ...storage,
    };
  }

  /**
   * Opens the data directory and starts to take part in Raft. Await {@link ready} before clients are served.
   */
  static async start(options: MemberOptions, ports: Ports, events: MemberEvents): Promise<Member> {
    const opened = await openMemberData(options, ports, events);
    const core = assembleCore(options, ports, events, opened);
    if (options.managed !== undefined) await refuseSwappedData(core);
    const member = new Member(core);
    startParts(member, member.#core, member.#parts);
    return member;
  }

  /**
   * Resolves when this member has published its name and URLs to the cluster, has applied `floorLevel`, and so can
   * serve clients. Tries again until a leader accepts. Rejects only if the member stops.
   */
  async ready(clientUrls = this.options.clientUrls): Promise<void> {
    const warnings = new OncePerMinute(() => this.monotonicMs());
    await publishOnStart(this, clientUrls, (error) =>
      warnings.run("publish", (suppressed) =>
        this.#core.warn("could not publish this member's attributes to the cluster; will retry", {
          error: String(error),
          suppressed,
        }),
      ),
    );
    while (this.state.featureLevel < floorOf(this.options.newestLevel)) {
      if (this.stopping) throw refuse("stopped");
      await this.pause(levelPollMs);
    }
  }

  /**
   * False until a new member has caught up for the first time. Its state is then empty or an arbitrary part of the
   * cluster's past, in which authentication may be off.
   */
  get hasData(): boolean {
    return (this.#hasData ||= isPublished(this));
  }

  /** Publishes the name and client URLs of this member. */
  publish(clientUrls: readonly string[]): Promise<void> {
    return publish(this, clientUrls);
  }

  /**
   * Proposes an operation and resolves with its result when it is applied. Rejects with
   * a StoreError if it is refused.
   */
  async write<Kind extends ApplyResult["kind"]>(
    operation: Command["operation"],
    kind?: Kind,
    author?: Author,
  ): Promise<Extract<ApplyResult, { kind: Kind }>> {
    if (author !== undefined && this.state.refusalOf(author.caller, operation) !== undefined) {
      await waitIn("consensus", author, this.#refuseForbidden(operation, author));
    }
    const admitted = author && this.quotas.admitWrite(author, operation);
    const finish = admitted instanceof Promise ? await waitIn("queue", author, admitted) : admitted;
    const authRevision = author?.caller.authRevision ?? 0n;
    let result: ApplyResult;
    try {
      result = await (author !== undefined && this.scheduler.schedulesWrites
        ? this.scheduler.write(operation, author, () => this.propose(operation, author))
        : this.propose(operation, author));
    } catch (error) {
      finish?.({ kind: "failed", error });
      throw error;
    }
    finish?.(result);
    if (result.kind !== "refused") return result as Extract<ApplyResult, { kind: Kind }>;
    if (result.name === "authOldRevision" && author && this.#mayRetry(author, authRevision))
      return this.write(operation, kind, author);
    if (result.breach !== undefined) this.quotas.recordRefusal(author, result.breach);
    throw refuseApplied(result);
  }

  /** Whether the login is still valid after the changes since `authRevision`. etcd's Go client would retry, but others fail. */
  #mayRetry({ caller, canceled }: Author, authRevision: bigint): boolean {
    const { auth } = this.state;
    if (this.options.retriesAfterAuthChange !== true || canceled === true) return false;
    if (caller.subject !== undefined && authRevision < auth.issuersRevision) return false;
    return (caller.authRevision ?? 0n) > authRevision && auth.passwordRevisionOf(caller.user) <= authRevision;
  }

  /**
   * Called when the local state says that the caller lacks permission. That state may be stale, so this checks again
   * after a linearizable read. Throws if the permission is still missing, so that the write never enters the log.
   */
  async #refuseForbidden(operation: Command["operation"], { caller }: Author): Promise<void> {
    await this.linearizable();
    const refusal = this.state.refusalOf(caller, operation);
    if (refusal !== undefined) throw refuse(refusal);
  }

  /**
   * Like {@link write}, but if the state machine refuses the operation, the promise resolves with a "refused" result.
   * If `term` is given, the operation is proposed only if this member is the leader of that term.
   */
  propose(operation: Command["operation"], author?: Author, term?: Term): Promise<ApplyResult> {
    if (this.#core.lifecycle.stopping) throw refuse("stopped");
    if (this.fence.reason !== undefined) throw refuse("fenced");
    return this.#parts.writes.propose(operation, author, term);
  }

  /** True if this member cannot apply entries because a disk is full. */
  get isStuck(): boolean {
    const { housekeeping, restore } = this.storage;
    return this.#core.loop.logIsFull || housekeeping.waitsForSpace || restore.needsSpace;
  }
  /**
   * False if there is no leader, or if this member is a follower that is stuck on a full disk. Clients with open
   * streams should then switch to another member.
   */
  get keepsUp(): boolean {
    return this.view.leader !== noMember && (this.view.isLeader || !this.isStuck);
  }

  /** For the traces of requests that wait for {@link linearizable}. */
  get applyBacklogTime(): ApplyBacklogTime {
    return this.#core.loop.backlogTime;
  }

  /** Resolves when the local state contains every write that was acknowledged before this call. */
  linearizable(): Promise<void> {
    if (this.#core.lifecycle.stopping) return Promise.reject(refuse("stopped"));
    if (this.fence.reason !== undefined) return Promise.reject(refuse("fenced"));
    const confirmed = this.#parts.reads.confirm(this.#core.clock);
    this.#core.loop.wake();
    return confirmed;
  }

  /**
   * Changes a member's peer URLs. Resolves with the updated member list. Refusals: `memberNotFound`, `peerURLExist`.
   */
  async updateMember(memberId: MemberId, peerUrls: readonly string[]): Promise<readonly MemberRecord[]> {
    await this.write({
      case: "updateMember",
      value: { $typeName: "keelson.UpdateMember", memberId, peerUrls: [...peerUrls] },
    });
    return this.state.cluster.members();
  }

  /**
   * Calls `listener` after each login and each change of users, roles or permissions. The listener runs before the next
   * entry is applied. `result` is undefined if a snapshot has replaced the whole state.
   */
  onAuthChange(listener: AuthListener): void {
    this.#core.authListeners.add(listener);
  }

  /**
   * Resolves with true once the cluster has reached this feature level. Resolves with false if a member's release is
   * too old for the level, if a member holds a lower one, or if `levelTimeoutMs` passes first.
   */
  async reachesLevel(level: number): Promise<boolean> {
    const untilMs = this.monotonicMs() + levelTimeoutMs;
    while (this.state.featureLevel < level) {
      if (this.#core.lifecycle.stopping) throw refuse("stopped");
      if (this.#parts.featureLevel.isTooNew(level) || this.monotonicMs() >= untilMs) return false;
      this.#parts.featureLevel.check();
      await this.pause(levelPollMs);
    }
    return true;
  }

  /** The Raft log, for archiving. Entries that are not applied yet may still be replaced. */
  get log(): Pick<DurableLog, "firstIndex" | "read" | "sizeBytes"> {
    return this.#core.opened.log;
  }
  /** The newest feature level that a member's release and its hold allow. Undefined if that member is not connected. */
  newestLevelOf(id: MemberId): number | undefined {
    if (id !== this.id) return this.#core.peers.newestLevel(id);
    return ownLevels(this.options, this.state.featureLevel).newest;
  }

  /** Numbers for metrics and Status. */
  counters(): MemberCounters {
    return {
      proposalsPending: this.#parts.proposals.pending,
      proposalsFailed: this.#parts.proposals.failed,
      ...this.#parts.reads.counts(),
      backlog: this.#core.loop.backlog,
      slowApplies: this.#parts.applier.slowCount,
      logBytes: this.#core.opened.log.sizeBytes,
      logQueuedBytes: this.#core.opened.log.queuedBytes,
      openReads: this.state.store.pins.count,
    };
  }

  /**
   * Returns the replicated alarms. While low disk space blocks writes, the list also has a NOSPACE alarm for each
   * member that lacks space.
   */
  alarms(): AlarmMember[] {
    return this.#parts.shortage.alarmsWith(this.state.cluster.alarms());
  }

  /** The error with which an active alarm blocks puts and lease grants. Undefined if no alarm is active. */
  activeAlarm(): RefusalName | undefined {
    const raised = new Set(this.alarms().map(({ alarm }) => alarm));
    if (raised.has(AlarmType.CORRUPT)) return "corrupt";
    return raised.has(AlarmType.NOSPACE) ? "noSpace" : undefined;
  }

  /** The time that a write gets now. Unlike the wall clock, it does not jump (`log-clock.ts`). */
  logTimeMs(): number {
    return this.#core.logClock.nowMs();
  }
  /** The time until a pending rollback is due. Unlike `untilMs`, it is not affected by clock jumps. */
  rollbackLeftMs(rollback: Rollback): number {
    return this.#parts.deadlines.leftMsOf(rollback);
  }
  /** False while a new leader has neither confirmed its log time nor recorded that it is uncertain. */
  get isLogTimeChecked(): boolean {
    return this.#parts.clockSync.isRecorded;
  }
  monotonicMs(): number {
    return this.#core.clock.monotonicMs();
  }
  /** Lets other work run. Resolves after pending I/O has been handled. */
  yield(): Promise<void> {
    return new Promise((resolve) => this.#core.clock.defer(resolve));
  }
  pause(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.#core.clock.after(durationMs, resolve));
  }
  randomId(): bigint {
    return this.#core.ports.rng.bits64() >> 1n;
  }

  get stopping(): boolean {
    return this.#core.lifecycle.stopping;
  }
  /** Calls `listener` when the member stops, or at once if it is stopping. Returns a function that removes it. */
  onStop(listener: () => void): () => void {
    return this.#core.lifecycle.onStop(listener);
  }

  /**
   * Stops the member. Transfers leadership first, which may take up to an election timeout. Then ends watches
   * and waiting requests, writes to disk what is in memory, and closes the files. Further calls wait for the same stop.
   */
  stop(): Promise<void> {
    return (this.#stopped ??= stopParts(this.#core, this.#parts));
  }
}
