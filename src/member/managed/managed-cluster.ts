/** Managed mode as one running member sees it: the replicated record, requests to the leader, and its own health. */
import { type Static, type TSchema, Type } from "@sinclair/typebox";
import { isRefusal, messageOf, refuse, StoreError } from "../../base/errors";
import { hexId, type MemberId, noMember } from "../../base/ids";
import type { LostEntriesError } from "../../consensus/lost-entries";
import { managedKind, managedName, type ManagedRecord, type ManagedStep } from "../../state/managed-record";
import type { ClusterView } from "../membership/cluster-view";
import { unlessExpected } from "../membership/quorum-guard";
import { PeerCallError } from "../requests/peer-calls";
import { json, noBody, peerMethod } from "../requests/peer-method";
import { printable } from "./admission";
import { Controller, type ControllerParts } from "./controller";
import type { OutdatedVoters } from "../membership/outdated";
import { lostQuorum, outdatedQuorum } from "./lost-quorum";
import { probeMethod } from "./probes";
import {
  clusterSizeMax,
  diverged,
  type IdlePeer,
  type JoinAnswer,
  JoinAnswerShape,
  type JoinRequest,
  type LeaderRequest,
  LeaderRequestShape,
  type ManagedOptions,
  type NamedChange,
  type Probe,
  type Trouble,
  VerdictShape,
  type Waiting,
  WaitingShape,
} from "./protocol";
import { freeSpace } from "./repair-space";

interface ManagedParts extends ControllerParts {
  readonly member: ControllerParts["member"] & {
    readonly isStuck: boolean;
    readonly health: { readonly damage: { readonly problem: string | undefined } };
    readonly space: { readonly disks: readonly { readonly freeBytes: number }[] };
    readonly options: {
      readonly dataDirectory: string;
      readonly logDirectory?: string | undefined;
      readonly forceNewCluster?: boolean | undefined;
    };
    pause(durationMs: number): Promise<void>;
  };
  /** Undefined outside managed mode. */
  readonly managed: ManagedOptions | undefined;
  readonly view: ClusterView;
  readonly outdatedVoters: Pick<OutdatedVoters, "electorate">;
  readonly fatal: (error: unknown) => void;
  readonly fence: { readonly reason: string | undefined };
  readonly report: (level: "info" | "warn", message: string, fields: Record<string, unknown>) => void;
}

/** The kind of the request determines the response, so each caller narrows the schema. */
export const requestMethod = peerMethod(
  "managed-request",
  json(LeaderRequestShape),
  json(Type.Union([JoinAnswerShape, VerdictShape])),
);
export const waitingMethod = peerMethod("managed-waiting", noBody, json(Type.Array(WaitingShape)));
/** Time between two attempts while the leader changes. */
const retryMs = 100;
/** A member reports a lost quorum after this time without a leader. */
const leaderlessMs = 5_000;
/** How often a damaged member asks whether it may stop. */
const damageAskMs = 2_000;
const replayedMax = 50;

export class ManagedCluster {
  /** Set by the process while `--peers` leads only to another cluster. It explains why there is no leader. */
  otherCluster: Waiting | undefined;
  /** Set by the process while all peers respond, and some belong to another cluster or history. */
  foreignPeers: readonly Waiting[] = [];
  /** Set by the process while there is no leader. */
  idlePeers: readonly IdlePeer[] = [];
  /** Set by the process: what only an operator can fix on this member. The leader reports it too. */
  notices: readonly Waiting[] = [];
  /** Set by the process while the others cannot connect to this member: its registered URL. */
  unreachableAt: string | undefined;
  /** Set by the process: the flags on which a recovery from total loss depends. The leader checks them. */
  recoveryFlags: Pick<Probe, "listedPeers" | "restores"> = {};
  /** Set when a peer other than the leader says that this member was removed. The process verifies and clears it. */
  isReportedRemoved = false;
  readonly #trouble = Promise.withResolvers<Trouble>();
  readonly #listeners = new Set<(step: ManagedStep) => void>();
  #ownSteps: readonly ManagedStep[] = [];
  #controller: Controller | undefined;
  #cached: { readonly version: number; readonly record: ManagedRecord | undefined } | undefined;
  #reportedSequence: number | undefined;
  #reportedWaiting = "";
  #isRolledBack = false;
  #hadLeaderAtMs: number;
  #damageAskedAtMs = Number.NEGATIVE_INFINITY;
  #damageWaiting: Waiting | undefined;

