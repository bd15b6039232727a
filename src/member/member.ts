/**
 * One running member, as the RPC services see it. `Member` creates, starts and stops the components. Three of them are
 * deterministic: Raft, the state machine and the watch hub. They get the time, peer messages and stored data only
 * through the member.
 */
import { assert } from "../base/assert";
import type { BriefStatus, Raft, Status } from "../consensus/raft";
import { newestLevel } from "../base/feature-level";
import { refuse, refuseApplied, type RefusalName } from "../base/errors";
import { type ClusterId, type LeaseId, type MemberId, noMember, type Revision, type Term } from "../base/ids";
import { committedUnappliedMax, quotaBytesDefault } from "../base/limits";
import { type AlarmMember, AlarmType, type Member as MemberRecord } from "../proto/gen/etcd/rpc_pb";
import type { Command } from "../proto/gen/keelson/command_pb";
import type { ApplyResult, AuthResult } from "../state/results";
import type { StateMachine } from "../state/state-machine";
import type { DurableLog } from "../storage/wal/types";
import type { WatchHub } from "../watch/hub";
import { Applier } from "./applier";
import { ClockSync } from "./clock-sync";
import { ClusterChanges } from "./membership/cluster-changes";
import { connect } from "./connect";
import { consensusOf } from "./consensus-of";
import { reserveStartSpace, type OpenedData, openMemberData } from "./data-directory";
import { DamageWatch } from "./damage-watch";
import { Deadlines } from "./deadlines";
import { Consistency } from "./consistency";
import { type Author, Envelopes } from "./requests/envelopes";
import { PeerRouter } from "./requests/peer-router";
import { FeatureLevel } from "./membership/feature-level";
import { LeaderTransfer } from "./membership/leader-transfer";
import { ReplicationCheck } from "./membership/replication-check";
import { Headers } from "./headers";
import { Housekeeping } from "./housekeeping/housekeeping";
import type { Lessor } from "./leases/lessor";
import { LeaseRenewals, type LeaseTimeToLive } from "./leases/lease-renewals";
import { LogClock } from "./log-clock";
import { ConsensusLoop } from "./loop";
import { type AddedMember, Membership, type NewMember } from "./membership/membership";
import { checkpointLeases, lessorOf, raiseAlarm } from "./operations";
import type { MemberCounters, MemberEvents, MemberOptions } from "./options";
import { PeerDirectory } from "./membership/peer-directory";
import type { PeerCalls } from "./requests/peer-calls";
import type { PeerMessage } from "./requests/peer-message";
import type { Ports } from "../ports";
import { Proposals } from "./requests/proposals";
import { publishOnStart, publish } from "./membership/publication";
import { Reads } from "./requests/reads";
import { QuotaHealer } from "./space/quota-healer";
import { Shortage } from "./space/shortage";
import { Snapshots } from "./snapshots/snapshots";
import { SpaceGuard } from "./space/space-guard";
import { timeoutReason } from "./requests/timeout-reason";
import { storedRestores } from "../state/restore/restores";
import { StallDetector } from "./stall-detector";
import { Timers } from "./timers";
import { watchHubOf } from "./watch-feed";
import { Writes } from "./requests/writes";

/** How long `reachesLevel` waits for the cluster to reach a feature level, and how often it checks. */
const levelTimeoutMs = 3_000;
const levelPollMs = 20;

export type { MemberEvents, MemberOptions } from "./options";

