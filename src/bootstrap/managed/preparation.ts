/**
 * The steps that lead from any volume to a member that may start. Each one reads the volume, asks the peers, and acts.
 * `start-rules.ts` has the decisions.
 */
import { messageOf } from "../../base/errors";
import { hexId } from "../../base/ids";
import { keepData } from "../../base/text/keep-data";
import type { Trouble, Waiting } from "../../member/managed/protocol";
import type { MemberOptions } from "../../member/member";
import type { LogIdentity } from "../../storage/wal/types";
import { saysFull } from "../../storage/disk-full";
import { lostLogAdvice } from "../other-data";
import { silenceMs, BelongingCheck, tiesOfData, tiesOfEmpty } from "./belonging";
import { asSeenByPeers, copyRefusal } from "./copies";
import { ForcedRecovery } from "./forced-recovery";
import { rivalObstacle } from "./foreign-peers";
import { Forming } from "./forming";
import type { ProcessFacts } from "./hello";
import type { NodeIo, NodeOptions, RestoreProgress } from "./io";
import { Joining, memberNote } from "./joining";
import { foundingFor, type Hello } from "./messages";
import { asRestored, fingerprintOf, restoredDataOf } from "./restored-data";
import type { Stages } from "./stage";
import {
  hasPeerForRepair,
  isRestoringFounder,
  managedOptionsOf,
  mayHaveLogElsewhere,
  noClusterFound,
  stepWithoutLog,
  stepWithUnusableData,
  waitingToJoin,
  wasRemoved,
} from "./start-rules";
import { removed } from "./supervision-rules";
import { type Contacts, othersIn, type PeerSurvey, surveyTimeoutMs } from "./survey";
import { newVolumeId, type Volume, type VolumeNote } from "./volume";

/** Overrides for the options of the member. Its log exists, so it never founds or joins by itself. */
export type ManagedStart = Required<Pick<MemberOptions, "managed" | "initialClusterState">>;

/** The result of a step. Undefined if the next one can follow at once. */
type Outcome = ManagedStart | Waiting | undefined;

interface ProcessParts {
  readonly incarnation: string;
  readonly volume: Volume;
  readonly contacts: Contacts;
  readonly stages: Stages;
  readonly closed: AbortSignal;
  readonly restoreProgress: RestoreProgress;
}

/** A member with data waits at most twice this long for its peers: once for DNS, once for their answers. */
const startCheckMs = 1_000;
/** A member that stopped for a repair starts again after this time without a leader, because its vote may be needed. */
const returnToVoteMs = 15_000;

export class Preparation {
  readonly #options: NodeOptions;
  readonly #io: NodeIo;
  readonly #incarnation: string;
  readonly #volume: Volume;
  readonly #contacts: Contacts;
  readonly #stages: Stages;
  readonly #closed: AbortSignal;
  readonly #belongingCheck: BelongingCheck;
  readonly #forming: Forming;
  readonly #joining: Joining;
  readonly #recovery: ForcedRecovery;
  /** What the latest step found. The stage does not imply it: a volume without a member's log can be empty or used. */
  #volumeState: Hello["volume"] = "unknown";
  /**
   * A copy of the value in the volume's note, because the note cannot be written on a full disk. Like the note, it
   * outlasts the stages: a member that is damaged or refused is still foreign to its rivals.
   */
  #rivals: readonly string[] | undefined;

  constructor(options: NodeOptions, io: NodeIo, parts: ProcessParts) {
    const { incarnation, volume, contacts } = parts;
    this.#options = options;
    this.#io = io;
    this.#incarnation = incarnation;
    this.#volume = volume;
    this.#contacts = contacts;
    this.#stages = parts.stages;
    this.#closed = parts.closed;
    this.#belongingCheck = new BelongingCheck(incarnation, io);
    this.#forming = new Forming(options, io, volume, contacts, incarnation, parts.restoreProgress);
    this.#joining = new Joining(options, io, volume, incarnation);
    this.#recovery = new ForcedRecovery(options, io, volume, contacts, incarnation);
  }

  get facts(): Pick<ProcessFacts, "volumeState" | "restoredData" | "hasRivals" | "hasBegunForceCheck"> {
    return {
      volumeState: this.#volumeState,
      restoredData: this.#forming.restoredData,
      hasRivals: this.#rivals !== undefined,
      hasBegunForceCheck: this.#recovery.hasBegunCheck,
    };
  }

