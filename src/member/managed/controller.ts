/**
 * Runs managed mode on the leader, for one term. Requests and automatic steps take turns in one queue, so no step
 * starts after a pause or a new size has been acknowledged.
 */
import { refuse, refuseApplied, StoreError } from "../../base/errors";
import { plural } from "../../base/text/format";
import { type ClusterId, hexId, type LogIndex, type MemberId, type Term } from "../../base/ids";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { restoredText } from "../../state/lineage";
import { recordLimits } from "../../state/database/named-records";
import { managedKind, managedName, type ManagedRecord } from "../../state/managed-record";
import type { ApplyResult } from "../../state/results";
import type { DurableLog } from "../../storage/wal/types";
import type { LeaderTransfer } from "../membership/leader-transfer";
import type { Membership } from "../membership/membership";
import { type QuorumCheck, quorumCheckOf, type QuorumGuard } from "../membership/quorum-guard";
import { type AdmissionFacts, decideAdmission, paused, printable, repairObstacle } from "./admission";
import { memberOf, namesakesOf, type NewStep, placesOf, type Update, votersOf } from "./facts";
import { decideChange } from "./named-change";
import { nextAction, noQuorumWithout, unreachableVoters } from "./next-action";
import { type ProbeParts, Probes } from "./probes";
import type {
  FreeSpace,
  JoinAnswer,
  JoinRequest,
  LeaderRequest,
  ManagedOptions,
  NamedChange,
  Verdict,
  Waiting,
} from "./protocol";
import { spaceObstacle } from "./repair-space";
import { resized } from "./resize";
import { staleFlags } from "./stale-flags";

export interface ControllerParts extends ProbeParts {
  readonly member: {
    readonly clusterId: ClusterId;
    readonly log: Pick<DurableLog, "firstIndex" | "sizeBytes">;
    logTimeMs(): number;
    propose(operation: Command["operation"], author: undefined, term: Term): Promise<ApplyResult>;
  };
  readonly membership: Membership;
  readonly leaderTransfer: LeaderTransfer;
  readonly guard: QuorumGuard;
  readonly requestTimeoutMs: number;
}

interface RecordAccess {
  read(): ManagedRecord | undefined;
  /** Called after each write of this controller. */
  written(): void;
}

/** How often the members are probed while there is nothing to do. */
const idleProbeMs = 2_000;
/** An applicant that has not asked for this long is forgotten. */
const applicantMs = 5_000;
const applicantsMax = 64;
const queuedMax = 64;
const stepsMax = 50;
/** After one damaged member was allowed to stop, no other is for this long. */
const stopPermitMs = 15_000;

interface Applicant {
  readonly atMs: number;
  readonly wantsFreePlace: boolean;
  readonly waiting: Waiting;
}

export class Controller {
  readonly term: Term;
  readonly #probes: Probes;
  readonly #sinceMs: number;
  readonly #applicants = new Map<string, Applicant>();
  #waiting: Waiting | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #queued = 0;
  #unsettledIndex: LogIndex = 0;
  #isChecking = false;
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  #blockedAtMs = Number.NEGATIVE_INFINITY;
  #stopPermit: { readonly id: MemberId; readonly atMs: number } | undefined;

  /** The leader must have applied all entries of earlier terms. */
  constructor(
    private readonly parts: ControllerParts,
    private readonly options: ManagedOptions,
    private readonly record: RecordAccess,
  ) {
    this.term = parts.raft.briefStatus().term;
    this.#probes = new Probes(parts);
    this.#sinceMs = parts.clock.monotonicMs();
  }