export class Member {
  readonly clusterId: ClusterId;
  readonly id: MemberId;
  readonly options: MemberOptions;
  readonly state: StateMachine;
  readonly hub: WatchHub;
  readonly leases: Lessor;
  readonly headers: Headers;
  readonly space: SpaceGuard;
  readonly healer: QuotaHealer;
  readonly housekeeping: Housekeeping;
  readonly snapshots: Snapshots;
  readonly consistency: Consistency;
  /** Sends and answers requests between members. This member's components register their handlers here. */
  readonly calls: PeerCalls;
  /** Timeout of proposals and linearizable reads (E1). */
  readonly requestTimeoutMs: number;
  /** Counted for metrics. */
  leaderChanges = 0;
  readonly damage: DamageWatch;
  readonly stalls = new StallDetector();
  readonly #ports: Ports;
  readonly #events: MemberEvents;
  readonly #log: DurableLog;
  readonly #raft: Raft;
  readonly #loop: ConsensusLoop;
  readonly #proposals: Proposals;
  readonly #reads: Reads;
  readonly #router: PeerRouter;
  readonly #leaderTransfer: LeaderTransfer;
  readonly #shortage: Shortage;
  readonly #featureLevel: FeatureLevel;
  readonly #writes: Writes;
  readonly #membership: Membership;
  readonly #renewals: LeaseRenewals;
  readonly #applier: Applier;
  readonly #incarnation: bigint;
  readonly #logClock: LogClock;
  readonly #clockSync: ClockSync;
  readonly #directory: PeerDirectory;
  readonly #clusterChanges: ClusterChanges;
  readonly #timers: Timers;
  readonly #stopListeners = new Set<() => void>();
  readonly #authListeners = new Set<(result: AuthResult | undefined) => void>();
  #term: Term = 0;
  #leader: MemberId = noMember;
  #leaderSinceMs = 0;
  #learner = false;
  #isOnlyVoter = false;
  #isOnlyMember = false;
  #stopping = false;
  #stopBegun = false;
  #removed = false;