  /** Takes one step. An error of the file system becomes a reason to wait. */
  step(lastWait: Waiting | undefined): Promise<Outcome> {
    // A suspected copy uses a longer timeout, so that it does not mistake a slow cluster for a renumbered one.
    const checkTimeoutMs = lastWait?.cause === "unlisted-cluster" ? silenceMs : startCheckMs;
    return this.#attempt(checkTimeoutMs).catch((error: unknown) => this.#diskProblem(error));
  }

  /** Begins with a log whose member has found damage in an earlier process. */
  async adoptDamaged(identity: LogIdentity, reason: string): Promise<void> {
    await this.#adopt(identity);
    if (this.#stages.trouble !== undefined || this.#recovery.isDue()) return;
    await this.retire({ cause: "damaged", reason }, { canVote: true });
  }

  /** Keeps the member from starting. If it `canVote`, it starts again when the others lose their leader. */
  async retire({ cause, reason, rivals = [] }: Trouble, { canVote = false } = {}): Promise<void> {
    if (cause === "foreign") {
      this.#rivals = rivals;
      return this.#storeIfPossible({
        ...this.#volume.note,
        rivals: { peers: this.#options.peers, names: [...rivals] },
      });
    }
    const data = { memberId: this.#stages.memberId, trouble: { cause, reason } };
    this.#stages.enter(
      canVote
        ? { kind: "standing-by", ...data, sawLeaderAtMs: this.#io.clock.monotonicMs() }
        : { kind: "unusable", ...data },
    );
    this.#io.log("warn", "managed mode: this member's data cannot be used", { cause, reason });
    if (cause !== "damaged")
      await this.#storeIfPossible({ ...this.#volume.note, retired: { cause, reason } });
  }

  async #attempt(checkTimeoutMs: number): Promise<Outcome> {
    const volume = this.#volume;
    const stage = this.#stages.current;
    if (stage.kind === "refused") return stage.refusal;
    await this.#joining.finishSettingAside();
    const isEmpty = volume.isEmpty();
    if (isEmpty) await volume.store(volume.note);
    this.#volumeState = isEmpty ? "empty" : "used";
    this.#forming.restoredData ??= this.#findRestoredData();
    if (this.#forming.restoredData !== undefined) return this.#formRestored(this.#forming.restoredData);
    const hasLog = volume.hasLog() && (!isRestoringFounder(volume.note) || volume.hasDatabase());
    return hasLog ? this.#attemptWithLog(checkTimeoutMs) : this.#attemptWithoutLog(isEmpty);
  }

  /** If the original of this data is found, returns the refusal, and keeps it for later attempts. */
  #refuseIfCopy(found: PeerSurvey): Waiting | undefined {
    const refusal = copyRefusal(this.#volume.note, this.#incarnation, found);
    if (refusal !== undefined) this.#stages.refuse(refusal);
    return refusal;
  }

  async #attemptWithLog(checkTimeoutMs: number): Promise<Outcome> {
    const identity = this.#volume.logIdentity();
    if (identity !== undefined && identity.memberId !== this.#stages.memberId) await this.#adopt(identity);
    // If the log's member id is unreadable, `#adopt` was skipped, so read the recorded failure from `managed.json` here.
    const trouble = this.#stages.trouble ?? (identity === undefined ? this.#volume.note.retired : undefined);
    if (trouble === undefined) return this.#checkBeforeStart(identity, checkTimeoutMs);
    const step = stepWithUnusableData(trouble, this.#recovery.isDue());
    return step.kind === "wait" ? step.waiting : this.#find(step.reason);
  }

  async #attemptWithoutLog(isEmpty: boolean): Promise<Waiting | undefined> {
    const volume = this.#volume;
    const options = this.#options;
    const { logDirectory } = volume;
    const step = stepWithoutLog({
      note: volume.note,
      logDirectory,
      isEmpty,
      isForced: this.#recovery.isDue(),
    });
    if (step.kind === "wait") return step.waiting;
    if (step.kind === "found") return this.#forming.found(step.formation);
    if (volume.hasDatabase() && mayHaveLogElsewhere(volume.note, options)) {
      const message =
        `${options.dataDirectory} contains a database, but its Raft log is not in ${logDirectory}; start ` +
        `the member with its previous --wal-dir, move the log's files there, or empty the data directory. ` +
        `${keepData}. ${this.#lostLogAdvice()}`;
      return { reason: "configuration", message };
    }
    const waiting = await this.#find(step.reason);
    const isRepairable = hasPeerForRepair(volume.note, options, this.#contacts.isClaimed);
    if (waiting === undefined || isRepairable || !volume.hasDatabase()) return waiting;
    return { ...waiting, message: `the Raft log is missing from ${logDirectory}. ${this.#lostLogAdvice()}` };
  }

  #lostLogAdvice(): string {
    const { walDirectory, peerUrls } = this.#options;
    return lostLogAdvice({ ...this.#options, walDirectory, initialAdvertisePeerUrls: peerUrls });
  }

  /** Started as it is, a restore for a cluster of one would become a separate cluster on each machine. */
  #findRestoredData(): string | undefined {
    const volume = this.#volume;
    if (this.#stages.memberId !== undefined || this.#options.size === 1 || this.#recovery.isDue())
      return undefined;
    const { founded, volumeId, member, wasAdmitted } = volume.note;
    const id = volume.logIdentity()?.memberId;
    if (id === undefined || (wasAdmitted === true && member?.memberId === hexId(id))) return undefined;
    const isFounder = founded !== undefined && foundingFor(founded, volumeId).identity.memberId === id;
    return isFounder ? undefined : fingerprintOf(volume, this.#io);
  }

  async #formRestored(fingerprint: string): Promise<Waiting | undefined> {
    const volume = this.#volume;
    const forming = this.#forming;
    const { founded, member } = volume.note;
    if (founded !== undefined && member === undefined && restoredDataOf(founded) === fingerprint) {
      forming.restoredData = undefined;
      return forming.found(founded);
    }
    // A restored `member` folder replaces the data but not the note. The old volume id may be that of a founder.
    const isStale = founded !== undefined || member !== undefined;
    await volume.store(isStale ? { volumeId: newVolumeId(this.#io.rng) } : volume.note);
    const found = await this.#contacts.survey(surveyTimeoutMs);
    if (this.#closed.aborted || (await forming.follow(found))) return undefined;
    const waiting = await forming.advance(found);
    return waiting && asRestored(waiting, this.#options);
  }

  /** Called when this process first sees the log of a member. */
  async #adopt(identity: LogIdentity): Promise<void> {
    const { volumeId, founded, member, retired, rivals } = this.#volume.note;
    const isKnown =
      member?.memberId === hexId(identity.memberId) && member.clusterId === hexId(identity.clusterId);
    const { memberId } = identity;
    const trouble = isKnown && !this.#recovery.isDue() ? retired : undefined;
    this.#stages.enter(
      trouble === undefined ? { kind: "checking", memberId } : { kind: "unusable", memberId, trouble },
    );
    this.#contacts.members = undefined;
    this.#rivals = isKnown && rivals?.peers === this.#options.peers ? rivals.names : undefined;
    if (isKnown) return;
    // The log is of a founder, of a member from before managed mode, or was put here by an operator.
    this.#volume.keepSetAside();
    const isFounder =
      founded !== undefined && foundingFor(founded, volumeId).identity.memberId === identity.memberId;
    const note = { volumeId, member: memberNote(identity, this.#options), ...(isFounder && { founded }) };
    await this.#storeIfPossible(note);
  }

  /** Asks the peers whether this member runs elsewhere or was removed. It starts without their answers too. */
  async #checkBeforeStart(identity: LogIdentity | undefined, timeoutMs: number): Promise<Outcome> {
    const { name, forceNewCluster } = this.#options;
    const { rivals: _rivals, ...note } = this.#volume.note;
    const start = {
      initialClusterState: "existing",
      managed: managedOptionsOf(note, this.#options),
    } as const;
    if (identity === undefined) return start;
    const clusterId = hexId(identity.clusterId);
    if (this.#recovery.isDue()) return this.#force(clusterId, start);
    const memberId = hexId(identity.memberId);
    const found = await this.#contacts.survey(timeoutMs, memberId);
    const hellos = othersIn(found, this.#incarnation);
    const seen = await asSeenByPeers(note, this.#incarnation, found, { io: this.#io, timeoutMs });
    const obstacle =
      this.#refuseIfCopy(seen) ??
      (await this.#belongingObstacle(found)) ??
      (this.#rivals && rivalObstacle(this.#rivals, hellos, name));
    if (obstacle !== undefined) return obstacle;
    this.#rivals = undefined;
    if (wasRemoved(hellos, { clusterId, memberId }, note)) {
      await this.retire(removed);
      return undefined;
    }
    await this.#storeIfPossible({
      ...note,
      // The start may still refuse another name.
      member: memberNote(identity, { ...this.#options, name: note.member?.name ?? name }),
      ...(forceNewCluster !== true && this.#recovery.hasTakenEffect() && { mayForceAgain: true }),
    });
    return start;
  }

  async #belongingObstacle(found: PeerSurvey): Promise<Waiting | undefined> {
    const { note } = this.#volume;
    const ties =
      note.member === undefined
        ? tiesOfEmpty(this.#contacts.isRecognized, found)
        : tiesOfData(note, { ...this.#options, incarnation: this.#incarnation }, found);
    return ties && this.#belongingCheck.obstacle(ties);
  }

  async #force(clusterId: string, start: ManagedStart): Promise<Outcome> {
    const outcome = await this.#recovery.advance(clusterId);
    switch (outcome.kind) {
      case "log-damaged":
        await this.retire({ cause: "damaged", reason: "the log is damaged" });
        return undefined;
      case "refused":
        this.#stages.refuse(outcome.waiting);
        return outcome.waiting;
      case "wait":
        return outcome.waiting;
      case "forked":
        this.#rivals = undefined;
        return { ...start, managed: { ...start.managed, fork: outcome.fork } };
    }
  }

  /** Looks for a cluster to join, or for empty peers with which to form one. */
  async #find(reason: string): Promise<Waiting | undefined> {
    const isEmpty = this.#volumeState === "empty";
    const found = await this.#contacts.survey(surveyTimeoutMs, this.#volume.note.member?.memberId);
    if (this.#closed.aborted || (isEmpty && (await this.#forming.follow(found)))) return undefined;
    // Peers may not have responded in time at startup, and a repaired copy would replace its original during an outage.
    const refusal = this.#refuseIfCopy(found);
    if (refusal !== undefined) return refusal;
    if (this.#shouldReturnToVote(found)) {
      this.#stages.checkAgain();
      return undefined;
    }
    if (!hasRunningMember(found)) {
      if (isEmpty) return this.#forming.advance(found);
      return waitingToJoin(reason, noClusterFound(found, this.#stages.trouble));
    }
    const unrelated = await this.#belongingObstacle(found);
    if (unrelated !== undefined) return unrelated;
    const causes = new Set([this.#stages.trouble?.cause, this.#volume.note.retired?.cause]);
    const waiting = await this.#joining.advance(found, {
      reason,
      hasDiverged: causes.has("diverged"),
      isOutdated: causes.has("rolled-back") || causes.has("removed"),
    });
    return waiting && waitingToJoin(reason, waiting);
  }

  #shouldReturnToVote({ answers }: PeerSurvey): boolean {
    const stage = this.#stages.current;
    if (stage.kind !== "standing-by") return false;
    const nowMs = this.#io.clock.monotonicMs();
    const hasLeader = [...answers.values()].some(({ cluster }) => cluster?.isLeader);
    if (hasLeader) this.#stages.enter({ ...stage, sawLeaderAtMs: nowMs });
    return !hasLeader && nowMs - stage.sawLeaderAtMs >= returnToVoteMs;
  }

  /** A member with data must start on a full disk too. */
  async #storeIfPossible(note: VolumeNote): Promise<void> {
    try {
      await this.#volume.store(note);
    } catch (error) {
      this.#io.log("warn", `managed mode: ${this.#diskProblem(error).message}`, {});
    }
  }

  /** Throws `error` unless it comes from the file system. */
  #diskProblem(error: unknown): Waiting {
    const { code } = Object(error) as { code?: unknown };
    if (!saysFull(error) && !/^E[A-Z]+$/.test(String(code))) throw error;
    return { reason: "disk", message: `cannot use ${this.#options.dataDirectory}: ${messageOf(error)}` };
  }
}

function hasRunningMember({ answers }: PeerSurvey): boolean {
  return [...answers.values()].some(({ cluster }) => cluster !== undefined);
}
