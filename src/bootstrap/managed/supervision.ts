/** What a managed process does beside its running member. `supervision-rules.ts` has the decisions. */
import { messageOf, succeeds } from "../../base/errors";
import { hexId, noMember } from "../../base/ids";
import { idOf } from "../../member/managed/facts";
import type { ListedPeer, Trouble } from "../../member/managed/protocol";
import type { MemberWith } from "../../member/member";
import { Announcer } from "./announcer";
import { ForeignPeers, foreignWaiting } from "./foreign-peers";
import type { NodeIo, NodeOptions } from "./io";
import { followMovedPeers } from "./moved-peers";
import { noticesOf } from "./notices";
import {
  conversionOf,
  credibleClaim,
  findOtherCluster,
  idleVoters,
  isRepairComplete,
  judgeRemoval,
  listedPeersOf,
  type RemovalClaim,
  removalClaims,
  removed,
  shouldRegisterAddress,
} from "./supervision-rules";
import type { Contacts, PeerSurvey } from "./survey";
import { isKept, type Volume, type VolumeNote } from "./volume";

const intervalMs = 2_000;
/** A serving member waits this many surveys, so that a foreign peer that has just started stops first. */
const servingRivalRounds = 3;

type SupervisedMember = MemberWith<
  "cluster" | "conditions" | "health" | "membership" | "requests" | "state" | "storage"
>;

/** Supervises one member from its start until it stops. */
export class Supervision {
  readonly #peers: ForeignPeers;
  readonly #ended = Promise.withResolvers<Trouble | undefined>();
  /** A round can outlast {@link run}. It must not change the volume then, because the next start uses it. */
  #isOver = false;
  #cancelRound = () => {};
  #lastWarning = "";
  /** The latest write of the volume's note. {@link run} waits for it, because writes must not overlap. */
  #stored: Promise<unknown> = Promise.resolve();
  /** A peer that calls this member removed, and that this member does not follow. */
  #outsider: RemovalClaim | undefined;
  #listedPeers: ListedPeer[] | undefined;
  /** The number of consecutive surveys that have found rivals. */
  #rivalRounds = 0;
  /** The folders with data from before a repair. */
  #setAside: readonly string[] = [];
  #mayDeleteSetAside = true;

  constructor(
    private readonly member: SupervisedMember,
    private readonly options: NodeOptions,
    private readonly io: NodeIo,
    private readonly volume: Volume,
    private readonly contacts: Contacts,
    private readonly incarnation: string,
  ) {
    const forkId = () => (volume.note.fork ?? member.managed.record?.fork)?.id ?? "";
    this.#peers = new ForeignPeers(member, { incarnation, forkId }, options, io.clock);
  }