  private constructor(
    options: MemberOptions,
    ports: Ports,
    events: MemberEvents,
    opened: OpenedData,
    loggedBytes: () => number,
  ) {
    const { log, databasePath, state, clusterId, memberId } = opened;
    const { clock } = ports;
    this.options = options;
    this.clusterId = clusterId;
    this.id = memberId;
    this.state = state;
    this.requestTimeoutMs = 5_000 + 2 * options.electionTimeoutMs;
    this.#ports = ports;
    this.#timers = new Timers(clock);
    this.#events = events;
    this.#log = log;
    this.#directory = new PeerDirectory(memberId, state, opened.joining);
    this.#clusterChanges = new ClusterChanges(memberId, state.members(), events.log);
    this.#incarnation = ports.rng.bits64() >> 1n;
    this.#logClock = new LogClock(clock);
    this.#raft = consensusOf(options, opened, ports.rng);
    this.headers = new Headers(clusterId, memberId, () => this.#term);
    this.#proposals = new Proposals(options.requestBytesMax);
    this.#reads = new Reads(state.appliedIndex);
    const shared = { self: memberId, clock, peers: ports.peers, raft: this.#raft };
    this.#router = new PeerRouter({
      ...shared,
      incarnation: this.#incarnation,
      logClock: this.#logClock,
      proposals: this.#proposals,
      reads: this.#reads,
      featureLevel: () => state.featureLevel,
      overloaded: () => this.#loop.backlog > committedUnappliedMax,
      stuck: () => this.space.logIsFull,
      electionTimeoutMs: options.electionTimeoutMs,
    });
    this.calls = this.#router.calls;
    this.#clockSync = new ClockSync({
      member: this,
      clock,
      logClock: this.#logClock,
      propose: (operation) => this.#proposeQuietly(operation, this.#term),
      report: (level, message, fields) => events.log(level, message, fields),
    });
    const wake = () => this.#loop.wake();
    this.#leaderTransfer = new LeaderTransfer({
      ...shared,
      electionTimeoutMs: options.electionTimeoutMs,
      wake,
    });
    this.damage = new DamageWatch({
      member: this,
      stepDown: (mayLead) => this.#leaderTransfer.stepDown(mayLead),
      report: (message, fields) =>
        events.log("error", message, { ...fields, dataDirectory: options.dataDirectory }),
    });
    this.#shortage = new Shortage({
      ...shared,
      calls: this.calls,
      leaderTransfer: this.#leaderTransfer,
      isShort: () => this.space.isShort || this.#loop.logIsFull || this.snapshots.restoreNeedsSpace,
    });
    this.#writes = new Writes({
      member: this,
      clock,
      logClock: this.#logClock,
      envelopes: new Envelopes(memberId, this.#incarnation, () => state.featureLevel),
      proposals: this.#proposals,
      backlog: () => this.#loop.backlog,
      wake,
    });
    this.#featureLevel = new FeatureLevel({
      ...shared,
      newest: options.newestLevel ?? newestLevel,
      state,
      report: (message, fields) => events.log("info", message, fields),
      propose: (operation, term) => this.#proposeQuietly(operation, term),
    });
    this.#membership = new Membership({
      ...shared,
      limits: {
        strict: options.strictReconfiguration ?? true,
        learnersMax: options.learnersMax ?? 1,
      },
      requestTimeoutMs: this.requestTimeoutMs,
      state,
      proposals: this.#proposals,
      calls: this.calls,
      leaderTransfer: this.#leaderTransfer,
      wake,
      observer: options.observer,
    });
    this.hub = watchHubOf(this, ports, (error) => this.#fatal(error));
    this.leases = lessorOf(options, clock, (operation, term) => {
      // During a migration into this cluster, only the source cluster expires leases.
      if (!state.isMigrating) void this.#proposeQuietly(operation, term);
    });
    this.#renewals = new LeaseRenewals({
      lessor: this.leases,
      state,
      calls: this.calls,
      clock,
      leader: () => this.#leader,
      alone: () => this.#isOnlyMember,
      linearizable: () => this.linearizable(),
      clearCheckpoint: (id, term) =>
        this.propose(checkpointLeases([{ id, remainingTtlSeconds: 0 }]), undefined, term),
      requestTimeoutMs: this.requestTimeoutMs,
      electionTimeoutMs: options.electionTimeoutMs,
    });
    this.space = new SpaceGuard({
      state,
      disk: ports.disk,
      directories: [options.dataDirectory, options.logDirectory ?? options.dataDirectory],
      checkpointBytes: () => this.housekeeping.checkpointBytes,
      quotaBytes: options.quotaBytes,
      memberId,
      shortage: this.#shortage,
      restoreNeedsSpace: () => this.snapshots.restoreNeedsSpace,
      raiseAlarm: (alarm) => this.#proposeQuietly(raiseAlarm(memberId, alarm)),
      warn: (message, fields) => events.log("warn", message, fields),
    });
    this.healer = new QuotaHealer({
      member: this,
      recoveredIndex: log.lastIndex,
      logClock: this.#logClock,
      isReachable: (id) => ports.peers.activeSinceMs(id) !== undefined,
      report: (level, message, fields) => events.log(level, message, fields),
    });
    this.housekeeping = new Housekeeping({
      member: this,
      log,
      loggedBytes,
      ports,
      jobs: ports.startDatabaseJobs(databasePath, state),
      keepFrom: () => this.snapshots.keepFrom,
      wake: () => this.#loop.wake(),
      logTruncated: (index, term) => this.#raft.compactTo(index, term),
      report: (level, message, fields) => events.log(level, message, fields),
      fatal: (error) => this.#fatal(error),
    });
    this.#applier = new Applier({
      state,
      raft: this.#raft,
      proposals: this.#proposals,
      hub: this.hub,
      leases: this.leases,
      clock,
      observer: events.applyObserver,
      self: memberId,
      incarnation: this.#incarnation,
      warningApplyMs: options.warningApplyMs,
      host: {
        holding: () => this.housekeeping.holding,
        restore: (entry) => this.snapshots.restore(entry),
        compacted: () => this.housekeeping.compact(),
        configurationChanged: () => this.#configurationChanged(),
        published: () => this.#featureLevel.check(),
        authChanged: (result) => this.#authChanged(result),
        slow: (fields) => events.log("warn", "apply request took too long", fields),
      },
    });
    this.#loop = new ConsensusLoop(this.#raft, log, clock, ports.peers, {
      submitQueued: () => this.#router.submitQueued(),
      apply: (entry) => this.#applier.apply(entry),
      applied: (index) => {
        this.hub.flush();
        this.#reads.applied(index);
        if (this.#proposals.sendable) this.#loop.wake();
        this.housekeeping.applied();
      },
      reads: (reads) => this.#router.confirmed(reads),
      readsAbandoned: (contexts) => this.#router.abandoned(contexts),
      install: (position) => this.snapshots.install(position),
      snapshotWanted: () => this.snapshots.wanted(),
      stateChanged: () => this.#stateChanged(),
      logFull: (full) => this.#logFull(full),
      fatal: (error) => this.#fatal(error),
    });
    this.consistency = new Consistency({
      member: this,
      clock,
      peers: ports.peers,
      intervalMs: options.corruptCheckIntervalMs ?? 0,
      compactionIntervalMs: options.compactHashCheckIntervalMs ?? 0,
      report: (level, message, fields) => events.log(level, message, fields),
    });
    this.snapshots = new Snapshots({
      member: this,
      ports,
      raft: this.#raft,
      loop: this.#loop,
      log,
      applier: this.#applier,
      proposals: this.#proposals,
      reads: this.#reads,
      databasePath,
      configurationChanged: () => this.#configurationChanged(),
      authChanged: () => this.#authChanged(undefined),
      report: (level, message, fields) => events.log(level, message, fields),
      fatal: (error) => this.#fatal(error),
    });
  }

  /**
   * Opens the data directory and starts to take part in Raft. Await {@link ready} before clients are served.
   */
  static async start(options: MemberOptions, ports: Ports, events: MemberEvents): Promise<Member> {
    const { opened, loggedBytes } = await openMemberData(options, ports, events);
    const member = new Member(options, ports, events, opened, loggedBytes);
    member.#begin();
    return member;
  }

  #begin(): void {
    const { clock, peers } = this.#ports;
    connect(peers, {
      member: this,
      incarnation: this.#incarnation,
      directory: this.#directory,
      receive: (message) => this.#receive(message),
      removed: () => this.#learnRemoved(),
      fatal: (error) => this.#fatal(error),
    });
    this.#configurationChanged();
    this.#timers.every(this.options.heartbeatIntervalMs, () => {
      // Raft's state cannot be trusted after an exception. The other timers only run checks that can be repeated.
      try {
        this.#router.checkLeader();
        this.#raft.tick();
      } catch (error) {
        return this.#fatal(error);
      }
      this.#leaderTransfer.check();
      this.#loop.wake();
    });
    this.#timers.every(100, () => {
      this.hub.tick(clock.monotonicMs());
      this.#clockSync.check();
    });
    this.#timers.every(500, () => this.#sweep());
    const replication = new ReplicationCheck({
      clock,
      raft: this.#raft,
      calls: this.calls,
      electionTimeoutMs: this.options.electionTimeoutMs,
      isDiskIdle: () => !this.space.isShort && !this.isStuck && this.#loop.unpersistedSinceMs === undefined,
      wake: () => this.#loop.wake(),
      warn: (message, fields) => this.#events.log("warn", message, fields),
    });
    this.#timers.every(500, () => replication.check());
    const { state, options } = this;
    state.moments.bytesMax = Math.floor(
      (options.quotaBytes < 0 ? quotaBytesDefault : options.quotaBytes) / 10,
    );
    // A moment is a named revision whose key versions survive compaction. Once a moment is deleted, compaction must run
    // again to remove those versions. Moments are stored as named records, so this listener sees the deletion.
    state.onRecordChange(() => {
      if (state.compactionPending) this.housekeeping.compact();
    });
    const deadlines = new Deadlines({
      state,
      clock,
      logClock: this.#logClock,
      clockSync: this.#clockSync,
      propose: (operation) => this.#proposeQuietly(operation, this.#term),
    });
    this.#timers.every(1_000, () => {
      deadlines.check(this.isLeader);
      this.space.measure();
      this.healer.check();
      this.#shortage.check();
      this.#featureLevel.check();
      this.#checkStalls();
      this.damage.check();
    });
    this.space.measure();
    this.housekeeping.start();
    this.snapshots.start();
    this.consistency.start();
    this.#raft.tick();
    this.#loop.wake();
  }

  #receive(message: PeerMessage): void {
    if (this.#stopping || !this.#directory.accepts(message)) return;
    try {
      this.snapshots.receive(message);
      if (message.kind === "propose" || message.kind === "read-index") this.#loop.requestedBy(message.from);
      this.#router.receive(message);
    } catch (error) {
      this.#fatal(error);
    }
    this.#loop.wake();
  }

  /**
   * Resolves when this member has published its name and URLs to the cluster, and can serve clients. Tries
   * again until a leader accepts. Rejects only if the member stops.
   */
  ready(): Promise<void> {
    return publishOnStart(this, (error) =>
      this.#events.log("warn", "could not publish this member yet", { error: String(error) }),
    );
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
    _kind?: Kind,
    author?: Author,
  ): Promise<Extract<ApplyResult, { kind: Kind }>> {
    if (author !== undefined && this.state.refusalOf(author.caller, operation) !== undefined) {
      await this.#refuseForbidden(operation, author);
    }
    const result = await this.propose(operation, author);
    if (result.kind === "refused") throw refuseApplied(result);
    return result as Extract<ApplyResult, { kind: Kind }>;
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
    if (this.#stopping) throw refuse("stopped");
    return this.#writes.propose(operation, author, term);
  }

  /** True if this member cannot apply entries because a disk is full. */
  get isStuck(): boolean {
    return this.#loop.logIsFull || this.housekeeping.waitsForSpace || this.snapshots.restoreNeedsSpace;
  }
  /**
   * False if there is no leader, or if this member is a follower that is stuck on a full disk. Clients with open
   * streams should then switch to another member.
   */
  get keepsUp(): boolean {
    return this.#leader !== noMember && (this.isLeader || !this.isStuck);
  }

  /** Proposes an internal operation, such as revoking an expired lease. Logs failures instead of rejecting. */
  async #proposeQuietly(operation: Command["operation"], onlyInTerm?: Term): Promise<void> {
    if (this.#stopping) return;
    try {
      await this.propose(operation, undefined, onlyInTerm);
    } catch (error) {
      if (onlyInTerm !== undefined && onlyInTerm !== this.#term) return;
      this.#events.log("warn", "an internal proposal failed", {
        operation: operation.case,
        error: String(error),
      });
    }
  }

  /** Resolves when the local state contains every write that was acknowledged before this call. */
  linearizable(): Promise<void> {
    if (this.#stopping) return Promise.reject(refuse("stopped"));
    const confirmed = this.#reads.confirm(this.#ports.clock);
    this.#loop.wake();
    return confirmed;
  }

  /** Calls another member, see {@link PeerCalls.call}. */
  call(to: MemberId, method: string, body: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    return this.calls.call(to, method, body, timeoutMs);
  }

  /**
   * Adds a voter or a learner. Can be called on any member. Rejects with etcd's refusals: `memberNotEnoughStarted`,
   * `unhealthy`, `memberExist`, `peerURLExist`, `tooManyLearners`. If it rejects with `timeout`, the outcome is
   * unknown.
   */
  addMember(member: NewMember): Promise<AddedMember> {
    return this.#membership.add(member);
  }

  /**
   * Promotes a learner to voter. Resolves with the updated member list. Refusals: `memberNotFound`, `memberNotLearner`,
   * `learnerNotReady`, `memberNotEnoughStarted`.
   */
  promoteMember(id: MemberId): Promise<readonly MemberRecord[]> {
    return this.#membership.change({ type: "promote", id });
  }

  /**
   * Removes a member permanently. Resolves with the updated member list. Refusals: `memberNotFound`,
   * `memberNotEnoughStarted`, `unhealthy`. A leader steps down before it removes itself.
   */
  removeMember(id: MemberId): Promise<readonly MemberRecord[]> {
    return this.#membership.change({ type: "remove", id });
  }

  /**
   * Changes a member's peer URLs. Resolves with the updated member list. Refusals: `memberNotFound`, `peerURLExist`.
   */
  async updateMember(memberId: MemberId, peerUrls: readonly string[]): Promise<readonly MemberRecord[]> {
    await this.write({
      case: "updateMember",
      value: { $typeName: "keelson.UpdateMember", memberId, peerUrls: [...peerUrls] },
    });
    return this.state.members();
  }

  /**
   * Transfers leadership to `to`. Resolves when this member sees that `to` leads. Refusals: `notLeader` if this
   * member does not lead, `badLeaderTransferee` if `to` is no voter, and etcd's timeout error if the transfer
   * took too long.
   */
  transferLeader(to: MemberId): Promise<void> {
    return this.#leaderTransfer.transferTo(to);
  }

  /**
   * Renews a lease through the leader. Returns its TTL in seconds, or 0 if it is unknown or expired. The result
   * can be synchronous if this is the only member of its cluster. Rejects with `noLeader`, `timeout` or
   * `leaderChanged`.
   */
  renewLease(id: LeaseId): number | Promise<number> {
    return this.#renewals.renew(id);
  }

  /**
   * Asks the leader for the remaining TTL of a lease. Undefined if there is no such lease. Includes a
   * linearizable read, so the lease's keys can then be read from the local state. Rejects like
   * {@link renewLease}.
   */
  leaseTimeToLive(id: LeaseId): Promise<LeaseTimeToLive | undefined> {
    return this.#renewals.timeToLive(id);
  }

  /**
   * True once this member knows that it was removed from the cluster.
   * {@link MemberEvents.removed} is called then.
   */
  get isRemoved(): boolean {
    return this.#removed;
  }

  #stateChanged(): void {
    const { role, term, leader } = this.#raft.briefStatus();
    this.#term = term;
    this.#clusterChanges.leader(leader, term);
    if (leader !== this.#leader) {
      this.#leader = leader;
      if (leader !== noMember) {
        this.leaderChanges++;
        this.#leaderSinceMs = this.#ports.clock.monotonicMs();
        if (leader === this.id) this.#logClock.lead(this.state.timeMs);
        if (this.#directory.leaderChanged(leader)) this.#ports.peers.setMembers(this.#directory.addresses());
      }
    }
    if (role !== "leader") this.leases.demote();
    this.#router.stateChanged();
    this.#clockSync.check();
    this.#leaderTransfer.check();
    // Wake the loop, so that it handles the proposals and reads that were waiting for a leader.
    this.#loop.wake();
  }

  #configurationChanged(): void {
    const { voters, learners } = this.#raft.briefStatus().configuration;
    this.#learner = learners.includes(this.id);
    this.#isOnlyVoter = voters.length === 1 && voters[0] === this.id;
    this.#isOnlyMember = this.#isOnlyVoter && learners.length === 0;
    this.#ports.peers.setMembers(this.#directory.addresses());
    this.#clusterChanges.members(this.state.members());
    this.#membership.applied();
    if (this.state.isRemovedMember(this.id)) this.#learnRemoved();
  }

  #authChanged(result: AuthResult | undefined): void {
    for (const listener of this.#authListeners) listener(result);
  }

  /**
   * Calls `listener` after each login and each change of users, roles or permissions. The listener runs before the next
   * entry is applied. `result` is undefined if a snapshot has replaced the whole state.
   */
  onAuthChange(listener: (result: AuthResult | undefined) => void): void {
    this.#authListeners.add(listener);
  }

  /**
   * Resolves with true once the cluster has reached this feature level. Resolves with false if a member's release is
   * too old for the level, or if `levelTimeoutMs` passes first.
   */
  async reachesLevel(level: number): Promise<boolean> {
    const untilMs = this.monotonicMs() + levelTimeoutMs;
    while (this.state.featureLevel < level) {
      if (this.#stopping) throw refuse("stopped");
      if (this.#featureLevel.isTooNew(level) || this.monotonicMs() >= untilMs) return false;
      this.#featureLevel.check();
      await this.pause(levelPollMs);
    }
    return true;
  }

  #learnRemoved(): void {
    if (this.#removed) return;
    this.#removed = true;
    this.#membership.removed();
    this.#events.log("error", "the member has been permanently removed from the cluster");
    this.#events.removed?.();
  }

  #sweep(): void {
    const nowMs = this.#ports.clock.monotonicMs();
    const { voters } = this.#raft.briefStatus().configuration;
    const { electionTimeoutMs } = this.options;
    // A follower with a full disk cannot apply entries. It times out proposals early, so that clients try another
    // member.
    const patienceMs = this.isStuck && !this.isLeader ? electionTimeoutMs : this.requestTimeoutMs;
    this.#proposals.sweep(nowMs, patienceMs, (submittedAtMs) =>
      timeoutReason(submittedAtMs, {
        self: this.id,
        leader: this.#leader,
        leaderSinceMs: this.#leaderSinceMs,
        electionTimeoutMs,
        voters,
        peers: this.#ports.peers,
      }),
    );
    this.#reads.sweep(nowMs, patienceMs);
    if (this.#reads.waiting) this.#loop.wake();
    this.#stepDownIfDiskStalls(nowMs);
  }

  /**
   * Transfers leadership if a log write has been pending for an election timeout. A leader applies an entry only after
   * writing it to its own disk. If that disk is full or hangs, the whole cluster stalls.
   */
  #stepDownIfDiskStalls(nowMs: number): void {
    const sinceMs = this.#loop.unpersistedSinceMs;
    if (sinceMs === undefined || nowMs - sinceMs < this.options.electionTimeoutMs) return;
    if (this.isLeader && !this.#isOnlyVoter) void this.#shortage.stepDown();
  }

  #checkStalls(): void {
    const { state, isLeader } = this;
    this.stalls.check({
      ...this.#raft.status(),
      applied: state.appliedIndex,
      isLeader,
      isDiskFull: this.isStuck,
      hasPendingRestore: storedRestores(state.records).some(({ restore }) => restore.done === undefined),
    });
  }

  #logFull(full: boolean): void {
    this.space.logFull(full);
    this.#shortage.check();
    if (full) this.#events.log("error", "the disk of the log is full: writes wait, reads go on");
    else this.#events.log("info", "the disk of the log has space again");
  }

  #fatal(error: unknown): void {
    this.#stopping = true;
    this.#timers.stop();
    this.#loop.stop();
    this.#events.fatal(error);
  }

  /** The Raft log, for archiving. Entries that are not applied yet may still be replaced. */
  get log(): Pick<DurableLog, "firstIndex" | "read" | "sizeBytes"> {
    return this.#log;
  }
  get term(): Term {
    return this.#term;
  }
  /** The leader that this member knows, or `noMember`. */
  get leader(): MemberId {
    return this.#leader;
  }
  get isLeader(): boolean {
    return this.#leader === this.id;
  }
  get isLearner(): boolean {
    return this.#learner;
  }
  /** The newest feature level that a member's release supports. Undefined if that member is not connected. */
  newestLevelOf(id: MemberId): number | undefined {
    return id === this.id ? (this.options.newestLevel ?? newestLevel) : this.#ports.peers.newestLevel(id);
  }
  get revision(): Revision {
    return this.state.revision;
  }
  status(): Status {
    return this.#raft.status();
  }
  briefStatus(): BriefStatus {
    return this.#raft.briefStatus();
  }
  /** Numbers for metrics and Status. */
  counters(): MemberCounters {
    return {
      proposalsPending: this.#proposals.pending,
      proposalsFailed: this.#proposals.failed,
      ...this.#reads.counts(),
      backlog: this.#loop.backlog,
      slowApplies: this.#applier.slowCount,
      logBytes: this.#log.sizeBytes,
      logQueuedBytes: this.#log.queuedBytes,
      openReads: this.state.openReads,
    };
  }

  /**
   * Returns the replicated alarms. While low disk space blocks writes, the list also has a NOSPACE alarm for each
   * member that lacks space.
   */
  alarms(): AlarmMember[] {
    return this.#shortage.alarmsWith(this.state.alarms());
  }

  /** The error with which an active alarm blocks puts and lease grants. Undefined if no alarm is active. */
  activeAlarm(): RefusalName | undefined {
    const raised = new Set(this.alarms().map(({ alarm }) => alarm));
    if (raised.has(AlarmType.CORRUPT)) return "corrupt";
    return raised.has(AlarmType.NOSPACE) ? "noSpace" : undefined;
  }

  /** The time that a write gets now. Unlike the wall clock, it does not jump (`log-clock.ts`). */
  logTimeMs(): number {
    return this.#logClock.nowMs();
  }
  /** False while a new leader has neither confirmed its log time nor recorded that it is uncertain. */
  get isLogTimeChecked(): boolean {
    return this.#clockSync.isRecorded;
  }
  monotonicMs(): number {
    return this.#ports.clock.monotonicMs();
  }
  /** Lets other work run. Resolves after pending I/O has been handled. */
  yield(): Promise<void> {
    return new Promise((resolve) => this.#ports.clock.defer(resolve));
  }
  pause(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.#ports.clock.after(durationMs, resolve));
  }
  randomId(): bigint {
    return this.#ports.rng.bits64() >> 1n;
  }

  get stopping(): boolean {
    return this.#stopping;
  }
  /**
   * Calls `listener` once when the member stops, or at once if it is stopping already. The returned
   * function removes the listener.
   */
  onStop(listener: () => void): () => void {
    if (this.#stopping) {
      listener();
      return () => {};
    }
    this.#stopListeners.add(listener);
    return () => this.#stopListeners.delete(listener);
  }

  /**
   * Stops the member. Transfers leadership first, which may take up to an election timeout. Then ends watches
   * and waiting requests, writes to disk what is in memory, and closes the files.
   */
  async stop(): Promise<void> {
    assert(!this.#stopBegun, "a member is stopped once");
    this.#stopBegun = true;
    if (!this.#stopping) await this.#leaderTransfer.stepDown();
    this.#stopping = true;
    for (const listener of this.#stopListeners) listener();
    this.#stopListeners.clear();
    this.#loop.stop();
    this.#timers.stop();
    this.leases.demote();
    this.#applier.stop();
    this.#proposals.stop();
    this.#reads.stop();
    this.calls.stop();
    this.#leaderTransfer.stop();
    this.#renewals.stop();
    await this.#ports.peers.close();
    this.snapshots.stop();
    await this.housekeeping.stop();
    await this.#log.close();
    this.state.close();
    this.state.database.close();
    reserveStartSpace(this.options, this.#ports.disk);
  }
}