  constructor(private readonly parts: ManagedParts) {
    const { calls, clock } = parts;
    this.#hadLeaderAtMs = clock.monotonicMs();
    calls.answer(probeMethod, () => this.#probe());
    calls.answer(waitingMethod, () => [...this.#waitingOf(this.#leading()), ...this.notices]);
    calls.answerLazily(requestMethod, (request, from) => this.#leading().answer(from, request()));
  }

  /** Whether this member runs in managed mode. Its cluster is managed once {@link record} exists. */
  get isEnabled(): boolean {
    return this.parts.managed !== undefined;
  }

  /** The record as this member has applied it. The object stays the same until the record changes. */
  get record(): ManagedRecord | undefined {
    const { namedRecords: records } = this.parts.state;
    const version = records.versionOf(managedKind, managedName);
    if (this.#cached?.version !== version)
      this.#cached = { version, record: records.get(managedKind, managedName)?.value };
    return this.#cached.record;
  }

  /** Resolves when this member must be stopped, because its data can no longer be used. */
  get trouble(): Promise<Trouble> {
    return this.#trouble.promise;
  }

  /** What this member itself knows to be waiting. The leader knows the most. */
  get waiting(): Waiting[] {
    if (!this.isEnabled) return [];
    const own = [
      this.isLeaderless ? (this.otherCluster ?? this.foreignPeers[0] ?? this.#noQuorum) : undefined,
      this.#damageWaiting,
    ];
    return [
      ...own.filter((one) => one !== undefined),
      ...(this.#controller === undefined ? [] : this.#waitingOf(this.#controller)),
      ...this.notices,
    ];
  }

  /** Foreign peers are running, so the advice to start them would be wrong. */
  #waitingOf(controller: Controller): Waiting[] {
    if (this.foreignPeers.length === 0) return controller.waiting();
    const asksToStart = ({ reason, member }: Waiting) =>
      member === undefined && (reason === "missing-members" || reason === "unreachable");
    return [...this.foreignPeers, ...controller.waiting().filter((one) => !asksToStart(one))];
  }

  get #noQuorum(): Waiting {
    const { state, managed, outdatedVoters } = this.parts;
    const { idlePeers } = this;
    const electorate = outdatedVoters.electorate(idlePeers.map(({ name }) => name));
    if (electorate !== undefined) return outdatedQuorum(electorate, idlePeers, managed?.forcedOn);
    return lostQuorum(state.cluster.configuration().voters.length, idlePeers, managed?.forcedOn);
  }

  /** True from the start or the loss of a leader until elections have had time to show who is outdated. */
  get isElecting(): boolean {
    const { view, clock, electionTimeoutMs } = this.parts;
    return view.leader === noMember && clock.monotonicMs() - this.#hadLeaderAtMs < 4 * electionTimeoutMs;
  }

  /** True if no leader has been known for several seconds. */
  get isLeaderless(): boolean {
    return this.parts.clock.monotonicMs() - this.#hadLeaderAtMs >= leaderlessMs;
  }

  /** Call this when a peer says that it was removed. It no longer votes, so this member may depend on knowing that. */
  peerWasRemoved(id: MemberId): void {
    this.parts.raft.otherVoterRemoved(id);
  }

  /** Like {@link waiting}, with what the leader knows if it answers. */
  async waitingInCluster(): Promise<Waiting[]> {
    const { view, calls, electionTimeoutMs } = this.parts;
    if (view.isLeader || view.leader === noMember || !this.isEnabled) return this.waiting;
    const answer = await unlessExpected(calls.callLeader(waitingMethod, undefined, electionTimeoutMs));
    return [...this.waiting, ...(answer ?? [])];
  }

  /**
   * Calls `listener` for each step that this member records as leader, so once in the whole cluster. It first gets the
   * recent steps since this member's start, because a cluster can form before the APIs are open.
   */
  onStep(listener: (step: ManagedStep) => void): () => void {
    for (const step of this.#ownSteps) listener(step);
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /**
   * Sets the intended size, and resolves when that is committed. The leader then removes or admits members. Refusals:
   * `badClusterSize`, `notManaged`.
   */
  async scale(size: number): Promise<void> {
    if (!Number.isInteger(size) || size < 1 || size > clusterSizeMax) throw refuse("badClusterSize");
    await this.#ask({ kind: "scale", size }, VerdictShape);
  }

  /** Resolves when the request is committed, or with the leader's objection. Refusal: `notManaged`. */
  async change(change: NamedChange): Promise<Waiting | undefined> {
    return (await this.#ask({ kind: "change", change }, VerdictShape)).waiting;
  }

  /** Pauses or resumes all automatic steps. No step starts after a pause has resolved. Refusal: `notManaged`. */
  async setPaused(isPaused: boolean): Promise<void> {
    await this.#ask({ kind: "pause", isPaused }, VerdictShape);
  }

  /** Adds a leader transfer that has already happened to the steps. Refusal: `notManaged`. */
  async recordTransfer(name: string, reason: string): Promise<void> {
    await this.#ask({ kind: "leader-moved", name, reason: printable(reason) }, VerdictShape);
  }

  /** Passes the request of a machine that is not a member to the leader. */
  async join(request: JoinRequest): Promise<JoinAnswer> {
    const wait = (waiting: Waiting): JoinAnswer => ({ kind: "wait", waiting });
    const own = hexId(this.parts.member.clusterId);
    if (request.clusterId !== undefined && request.clusterId !== own)
      return wait({ reason: "other-cluster", message: `the volume does not belong to cluster ${own}` });
    if (this.parts.view.leader === noMember) return wait(this.#noQuorum);
    try {
      return await this.#ask({ kind: "join", request }, JoinAnswerShape);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return wait({
        reason: isRefusal(error, "notManaged") ? "not-managed" : "busy",
        message: error.message,
      });
    }
  }

  /** Whether the leader agrees that this member deletes the files that it has set aside. */
  async mayDeleteSetAside(): Promise<boolean> {
    return (await this.#verdictOn({ kind: "may-delete" })) === undefined;
  }

  /** In managed mode, a member that has lost entries ignores all messages, so it neither votes nor acknowledges. */
  get isRolledBack(): boolean {
    return this.#isRolledBack;
  }

  /** Stops an outdated member: for a repair in managed mode, and otherwise by ending the process. */
  lostEntries(error: LostEntriesError): void {
    if (this.isEnabled) this.rolledBack(`its disk was rolled back: it ${error.finding}`);
    else this.parts.fatal(error);
  }

  rolledBack(reason: string): void {
    this.#isRolledBack = true;
    this.#trouble.resolve({ cause: "rolled-back", reason });
  }

  /** Must be called every 250 ms in managed mode. */
  check(): void {
    const { view, clock, report, fence } = this.parts;
    // Unlike a damaged member, a fenced one does not vote, so it needs no permission to stop.
    if (fence.reason !== undefined && !this.#isBeingForced())
      return this.#trouble.resolve(diverged(fence.reason));
    if (view.leader !== noMember) this.#hadLeaderAtMs = clock.monotonicMs();
    if (view.isRemoved)
      this.#trouble.resolve({ cause: "removed", reason: "it was removed from the cluster" });
    this.#updateController();
    this.#reportSteps();
    this.#reportWaiting();
    Promise.all([this.#controller?.check(), this.#checkDamage()]).catch((error: unknown) =>
      report("warn", "an automatic membership change failed", { error: messageOf(error) }),
    );
  }

  /** A forced recovery lifts the fence once the removal of the other members is applied. */
  #isBeingForced(): boolean {
    const { member, raft, state } = this.parts;
    const { commit, configuration } = raft.briefStatus();
    return (
      member.options.forceNewCluster === true &&
      (state.appliedIndex < commit || configuration.voters.length === 1)
    );
  }

  #updateController(): void {
    const { managed, raft, state } = this.parts;
    const { role, term } = raft.briefStatus();
    if (managed === undefined || role !== "leader" || state.appliedTerm !== term)
      this.#controller = undefined;
    else if (this.#controller?.term !== term) {
      this.#reportedSequence ??= this.record?.steps.at(-1)?.sequence ?? 0;
      this.#controller = new Controller(this.parts, managed, {
        read: () => this.record,
        written: () => this.#reportSteps(),
      });
    }
  }

  #leading(): Controller {
    if (!this.isEnabled) throw refuse("notManaged");
    this.#updateController();
    if (this.#controller === undefined) throw refuse("notLeader");
    return this.#controller;
  }

  /** Steps are read back from the record, because a proposal can be committed after its timeout. */
  #reportSteps(): void {
    const { self, report } = this.parts;
    for (const step of this.record?.steps ?? []) {
      if (this.#reportedSequence === undefined || step.sequence <= this.#reportedSequence) continue;
      this.#reportedSequence = step.sequence;
      if (step.by !== hexId(self)) continue;
      const { kind, member, memberId, reason } = step;
      report("info", "managed mode: step completed", { step: kind, member, memberId, reason });
      this.#ownSteps = [...this.#ownSteps.slice(1 - replayedMax), step];
      for (const listener of this.#listeners) listener(step);
    }
  }

  #reportWaiting(): void {
    const [waiting] = this.waiting;
    const message = waiting?.message ?? "";
    if (message === this.#reportedWaiting) return;
    this.#reportedWaiting = message;
    if (waiting === undefined) return;
    const level = waiting.reason === "no-quorum" || waiting.reason === "other-cluster" ? "warn" : "info";
    this.parts.report(level, `managed mode: ${message}`, { reason: waiting.reason, member: waiting.member });
  }

  async #checkDamage(): Promise<void> {
    const { self, state, member, clock } = this.parts;
    const damage = member.health.damage.problem;
    if (damage === undefined) this.#damageWaiting = undefined;
    if (damage === undefined || clock.monotonicMs() - this.#damageAskedAtMs < damageAskMs) return;
    this.#damageAskedAtMs = clock.monotonicMs();
    const { dataDirectory, logDirectory } = member.options;
    const space = freeSpace(dataDirectory, member.space.disks[0]?.freeBytes ?? Infinity, logDirectory);
    const waiting = await this.#verdictOn({ kind: "may-stop", space });
    const name = state.cluster.members().find(({ ID }) => ID === self)?.name || hexId(self);
    this.#damageWaiting = waiting && {
      reason: waiting.reason,
      member: name,
      message: `the database of ${name} is damaged, and its repair is delayed: ${waiting.message}`,
    };
    if (waiting === undefined) this.#trouble.resolve({ cause: "damaged", reason: damage });
  }

  #probe(): Probe {
    const { managed, member, state, fence } = this.parts;
    if (this.#isRolledBack || fence.reason !== undefined) throw refuse("stopped");
    const isHealthy = member.health.damage.problem === undefined && !member.isStuck;
    const notices = [...this.notices];
    const flags = managed && { size: managed.size, hasPartialList: managed.hasPartialList === true };
    const fork = managed?.fork && { fork: managed.fork };
    return { ...flags, ...this.recoveryFlags, ...fork, isHealthy, appliedIndex: state.appliedIndex, notices };
  }

  /** Resolves with undefined if the leader agrees. */
  async #verdictOn(request: LeaderRequest): Promise<Waiting | undefined> {
    if (this.parts.view.leader === noMember) return this.#noQuorum;
    try {
      return (await this.#ask(request, VerdictShape)).waiting;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return { reason: "busy", message: error.message };
    }
  }

  /** Sends a request to the leader. It is repeated only after an error that proves that it had no effect. */
  async #ask<Shape extends TSchema>(request: LeaderRequest, shape: Shape): Promise<Static<Shape>> {
    const { view, calls, clock, member, requestTimeoutMs } = this.parts;
    const endMs = clock.monotonicMs() + requestTimeoutMs;
    for (let leftMs = requestTimeoutMs; leftMs > 0; leftMs = endMs - clock.monotonicMs()) {
      try {
        if (view.leader !== noMember)
          return await calls.callLeader({ ...requestMethod, response: json(shape) }, request, leftMs);
      } catch (error) {
        if (error instanceof PeerCallError) throw refuse("timeout");
        if (!isRefusal(error, "notLeader", "leaderChanged", "recordChanged")) throw error;
      }
      await member.pause(retryMs);
    }
    throw refuse("noLeader");
  }
}