  /**
   * Resolves when the member must be stopped, or with undefined when it stops for another reason. Calls `mayServe` once it
   * is known whether the member may begin to serve clients.
   */
  async run(mayServe: (isAllowed: boolean) => void): Promise<Trouble | undefined> {
    const { member, contacts } = this;
    const { clock } = this.io;
    const peers = this.#peers;
    member.conditions.add(() => peers.condition());
    const forgetStop = member.onStop(() => this.#ended.resolve(undefined));
    const announcer = new Announcer(member, contacts, this.options, clock);
    announcer.start();
    this.#setAside = this.volume.setAside();
    this.#showNotices();
    // This is not awaited, because a hanging disk must not delay the clients. The first round waits for it.
    const remembered = this.#rememberMembers();

    if (peers.isOnlyVoter) await member.pause(Math.max(0, contacts.listensUntilMs - clock.monotonicMs()));
    // Peers already see this member, so of two that start together, at least one sees the other.
    const first = peers.isAlone || this.#isClaimedSoleVoter ? await this.#askPeers() : undefined;
    const yields = first !== undefined && (await this.#yieldsToRivals(first, 1));
    mayServe(!yields);
    if (first !== undefined && !yields) await this.#registerAddress(first);

    this.#cancelRound = clock.after(intervalMs, () => void remembered.then(() => this.#round()));
    const trouble = await Promise.race([member.managed.trouble, this.#ended.promise]);

    this.#isOver = true;
    this.#cancelRound();
    announcer.stop();
    forgetStop();
    await this.#stored;
    return trouble;
  }

  get #forkId(): string {
    return this.volume.note.fork?.id ?? "";
  }

  /** A sole voter to which a cluster announces itself may have forgotten the other members. */
  get #isClaimedSoleVoter(): boolean {
    return this.#peers.isOnlyVoter && this.contacts.isClaimed;
  }

  async #round(): Promise<void> {
    const { member } = this;
    try {
      await this.#rememberMembers();
      const isInDoubt = this.#updateDoubt();
      const hasMovedPeers = member.movedPeers.list().length > 0;
      if (isInDoubt || hasMovedPeers || this.#peers.isDue || this.#isClaimedSoleVoter) {
        const found = await this.#askPeers();
        if (isInDoubt) await this.#lookForCluster(found);
        this.#followMovedPeers(found);
        if (!(await this.#yieldsToRivals(found, servingRivalRounds))) await this.#registerAddress(found);
      }
      if (this.#isOver) return;
      if (this.#setAside.length > 0) this.#setAside = this.volume.setAside();
      this.#showNotices();
      this.#showRecoveryFlags();
      if (this.#mayDeleteSetAside && this.#setAside.length > 0) await this.#deleteSetAside();
    } catch (error) {
      // Each attempt is recorded as a step, so the next one waits for the next start.
      this.#mayDeleteSetAside = false;
      if (!this.#isOver)
        this.#warn("cannot delete the old data that was retained during the repair", {
          error: messageOf(error),
        });
    }
    if (!this.#isOver) this.#cancelRound = this.io.clock.after(intervalMs, () => void this.#round());
  }

  /** Returns whether the member may have lost its place in the cluster. If not, clears the findings of earlier rounds. */
  #updateDoubt(): boolean {
    const { managed } = this.member;
    const isInDoubt = managed.isLeaderless || managed.isReportedRemoved || this.#outsider !== undefined;
    managed.isReportedRemoved = false;
    if (!isInDoubt) {
      managed.otherCluster = undefined;
      managed.idlePeers = [];
    }
    return isInDoubt;
  }

  async #askPeers(): Promise<PeerSurvey> {
    const { id, clusterId } = this.member;
    const movedUrls = this.member.movedPeers.list().flatMap(({ peerUrls }) => peerUrls);
    const found = await this.contacts.survey(intervalMs, hexId(id), movedUrls);
    const hasFixedList = this.options.settleMs === 0;
    if (hasFixedList && found.problem === undefined)
      this.#listedPeers = listedPeersOf(
        found,
        hexId(clusterId),
        this.member.state.cluster.members(),
        this.#listedPeers,
      );
    return found;
  }

  #followMovedPeers(found: PeerSurvey): void {
    if (this.#isOver) return;
    followMovedPeers(this.member, found, this.#forkId, (error) =>
      this.#warn("cannot register the new address of a peer", { error: messageOf(error) }),
    );
  }

  /** A member that was removed may have no connection over which it could learn that. */
  async #lookForCluster(found: PeerSurvey): Promise<void> {
    const { member } = this;
    const { managed } = member;
    const hellos = [...found.answers.values()];
    const clusterId = hexId(member.clusterId);
    if (!this.#isOver) await this.#checkRemoval(removalClaims(hellos, clusterId));
    // The supervision may have ended during that check.
    if (!this.#isOver) {
      for (const hello of hellos)
        if (hello.removed?.clusterId === clusterId) managed.peerWasRemoved(idOf(hello.removed.memberId));
    }
    managed.idlePeers = idleVoters(member.state.cluster.members(), found);
    const other = findOtherCluster(found, clusterId, this.volume.note.volumeId);
    managed.otherCluster = other?.kind === "wait" ? other.waiting : undefined;
    if (other?.kind === "warn") {
      this.#warn(
        "--peers resolves to a cluster that the data directory does not belong to; fix --peers or --data-dir",
        { clusterId, url: other.url, otherClusterId: other.otherClusterId },
      );
    }
  }

  async #checkRemoval(claims: readonly RemovalClaim[]): Promise<void> {
    const { member, volume } = this;
    const claim = credibleClaim(claims, volume.note);
    if (claim === undefined) {
      // Any remaining claim comes from the rejected fork, which is reported for as long as it runs.
      this.#outsider = claims[0];
      return;
    }
    const verdict = judgeRemoval({
      isFromOtherFork: claim.forkId !== this.#forkId,
      hasQuorum: await this.#hasQuorum(),
      knowsLeader: member.view.leader !== noMember,
      isLeaderless: member.managed.isLeaderless,
    });
    if (verdict === "undecided") return;
    if (verdict === "stop") return this.#ended.resolve(removed);
    this.#outsider = claim;
    if (verdict === "reject-fork" && !this.#isOver)
      await this.#store(
        { ...volume.note, rejectedForkId: claim.forkId },
        "cannot record that the cluster is split",
      );
  }

  async #hasQuorum(): Promise<boolean> {
    return this.member.view.leader !== noMember && succeeds(this.member.linearizable());
  }

