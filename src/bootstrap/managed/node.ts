/**
 * A process in managed mode. It outlives its members: it prepares the volume, waits where it must, and says when the
 * running member has to be stopped for a repair.
 */
import { join } from "node:path";
import { Value } from "@sinclair/typebox/value";
import { assert } from "../../base/assert";
import { attempt } from "../../base/attempt";
import { messageOf } from "../../base/errors";
import { hexId } from "../../base/ids";
import { forcedFileName, RemovedMemberError } from "../../member/data-directory";
import {
  clusterSizeMax,
  diverged,
  type JoinAnswer,
  NameShape,
  PeerUrlsShape,
  type Trouble,
  type Waiting,
} from "../../member/managed/protocol";
import { NameTakenError } from "../../member/managed/name-check";
import { removeJoinPlan } from "../../member/membership/join-plan";
import type { Member, MemberOptions } from "../../member/member";
import { decodeJson, encodeJson } from "../../member/requests/peer-json";
import type { Fork } from "../../state/managed-record";
import { createLog } from "../../storage/wal/open-log";
import type { LogIdentity } from "../../storage/wal/types";
import { saysFull } from "../first-state";
import { lostLogAdvice } from "../other-data";
import { silenceMs, StrangerCheck, tiesOfData, tiesOfEmpty } from "./belonging";
import { callBack, isReachedAt } from "./call-back";
import { copyRefusal } from "./copies";
import { forceDelay, forceRefusal } from "./forcing";
import { rivalObstacle } from "./foreign-peers";
import { Forming, restoreFailure } from "./forming";
import { clusterReportOf, helloOf, type ProcessFacts } from "./hello";
import type { NodeIo, NodeOptions, RestoreProgress } from "./io";
import { Joining, memberNote } from "./joining";
import { type Formation, foundingFor, type Hello, type LogEnd, RequestShape } from "./messages";
import { asRestored, fingerprintOf, foundRestored, restoredDataOf } from "./restored-data";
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
import { Stages } from "./stage";
import { Supervision } from "./supervision";
import { removed } from "./supervision-rules";
import { announceMs, Contacts, type PeerSurvey } from "./survey";
import { newVolumeId, Volume, type VolumeNote } from "./volume";
import { keepData } from "../../base/text/keep-data";

/** Overrides for the options of the member. Its log exists, so it never founds or joins by itself. */
export type ManagedStart = Required<Pick<MemberOptions, "managed" | "initialClusterState">>;

const surveyTimeoutMs = 3_000;
/** A member with data waits at most twice this long for its peers: once for DNS, once for their answers. */
const startCheckMs = 1_000;
const retryMs = 500;
/** Failures that are expensive to repeat. */
const slowRetryMs = 5_000;
/** A member that stopped for a repair starts again after this time without a leader, because its vote may be needed. */
const returnToVoteMs = 15_000;

export class ManagedNode {
  readonly #options: NodeOptions;
  readonly #io: NodeIo;
  readonly #incarnation: string;
  readonly #volume: Volume;
  readonly #contacts: Contacts;
  readonly #strangerCheck: StrangerCheck;
  readonly #forming: Forming;
  readonly #joining: Joining;
  readonly #stages = new Stages();
  #volumeState: Hello["volume"] = "unknown";
  /** Set when the peers are first asked whether this member may be forced. */
  #forceCheck: { readonly end: LogEnd; readonly sinceMs: number } | undefined;
  /** A copy of the value in the volume's note, because the note cannot be written on a full disk. */
  #rivals: readonly string[] | undefined;
  /** Read once for each wait, because that scans the whole log. */
  #idleLog: Hello["idleLog"];
  #waiting: Waiting | undefined;
  #isClosed = false;
  #wake = () => {};
  readonly #restoreProgress: RestoreProgress = (message) => this.#report({ reason: "forming", message });