  /** What the leader waits for, why members that have asked to join must wait, and what an operator must fix. */
  waiting(): Waiting[] {
    const applicants = this.#recentApplicants().map(([member, { waiting }]) => ({ ...waiting, member }));
    const { self, state } = this.parts;
    const notices = state.cluster
      .members()
      .flatMap(({ ID }) => (ID === self ? [] : (this.#probes.answerOf(ID)?.notices ?? [])));
    const own = this.#waiting ?? (this.record.read() && unreachableVoters(this.#facts()));
    const isStalled =
      own?.reason === "catching-up" &&
      notices.some(({ reason, member }) => reason === "disk" && member === own.member);
    return [
      ...(own === undefined || isStalled ? [] : [own]),
      ...applicants,
      ...notices,
      ...this.#staleFlags(),
    ];
  }

  #staleFlags(): Waiting[] {
    const record = this.record.read();
    if (record === undefined) return [];
    const members = this.parts.state.cluster.members();
    return staleFlags({ ...this.options, record, members, probeOf: (id) => this.#probes.answerOf(id) });
  }

  /** Takes the steps that are due. A step that fails is decided again at the next call. */
  async check(): Promise<void> {
    const nowMs = this.parts.clock.monotonicMs();
    const record = this.record.read();
    const isBlocked = nowMs - this.#blockedAtMs < idleProbeMs;
    const hasWork = !isBlocked && (record === undefined || record.isShrinking || record.joins.length > 0);
    this.#probes.noteCommit();
    if (this.#isChecking || (!hasWork && nowMs - this.#checkedAtMs < idleProbeMs)) return;
    this.#isChecking = true;
    this.#checkedAtMs = nowMs;
    try {
      while (await this.#inTurn(() => this.#step()));
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
    } finally {
      this.#isChecking = false;
    }
  }

  answer(from: MemberId, request: LeaderRequest): Promise<JoinAnswer | Verdict> {
    return this.#inTurn(async () => {
      if (this.record.read() === undefined) await this.#step();
      if (request.kind === "join") return this.#join(request.request);
      const { record } = this.#facts();
      switch (request.kind) {
        case "scale":
          return this.#scale(request.size, record);
        case "change":
          return this.#change(request.change);
        case "pause":
          return this.#pause(request.isPaused, record);
        case "leader-moved":
          await this.#write({
            record,
            step: { kind: request.kind, member: request.name, reason: request.reason },
          });
          return {};
        case "may-stop":
          return this.#mayStop(from, request.space);
        case "may-delete":
          return this.#mayDelete(from, record);
      }
    });
  }

  async #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const { clock, raft, state, requestTimeoutMs } = this.parts;
    if (this.#queued >= queuedMax) throw refuse("requestTooManyRequests");
    this.#queued++;
    const endMs = clock.monotonicMs() + requestTimeoutMs;
    const mine = this.#last.then(() => {
      if (!this.#leads()) throw refuse("notLeader");
      // The caller has given up, and may have sent a different request since.
      if (clock.monotonicMs() >= endMs) throw refuse("timeout", true);
      // A change that timed out may still be committed, and would invalidate what is decided now.
      if (state.appliedIndex < this.#unsettledIndex) throw refuse("timeout", true);
      return work().catch((error: unknown) => {
        if (error instanceof StoreError && !error.definite)
          this.#unsettledIndex = raft.briefStatus().lastIndex;
        throw error;
      });
    });
    this.#last = Promise.allSettled([mine]);
    try {
      return await mine;
    } finally {
      this.#queued--;
    }
  }

  #leads(): boolean {
    const { role, term } = this.parts.raft.briefStatus();
    return role === "leader" && term === this.term;
  }

  /** Takes one step. Resolves with false if there is none to take now. */
  async #step(): Promise<boolean> {
    const { membership, leaderTransfer } = this.parts;
    await this.#probes.refresh();
    if (!this.#leads()) return false;
    if (this.record.read() === undefined) return this.#becomeManaged();
    const { facts, action } = await this.#decide((facts) => ({ facts, action: nextAction(facts) }));
    // Each check of the quorum writes to the log, so a step that waits for it is not tried at every tick.
    if (action?.kind === "wait" && action.waiting.reason === "no-quorum")
      this.#blockedAtMs = this.parts.clock.monotonicMs();
    this.#waiting = action?.kind === "wait" ? action.waiting : undefined;
    switch (action?.kind) {
      case "update":
        await this.#write(action);
        return true;
      case "change":
        await membership.changeAsLeader(
          action.change,
          () => this.#leads() && this.record.read() === facts.record,
        );
        return true;
      case "hand-over":
        await leaderTransfer.stepDown((id) => action.to.includes(id));
        return false;
      default:
        return false;
    }
  }

  /** Creates the record, in a new cluster or in one whose members have all been restarted in managed mode. */
  async #becomeManaged(): Promise<boolean> {
    const { state } = this.parts;
    const { formed, size: flag } = this.options;
    this.#waiting = formed === undefined ? this.#adoptionObstacle() : undefined;
    if (this.#waiting !== undefined) return false;
    const size = formed?.size ?? Math.max(flag, state.cluster.configuration().voters.length);
    const restored = state.lineage?.restored;
    const step: NewStep =
      formed === undefined
        ? { kind: "adopted", reason: `all members run in managed mode; the intended size is ${size}` }
        : {
            kind: formed.isRestored ? "restored" : "formed",
            reason:
              `the expected ${plural(size, "member")} responded, and no volume contained ` +
              `data${formed.hadData === true ? " other than the restored snapshot" : ""}${formed.isRestored && restored !== undefined ? `; ${restoredText(restored)}` : ""}`,
          };
    const lists = { joins: [], departed: [], repairs: [], steps: [] };
    // A forced recovery that preceded this record is known only to the member that performed it. The record must include
    // it, or a repair would delete the data of a removed member, which may contain writes that the cluster lacks.
    const [fork] = state.cluster.members().flatMap(({ ID }) => this.#probes.answerOf(ID)?.fork ?? []);
    const record = { size, isPaused: false, isShrinking: false, ...lists, ...(fork && { fork }) };
    await this.#write({ record, step });
    return true;
  }

  #adoptionObstacle(): Waiting | undefined {
    const members = this.parts.state.cluster.members();
    const sizeOf = (id: MemberId) => this.#probes.answerOf(id)?.size;
    const names = (wanted: (size: number | undefined) => boolean) =>
      members.flatMap(({ ID, name }) => (wanted(sizeOf(ID)) ? [name || hexId(ID)] : [])).join(", ");
    const unmanaged = names((size) => size === undefined);
    if (unmanaged !== "") {
      const message = `managed mode starts when all members run with --peers; waiting for ${unmanaged}`;
      return { reason: "not-managed", message };
    }
    const { size: own } = this.options;
    const different = names((size) => size !== own);
    if (different === "") return undefined;
    const message = `--cluster-size is ${own} on the leader, but differs on ${different}; use the same value on all members`;
    return { reason: "size-mismatch", message };
  }

  async #join(request: JoinRequest): Promise<JoinAnswer> {
    if (this.record.read() === undefined && this.#waiting !== undefined)
      return { kind: "wait", waiting: this.#lostDuringConversion(request) ?? this.#waiting };
    const answer = await this.#admit(request);
    this.#applicants.delete(request.name);
    if (answer.kind === "wait" && this.#recentApplicants().length < applicantsMax) {
      const atMs = this.parts.clock.monotonicMs();
      const facts = this.#facts();
      const wantsFreePlace =
        namesakesOf(facts, request).length === 0 &&
        !placesOf(facts).some(({ name }) => name === request.name);
      const cause = request.diverged
        ? `${request.name} is out of service (${printable(request.reason)}): `
        : "";
      const waiting = { ...answer.waiting, message: cause + answer.waiting.message };
      this.#applicants.set(request.name, { atMs, wantsFreePlace, waiting });
    }
    return answer;
  }

  /** The conversion waits for the applicant's old id, which will never answer. */
  #lostDuringConversion({ name }: JoinRequest): Waiting | undefined {
    const old = this.parts.state.cluster.members().find((member) => member.name === name);
    if (old === undefined || this.parts.peers.activeSinceMs(old.ID) !== undefined) return undefined;
    const message =
      `the cluster is not managed yet, so ${name} is not repaired automatically; run ` +
      `\`keelson ctl member remove ${hexId(old.ID)}\`, and restart all other members with --peers`;
    return { reason: "not-managed", message };
  }

  async #admit(request: JoinRequest): Promise<JoinAnswer> {
    const { member, state } = this.parts;
    await this.#recordFork();
    if (decideAdmission(request, this.#facts()).kind === "begin") await this.#probes.refresh();
    const admission = await this.#decide((facts) => {
      const decided = decideAdmission(request, facts);
      if (decided.kind !== "begin") return decided;
      const waiting =
        noQuorumWithout(request.name, decided.replaces, facts) ??
        this.#spaceObstacle(request.name, request.space);
      return waiting === undefined ? decided : ({ kind: "wait", waiting } as const);
    });
    if (admission.kind === "begin") {
      await this.#write(admission.update);
    } else if (admission.kind !== "begun") return admission;
    const isAdded = () => memberOf(this.#facts(), request.memberId) !== undefined;
    while (!isAdded() && (await this.#step()));
    if (!isAdded()) {
      const waiting = this.#waiting ?? {
        reason: "busy",
        message: "the member list was changed concurrently",
      };
      return { kind: "wait", waiting };
    }
    const members = state.cluster
      .members()
      .map(({ ID, peerURLs }) => ({ id: hexId(ID), peerUrls: peerURLs }));
    const others = members.filter(({ id }) => id !== request.memberId);
    const { fork } = this.#facts().record;
    return { kind: "admitted", clusterId: hexId(member.clusterId), members: others, ...(fork && { fork }) };
  }

  /** A forced member is alone until its first admission, so every later member finds the fork in the record. */
  async #recordFork(): Promise<void> {
    const { fork } = this.options;
    const { record, members } = this.#facts();
    if (fork !== undefined && fork.id !== record.fork?.id && members.length === 1)
      await this.#write({ record: { ...record, fork } });
  }

  /** Writes even if nothing changes: only a commit proves that this member still leads. */
  async #scale(size: number, record: ManagedRecord): Promise<Verdict> {
    const next = resized(size, this.#facts());
    const step: NewStep = { kind: "size-changed", reason: `scaled from ${record.size} to ${size}` };
    await this.#write(size === record.size ? { record: next } : { record: next, step });
    this.#checkedAtMs = Number.NEGATIVE_INFINITY;
    this.#waiting = undefined;
    return {};
  }

  async #change(change: NamedChange): Promise<Verdict> {
    const decided = await this.#decide((facts) => decideChange(change, facts));
    if ("reason" in decided) return { waiting: decided };
    await this.#write(decided);
    if (change.add !== undefined) this.#applicants.delete(change.add);
    this.#checkedAtMs = Number.NEGATIVE_INFINITY;
    this.#waiting = undefined;
    return {};
  }