  /** Stops the member, and resolves with true, if it has had rivals for this many surveys in a row. */
  async #yieldsToRivals(found: PeerSurvey, rounds: number): Promise<boolean> {
    if (this.#isOver || this.member.stopping) return false;
    await this.#peers.judge(found);
    const { rivals } = this.#peers;
    this.#rivalRounds = rivals.length === 0 ? 0 : this.#rivalRounds + 1;
    if (this.#rivalRounds < rounds) return false;
    this.#ended.resolve({ cause: "foreign", reason: foreignWaiting(rivals).message, rivals });
    return true;
  }

  async #registerAddress(found: PeerSurvey): Promise<void> {
    const { member } = this;
    if (this.#isOver || member.stopping || !this.#peers.isAlone) return;
    const known = member.state.cluster.members().find(({ ID }) => ID === member.id)!.peerURLs;
    const given = this.options.peerUrls;
    if (!shouldRegisterAddress(known, given, this.incarnation, found)) return;
    await member.updateMember(member.id, given).then(
      () => this.io.log("info", "updated this member's peer URLs in the cluster", { known, given }),
      (error: unknown) => this.#warn("cannot update this member's peer URLs", { error: messageOf(error) }),
    );
  }

  /** Stores the member list, which the next start needs before it opens the database. */
  async #rememberMembers(): Promise<void> {
    const { member, contacts } = this;
    const { name } = this.options;
    const { note } = this.volume;
    const list = member.state.cluster.members();
    // A new member first replays the lists from before it was added.
    if (!list.some(({ ID }) => ID === member.id)) return;
    const members = list.map((one) => ({
      name: one.ID === member.id ? name : one.name,
      peerUrls: one.peerURLs,
      ...(one.isLearner && { isLearner: true }),
    }));
    contacts.members = members;
    // On a full disk, the note may not name the member yet.
    if (note.member?.memberId !== hexId(member.id) || this.#isOver) return;
    // A directory whose files were replaced may belong to other data now.
    if (member.storage.restartFiles.hasLostData) return;
    await this.#store(
      { ...note, ...conversionOf(note, member.managed.record), member: { ...note.member, name }, members },
      "cannot store the member list",
    );
  }

  async #deleteSetAside(): Promise<void> {
    const { member, io } = this;
    const folders = this.volume.setAside().filter((path) => !isKept(path));
    const isRepaired = isRepairComplete({
      isVoter: member.state.cluster.configuration().voters.includes(member.id),
      isDamaged: member.health.damage.current !== undefined,
      isVerified: member.storage.scrub.verifiedAtMs !== undefined,
    });
    if (folders.length === 0 || !isRepaired) return;
    if (!(await member.managed.mayDeleteSetAside()) || this.#isOver) return;
    for (const folder of folders) await io.disk.removeTree(folder);
    io.log("info", "managed mode: deleted the old data that was retained during the repair", { folders });
  }

  #showNotices(): void {
    const { member, options } = this;
    member.managed.notices = noticesOf({
      name: options.name,
      dataDirectory: options.dataDirectory,
      unreachableAt: member.managed.unreachableAt,
      isVoter: member.raft.briefStatus().configuration.voters.includes(member.id),
      isStuck: member.isStuck,
      requiredBytes: member.storage.transfers.receiver.requiredBytes,
      outsider: this.#outsider?.name,
      keptFolders: this.#setAside.filter(isKept),
    });
  }

  #showRecoveryFlags(): void {
    const listedPeers = this.#listedPeers;
    const restores = this.io.restore !== undefined;
    this.member.managed.recoveryFlags = { restores, ...(listedPeers && { listedPeers }) };
  }

  #store(note: VolumeNote, failure: string): Promise<unknown> {
    this.#stored = this.volume
      .store(note)
      .catch((error: unknown) => this.#warn(failure, { error: messageOf(error) }));
    return this.#stored;
  }

  /** Omits a repeated warning, because each round would log it again. */
  #warn(message: string, fields: Record<string, unknown>): void {
    if (message !== this.#lastWarning) this.io.log("warn", `managed mode: ${message}`, fields);
    this.#lastWarning = message;
  }
}