  /** The data directory must exist and be locked. Throws if the options or the volume's file cannot be used. */
  constructor(options: NodeOptions, io: NodeIo) {
    checkOptions(options);
    this.#options = options;
    this.#io = io;
    this.#incarnation = hexId(io.rng.bits64());
    this.#volume = new Volume(options, io);
    this.#contacts = new Contacts(options, io, this.#volume);
    this.#forming = new Forming(
      options,
      io,
      this.#volume,
      this.#contacts,
      this.#incarnation,
      this.#restoreProgress,
    );
    this.#strangerCheck = new StrangerCheck(this.#incarnation, io);
    this.#joining = new Joining(options, io, this.#volume, this.#incarnation);
    this.#announceWhileStarting();
  }

  /** A start can take longer than the time for which empty volumes listen, and this may be the last copy of the data. */
  #announceWhileStarting(): void {
    if (this.#isClosed) return;
    const { current: stage, memberId, trouble } = this.#stages;
    const isCopy = stage.kind === "refused" && stage.refusal.reason === "duplicate";
    const isMember =
      memberId !== undefined &&
      trouble?.cause !== "removed" &&
      !isCopy &&
      this.#waiting?.cause !== "unlisted-cluster";
    if (stage.kind !== "running" && isMember)
      this.#contacts.announceTo(this.#contacts.others, this.#options.peerUrls[0]!);
    this.#io.clock.after(announceMs, () => this.#announceWhileStarting());
  }

  /** Why {@link prepare} is waiting. */
  get waiting(): Waiting | undefined {
    return this.#waiting;
  }

  /** Await this right after calling {@link supervise}. If it is false, that call ends, and no client may be served. */
  get mayServe(): Promise<boolean> {
    const stage = this.#stages.current;
    assert(stage.kind === "running", "no member is supervised");
    return stage.mayServe;
  }

  /** Whether the member on the volume was created in managed mode. Its cluster cannot be under conversion then. */
  get hasCreatedMember(): boolean {
    const { founded, wasAdmitted } = this.#volume.note;
    return founded !== undefined || wasAdmitted === true;
  }

  /** Answers the request of an authenticated peer, at any time. Rejects with a `PeerJsonError` if it is malformed. */
  async answer(body: Uint8Array): Promise<Uint8Array> {
    const request = decodeJson(RequestShape, body);
    const stage = this.#stages.current;
    const member = stage.kind === "running" && !stage.member.stopping ? stage.member : undefined;
    switch (request.kind) {
      case "hello":
        return encodeJson(this.#hello(member, request.memberId));
      case "cluster-exists":
        this.#contacts.heard(request);
        return encodeJson({});
      case "call-back":
        return encodeJson(await callBack(this.#io, request.url));
      case "join": {
        const stopped: JoinAnswer = {
          kind: "wait",
          waiting: { reason: "busy", message: "the peer is restarting" },
        };
        return encodeJson((await member?.managed.join(request.request)) ?? stopped);
      }
    }
  }

  /**
   * Waits until the volume holds a member that may start: its own, a founder, or a new learner. Resolves with undefined
   * after {@link close}.
   */
  async prepare(): Promise<ManagedStart | undefined> {
    const { clock, rng } = this.#io;
    const stages = this.#stages;
    if (stages.current.kind === "stopped") stages.checkAgain();
    while (!this.#isClosed) {
      const outcome = await this.#attempt().catch((error: unknown) => this.#diskProblem(error));
      if (this.#isClosed) break;
      if (outcome === undefined) continue;
      const isIdle = "reason" in outcome && stages.trouble === undefined && this.#rivals === undefined;
      this.#idleLog = isIdle ? (this.#idleLog ?? this.#readIdleLog()) : undefined;
      this.#report("reason" in outcome ? outcome : undefined);
      if (!("reason" in outcome)) {
        stages.enter({ kind: "starting", memberId: stages.memberId });
        return outcome;
      }
      const isExpensive = outcome.reason === "disk" || outcome.cause === "restore-failed";
      await new Promise<void>((resolve) => {
        const cancel = clock.after((isExpensive ? slowRetryMs : retryMs) + rng.below(retryMs), resolve);
        this.#wake = () => {
          cancel();
          resolve();
        };
      });
    }
    return undefined;
  }

  /**
   * Call this when the member could not start, or failed. Returns true if {@link prepare} will repair it or wait. Otherwise the
   * process should exit. `isDamage` must be false for a newer format, a permission error and a full disk.
   */
  async failed(error: unknown, isDamage: boolean): Promise<boolean> {
    if (error instanceof RemovedMemberError) await this.#retire(removed);
    else if (error instanceof NameTakenError)
      this.#stages.refuse({ reason: "duplicate", message: error.message });
    else if (isDamage) await this.#retire({ cause: "damaged", reason: messageOf(error) });
    else return false;
    return true;
  }

  /** Call this before {@link prepare} if damage ended the previous process. The data may still be able to vote. */
  async foundDamageEarlier(identity: LogIdentity, reason: string): Promise<void> {
    await this.#adopt(identity);
    if (this.#stages.trouble !== undefined || this.#isForced()) return;
    await this.#retire({ cause: "damaged", reason }, { canVote: true });
  }

  /**
   * Call this as soon as the member has started. If it resolves with a trouble, stop the member and call {@link prepare}
   * again. It resolves with undefined if the member stops for another reason.
   */
  async supervise(member: Member): Promise<Trouble | undefined> {
    const { memberId } = this.#stages;
    const { promise, resolve: mayServe } = Promise.withResolvers<boolean>();
    this.#stages.enter({ kind: "running", memberId, member, mayServe: promise });
    const supervision = new Supervision(
      member,
      this.#options,
      this.#io,
      this.#volume,
      this.#contacts,
      this.#incarnation,
    );
    const found = await supervision.run(mayServe);
    this.#stages.enter({ kind: "stopped", memberId });
    if (found === undefined) return undefined;
    // The fence takes precedence, because a repair for any other cause would delete the data.
    const trouble = member.fence.reason === undefined ? found : diverged(member.fence.reason);
    await this.#retire(trouble, { canVote: trouble.cause === "damaged" });
    return trouble;
  }

  /** Whether the other members of `member` reach this process at `url`. Undefined if none of them can tell. */
  isReachedAt(url: string, member: Member): Promise<boolean | undefined> {
    const self = { incarnation: this.#incarnation, clusterId: hexId(member.clusterId) };
    return isReachedAt(url, self, this.#contacts, this.#io);
  }

  /** Ends {@link prepare} after its current step. */
  close(): void {
    this.#isClosed = true;
    this.#wake();
  }

  #readIdleLog(): Hello["idleLog"] {
    const { member } = this.#volume.note;
    // The start reports why the log cannot be read.
    const end = member && attempt(() => this.#volume.readLog()?.end);
    return end && { clusterId: member!.clusterId, end };
  }

  #hello(member: Member | undefined, about: string | undefined): Hello {
    const { note } = this.#volume;
    const facts: ProcessFacts = {
      incarnation: this.#incarnation,
      note,
      volumeState: this.#volumeState,
      memberId: this.#stages.memberId,
      restoreSource: this.#io.restore?.source,
      restoredData: this.#forming.restoredData,
      idleLog: this.#idleLog,
      hasRivals: this.#rivals !== undefined,
      hasBegunForceCheck: this.#forceCheck !== undefined,
      waiting: this.#waiting,
      trouble: this.#stages.trouble,
      cluster: member && clusterReportOf(member, note.fork?.id ?? "", about),
    };
    return helloOf(facts, this.#options);
  }

  /** Takes one step. Resolves with undefined if the next one can follow at once. */
  async #attempt(): Promise<ManagedStart | Waiting | undefined> {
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
    return hasLog ? this.#attemptWithLog() : this.#attemptWithoutLog(isEmpty);
  }

  /** Returns `refusal`, and keeps it for all later attempts if there is one. */
  #refuseIf(refusal: Waiting | undefined): Waiting | undefined {
    if (refusal !== undefined) this.#stages.refuse(refusal);
    return refusal;
  }

  #copyRefusal(found: PeerSurvey): Waiting | undefined {
    return copyRefusal(this.#volume.note, this.#incarnation, found);
  }

  async #attemptWithLog(): Promise<ManagedStart | Waiting | undefined> {
    const identity = this.#volume.logIdentity();
    if (identity !== undefined && identity.memberId !== this.#stages.memberId) await this.#adopt(identity);
    // If the log's member id is unreadable, `#adopt` was skipped, so read the recorded failure from `managed.json` here.
    const trouble = this.#stages.trouble ?? (identity === undefined ? this.#volume.note.retired : undefined);
    if (trouble === undefined) return this.#checkBeforeStart(identity);
    const step = stepWithUnusableData(trouble, this.#isForced());
    return step.kind === "wait" ? step.waiting : this.#find(step.reason);
  }

  async #attemptWithoutLog(isEmpty: boolean): Promise<Waiting | undefined> {
    const volume = this.#volume;
    const options = this.#options;
    const { logDirectory } = volume;
    const step = stepWithoutLog({ note: volume.note, logDirectory, isEmpty, isForced: this.#isForced() });
    if (step.kind === "wait") return step.waiting;
    if (step.kind === "found") return this.#found(step.formation);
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
    if (this.#stages.memberId !== undefined || this.#options.size === 1 || this.#isForced()) return undefined;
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
      return this.#found(founded);
    }
    // A restored `member` folder replaces the data but not the note. The old volume id may be that of a founder.
    const isStale = founded !== undefined || member !== undefined;
    await volume.store(isStale ? { volumeId: newVolumeId(this.#io.rng) } : volume.note);
    const found = await this.#contacts.survey(surveyTimeoutMs);
    if (this.#isClosed || (await forming.follow(found))) return undefined;
    const waiting = await forming.advance(found);
    return waiting && asRestored(waiting, this.#options);
  }

  /** A flag that stays on the command line takes effect once. */
  #isForced(): boolean {
    const isArmed = () => this.#volume.note.mayForceAgain === true || !this.#wasForced();
    return this.#options.forceNewCluster === true && isArmed();
  }

  #wasForced(): boolean {
    return this.#io.disk.list(this.#options.dataDirectory).includes(forcedFileName);
  }

  /** Called when this process first sees the log of a member. */
  async #adopt(identity: LogIdentity): Promise<void> {
    const { volumeId, founded, member, retired, rivals } = this.#volume.note;
    const isKnown =
      member?.memberId === hexId(identity.memberId) && member.clusterId === hexId(identity.clusterId);
    const { memberId } = identity;
    const trouble = isKnown && !this.#isForced() ? retired : undefined;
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
  async #checkBeforeStart(identity: LogIdentity | undefined): Promise<ManagedStart | Waiting | undefined> {
    const { name, forceNewCluster } = this.#options;
    const { rivals: _rivals, ...note } = this.#volume.note;
    const start = {
      initialClusterState: "existing",
      managed: managedOptionsOf(note, this.#options),
    } as const;
    if (identity === undefined) return start;
    const clusterId = hexId(identity.clusterId);
    if (this.#isForced()) {
      const forced = await this.#force(clusterId);
      if (forced === undefined || "reason" in forced) return forced;
      return { ...start, managed: { ...start.managed, fork: forced } };
    }
    const memberId = hexId(identity.memberId);
    const found = await this.#contacts.survey(this.#startCheckTimeoutMs(), memberId);
    const hellos = this.#othersIn(found);
    const obstacle =
      this.#refuseIf(this.#copyRefusal(found)) ??
      (await this.#strangerObstacle(found)) ??
      (this.#rivals && rivalObstacle(this.#rivals, hellos, name));
    if (obstacle !== undefined) return obstacle;
    this.#rivals = undefined;
    if (wasRemoved(hellos, { clusterId, memberId }, note)) {
      await this.#retire(removed);
      return undefined;
    }
    await this.#storeIfPossible({
      ...note,
      // The start may still refuse another name.
      member: memberNote(identity, { ...this.#options, name: note.member?.name ?? name }),
      ...(forceNewCluster !== true && this.#wasForced() && { mayForceAgain: true }),
    });
    return start;
  }

  /** A suspected copy uses a longer timeout, so that it does not mistake a slow cluster for a renumbered one. */
  #startCheckTimeoutMs(): number {
    return this.#waiting?.cause === "unlisted-cluster" ? silenceMs : startCheckMs;
  }

  #othersIn({ answers }: PeerSurvey): Hello[] {
    return [...answers.values()].filter(({ incarnation }) => incarnation !== this.#incarnation);
  }

  async #strangerObstacle(found: PeerSurvey): Promise<Waiting | undefined> {
    const { note } = this.#volume;
    const ties =
      note.member === undefined
        ? tiesOfEmpty(this.#contacts.isRecognized, found)
        : tiesOfData(note, { ...this.#options, incarnation: this.#incarnation }, found);
    return ties && this.#strangerCheck.obstacle(ties);
  }

  /** Resolves with the fork if the member may be forced now. The note then has it. */
  async #force(clusterId: string): Promise<Fork | Waiting | undefined> {
    const { clock, rng, disk } = this.#io;
    const { name } = this.#options;
    const volume = this.#volume;
    const end = this.#forceCheck?.end ?? volume.readLog()?.end;
    if (end === undefined)
      return void (await this.#retire({ cause: "damaged", reason: "the log is damaged" }));
    const { sinceMs } = (this.#forceCheck ??= { end, sinceMs: clock.monotonicMs() });
    const waitedMs = clock.monotonicMs() - sinceMs;
    const found = await this.#contacts.survey(surveyTimeoutMs);
    const others = this.#othersIn(found);
    const refusal = this.#copyRefusal(found) ?? forceRefusal(clusterId, end, found, name);
    const waiting = this.#refuseIf(refusal) ?? forceDelay(found, others, waitedMs);
    if (waiting !== undefined) return waiting;
    const {
      retired: _retired,
      rejectedForkId: _rejected,
      mayForceAgain: _again,
      rivals: _rivals,
      ...note
    } = volume.note;
    const fork = { id: hexId(rng.bits64()), ...(note.fork && { previous: note.fork.id }), ...end };
    // A learner may not have received all that it had before its repair.
    volume.keepSetAside();
    if (this.#wasForced()) disk.remove(join(this.#options.dataDirectory, forcedFileName));
    await volume.store({ ...note, fork });
    this.#rivals = undefined;
    return fork;
  }

  /** Looks for a cluster to join, or for empty peers with which to form one. */
  async #find(reason: string): Promise<Waiting | undefined> {
    const isEmpty = this.#volumeState === "empty";
    const found = await this.#contacts.survey(surveyTimeoutMs, this.#volume.note.member?.memberId);
    if (this.#isClosed || (isEmpty && (await this.#forming.follow(found)))) return undefined;
    // Peers may not have responded in time at startup, and a repaired copy would replace its original during an outage.
    const refusal = this.#refuseIf(this.#copyRefusal(found));
    if (refusal !== undefined) return refusal;
    if (this.#shouldReturnToVote(found)) {
      this.#stages.checkAgain();
      return undefined;
    }
    if (!hasRunningMember(found)) {
      if (isEmpty) return this.#forming.advance(found);
      return waitingToJoin(reason, noClusterFound(found, this.#stages.trouble));
    }
    const stranger = await this.#strangerObstacle(found);
    if (stranger !== undefined) return stranger;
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

  /** Creates the first state of a founder. */
  async #found(formation: Formation): Promise<Waiting | undefined> {
    const { disk, restore: hook } = this.#io;
    const { dataDirectory, logSegmentBytes: segmentBytes } = this.#options;
    const { note, logDirectory: directory } = this.#volume;
    const founding = foundingFor(formation, note.volumeId);
    const { identity, first } = founding;
    const { restore } = formation;
    const restoredData = restoredDataOf(formation);
    removeJoinPlan(dataDirectory, disk);
    if (restoredData !== undefined) {
      const message = `the restored database in ${dataDirectory} is missing or has changed; empty the data directory and any --wal-dir. ${keepData}`;
      if (!(await foundRestored(restoredData, founding, this.#volume, this.#io)))
        return { reason: "configuration", message };
    } else if (restore === undefined)
      await (await createLog({ directory, disk, identity, first, segmentBytes })).close();
    else {
      try {
        if (hook?.source !== restore.source)
          throw new Error("the initial members agreed to restore from this source; set --restore-from again");
        await hook.build(restore.point, founding, this.#restoreProgress);
      } catch (error) {
        return restoreFailure(restore.source, error);
      }
    }
    const members = formation.founders.map(({ name }) => name).sort();
    this.#io.log("info", "managed mode: formed a new cluster", {
      clusterId: hexId(identity.clusterId),
      members,
    });
    return undefined;
  }

  async #retire({ cause, reason: text, rivals = [] }: Trouble, { canVote = false } = {}): Promise<void> {
    if (cause === "foreign") {
      this.#rivals = rivals;
      return this.#storeIfPossible({
        ...this.#volume.note,
        rivals: { peers: this.#options.peers, names: [...rivals] },
      });
    }
    // The later sentences of an error explain a repair by hand.
    const reason = text.split(/\. (?=[A-Z])/, 1)[0]!;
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

  #report(waiting: Waiting | undefined): void {
    if (waiting?.message === this.#waiting?.message) return;
    this.#waiting = waiting;
    if (waiting !== undefined) {
      const level = waiting.reason === "forming" || waiting.reason === "busy" ? "info" : "warn";
      this.#io.log(level, `managed mode: ${waiting.message}`, { reason: waiting.reason });
    }
    this.#io.waiting?.(waiting);
  }
}

function hasRunningMember({ answers }: PeerSurvey): boolean {
  return [...answers.values()].some(({ cluster }) => cluster !== undefined);
}

/** Peers would reject each message of a member with other values. */
function checkOptions({ name, peerUrls, size }: NodeOptions): void {
  if (!Number.isInteger(size) || size < 1 || size > clusterSizeMax)
    throw new RangeError(`--cluster-size must be between 1 and ${clusterSizeMax}`);
  if (!Value.Check(NameShape, name))
    throw new RangeError(
      "in managed mode, --name must be 1 to 253 characters long and must not contain control characters",
    );
  if (!Value.Check(PeerUrlsShape, peerUrls))
    throw new RangeError(
      "--initial-advertise-peer-urls must have 1 to 4 URLs of at most 300 characters in managed mode",
    );
}