  async #pause(isPaused: boolean, record: ManagedRecord): Promise<Verdict> {
    const step: NewStep = { kind: isPaused ? "paused" : "resumed", reason: "requested by an operator" };
    await this.#write(isPaused === record.isPaused ? { record } : { record: { ...record, isPaused }, step });
    this.#checkedAtMs = Number.NEGATIVE_INFINITY;
    this.#waiting = isPaused ? paused : undefined;
    return {};
  }

  /** The vote of a damaged member still counts, so it must not stop unless it is repaired right away. */
  async #mayStop(id: MemberId, space: FreeSpace | undefined): Promise<Verdict> {
    const name = memberOf(this.#facts(), hexId(id))?.name ?? "";
    const noQuorum = await this.#decide((facts) => noQuorumWithout(name, id, facts));
    const facts = this.#facts();
    const nowMs = this.parts.clock.monotonicMs();
    const permit = this.#stopPermit;
    if (facts.record.isPaused) return { waiting: paused };
    if (noQuorum !== undefined) return { waiting: noQuorum };
    if (id === facts.self)
      return { waiting: { reason: "busy", message: "the member must transfer leadership first" } };
    if (permit !== undefined && permit.id !== id && nowMs - permit.atMs < stopPermitMs)
      return { waiting: { reason: "busy", message: "another damaged member is being repaired first" } };
    const waiting = repairObstacle(name, facts) ?? this.#spaceObstacle(name, space);
    if (waiting !== undefined) return { waiting };
    this.#stopPermit = { id, atMs: nowMs };
    return {};
  }

  #spaceObstacle(name: string, space: FreeSpace | undefined): Waiting | undefined {
    const { state, member } = this.parts;
    return spaceObstacle(name, space, state.fileBytes, member.log);
  }

  async #mayDelete(id: MemberId, record: ManagedRecord): Promise<Verdict> {
    if (record.isPaused) return { waiting: paused };
    const voter = votersOf(this.#facts()).find(({ ID }) => ID === id);
    if (voter === undefined)
      return { waiting: { reason: "catching-up", message: "the member is not a voting member yet" } };
    const reason = "the member is a voting member again, so its old data files are no longer needed";
    await this.#write({
      record,
      step: { kind: "files-deleted", member: voter.name, memberId: hexId(id), reason },
    });
    return {};
  }

  #recentApplicants(): [string, Applicant][] {
    const nowMs = this.parts.clock.monotonicMs();
    for (const [name, { atMs }] of this.#applicants)
      if (nowMs - atMs > applicantMs) this.#applicants.delete(name);
    return [...this.#applicants];
  }

  /** Gives a decision fresh evidence of the quorum, if it asks for that. */
  async #decide<Decision>(decision: (facts: AdmissionFacts) => Decision): Promise<Decision> {
    const decided = await this.parts.guard.decide((check) => decision(this.#facts(check)));
    if (!this.#leads()) throw refuse("notLeader");
    return decided;
  }

  #facts(quorumProblem: QuorumCheck = quorumCheckOf(undefined)): AdmissionFacts {
    const { self, state, peers, clock, member } = this.parts;
    const probes = this.#probes;
    const record = this.record.read();
    if (record === undefined) throw refuse("notManaged");
    return {
      self,
      record,
      members: state.cluster.members(),
      isOutsideKubernetes: this.options.isOutsideKubernetes,
      featureLevel: state.featureLevel,
      nowMs: Math.round(member.logTimeMs()),
      leadingMs: clock.monotonicMs() - this.#sinceMs,
      applicants: this.#recentApplicants().flatMap(([name, { wantsFreePlace }]) =>
        wantsFreePlace ? [name] : [],
      ),
      isRemoved: (id) => state.cluster.isRemoved(id),
      isConnected: (id) => id === self || peers.activeSinceMs(id) !== undefined,
      quorumProblem,
      isInSync: (id) => probes.isInSync(id),
      silentMs: (id) => probes.silentMs(id),
      stalledMs: (id) => probes.stalledMs(id),
    };
  }

  /** The caller must have read the record in the current turn of the queue, and after its own last write. */
  async #write({ record, step }: Update): Promise<void> {
    const { self, state, member } = this.parts;
    const steps = [...record.steps];
    if (step !== undefined) {
      const sequence = (steps.at(-1)?.sequence ?? 0) + 1;
      steps.push({ sequence, ...step, atMs: Math.round(member.logTimeMs()), by: hexId(self) });
    }
    const next = { ...record, steps };
    const isTooLarge = () => Buffer.byteLength(managedKind.codec.encode(next)) > recordLimits.valueBytes;
    while (steps.length > stepsMax || (steps.length > 1 && isTooLarge())) steps.shift();
    const ifVersion = state.namedRecords.versionOf(managedKind, managedName);
    const value = state.namedRecords.changeOf(managedKind, managedName, next, { ifVersion, byMember: true });
    const result = await member.propose({ case: "record", value }, undefined, this.term);
    if (result.kind === "refused") throw refuseApplied(result);
    this.record.written();
  }
}
