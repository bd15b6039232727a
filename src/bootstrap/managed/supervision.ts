/** What a managed process does beside its running member. */
import { messageOf, succeeds } from "../../base/errors";
import { bytesOf, written } from "../../base/text/format";
import { hexId, noMember } from "../../base/ids";
import { isLoopbackUrl } from "../../base/net/loopback";
import { formerAddresses, idOf } from "../../member/managed/facts";
import type { ListedPeer, Trouble, Waiting } from "../../member/managed/protocol";
import type { MemberWith } from "../../member/member";
import { ForeignPeers, foreignWaiting } from "./foreign-peers";
import type { NodeIo, NodeOptions } from "./io";
import type { Hello } from "./messages";
import { findMovedPeers, registerMovedPeers } from "./moved-peers";
import { announceMs, type Contacts, type PeerSurvey } from "./survey";
import { isKept, type Volume, type VolumeNote } from "./volume";

const intervalMs = 2_000;
/** Former members are mostly gone for good. This is still within the time for which an empty volume listens. */
const announceToFormerMs = 1_000;
/** A serving member waits this many surveys, so that a foreign peer that has just started stops first. */
const servingRivalRounds = 3;

export const removed: Trouble = { cause: "removed", reason: "it was removed from the cluster" };

const otherCluster = (own: string, other: string): Waiting => ({
  reason: "other-cluster",
  message:
    `this member's data belongs to cluster ${own}, but --peers resolves to cluster ${other}; fix ` +
    "--peers, or empty the data directory to join that cluster",
});

interface Claim {
  readonly name: string;
  readonly forkId: string;
}

/** The peers that say that the member about which they were asked was removed from the cluster. */
export function removalClaims(hellos: Iterable<Hello>, clusterId: string): Claim[] {
  return [...hellos].flatMap(({ name, cluster }) =>
    cluster?.id === clusterId && cluster.isRemoved ? [{ name, forkId: cluster.forkId }] : [],
  );
}

const split = ({ name }: Claim): Waiting => ({
  reason: "other-cluster",
  member: name,
  message:
    `${name} runs as a separate cluster since a forced recovery; stop it, save any writes that it has ` +
    "accepted, empty its data directory, and start it without --force-new-cluster-on",
});

const kept = (name: string, folders: readonly string[]): Waiting => ({
  reason: "not-empty",
  member: name,
  message:
    `${name} retains ${folders.join(", ")}, which may contain writes that the cluster does not have; ` +
    "recover what you need with `keelson snapshot restore`, and then delete it",
});

const notReachable = (name: string, url: string): Waiting => ({
  reason: "unreachable",
  member: name,
  message:
    `${name} is not reachable at its registered peer URL ${url}, and the other members have confirmed no other ` +
    "address; check DNS and firewalls, or restart it with --initial-advertise-peer-urls",
});

function lacksSpace(name: string, directory: string, requiredBytes: number | undefined): Waiting {
  const amount = requiredBytes === undefined ? "more" : `${written(bytesOf(requiredBytes))} of`;
  const message =
    `the learner ${name} requires ${amount} free disk space in ${directory} to catch up; free up space or ` +
    "enlarge the disk";
  return { reason: "disk", member: name, message };
}

/** An entry that does not respond keeps its name from `before`, so that a restart does not make a member seem unlisted. */
function listedPeersOf({ discovered, answers }: PeerSurvey, clusterId: string, before: ListedPeer[] = []) {
  return discovered.map((url): ListedPeer => {
    const hello = answers.get(url);
    if (hello?.cluster?.id === clusterId) return { url, name: hello.name };
    return before.find((one) => one.url === url) ?? { url };
  });
}

interface Supervisor {
  readonly incarnation: string;
  readonly contacts: Contacts;
  /** Called once it is known whether the member may begin to serve clients. */
  readonly mayServe: (isAllowed: boolean) => void;
}

/** Resolves when the member must be stopped, or with undefined when it stops for another reason. */
export async function supervise(
  member: MemberWith<"cluster" | "conditions" | "health" | "membership" | "requests" | "state" | "storage">,
  volume: Volume,
  options: NodeOptions,
  io: NodeIo,
  { incarnation, contacts, mayServe }: Supervisor,
): Promise<Trouble | undefined> {
  const { name, dataDirectory } = options;
  const peers = new ForeignPeers(
    member,
    { incarnation, forkId: (volume.note.fork ?? member.managed.record?.fork)?.id ?? "" },
    options,
    io.clock,
  );
  member.conditions.add(() => peers.condition());
  const ended = Promise.withResolvers<Trouble | undefined>();
  const forget = member.onStop(() => ended.resolve(undefined));
  let cancel = () => {};
  let cancelAnnouncing = io.clock.after(announceMs, announceCluster);
  let isOver = false;
  let warned = "";
  const warn = (message: string, fields: Record<string, unknown>) => {
    if (message !== warned) io.log("warn", `managed mode: ${message}`, fields);
    warned = message;
  };

  let outsider: Claim | undefined;
  let listedPeers: ListedPeer[] | undefined;
  let stored: Promise<unknown> = Promise.resolve();

  /** Fails on a member that was really removed, because no leader answers it. */
  async function hasQuorum(): Promise<boolean> {
    return member.view.leader !== noMember && succeeds(member.linearizable());
  }

  /** Following a peer that was forced beside a working cluster would abandon that cluster's writes. */
  async function judgeRemoval(claims: readonly Claim[]): Promise<void> {
    const { fork, rejectedForkId } = volume.note;
    const claim = claims.find(({ forkId }) => forkId !== rejectedForkId);
    if (claim === undefined) return void (outsider = claims[0]);
    const isForeign = claim.forkId !== (fork?.id ?? "");
    if (await hasQuorum()) {
      outsider = claim;
      if (!isForeign || isOver) return;
      // An election or a restart must not make this member change sides.
      await store(
        { ...volume.note, rejectedForkId: claim.forkId },
        "cannot record that the cluster is split",
      );
    } else if (isForeign ? member.managed.isLeaderless : member.view.leader === noMember)
      ended.resolve(removed);
  }

  async function askPeers(): Promise<PeerSurvey> {
    const found = await contacts.survey(intervalMs, hexId(member.id));
    if (options.settleMs === 0 && found.problem === undefined)
      listedPeers = listedPeersOf(found, hexId(member.clusterId), listedPeers);
    return found;
  }

  /** Stores the member list, which the next start needs before it opens the database. */
  async function rememberMembers(): Promise<void> {
    const list = member.state.cluster.members();
    const { member: own, founded, wasAdmitted } = volume.note;
    // A new member first replays the lists from before it was added.
    if (!list.some(({ ID }) => ID === member.id)) return;
    const members = list.map((one) => ({
      name: one.ID === member.id ? name : one.name,
      peerUrls: one.peerURLs,
      ...(one.isLearner && { isLearner: true }),
    }));
    contacts.members = members;
    // On a full disk, the note may not name the member yet.
    if (own?.memberId !== hexId(member.id) || isOver) return;
    // A directory whose files were replaced may belong to other data now.
    if (member.storage.restartFiles.hasLostData) return;
    // A member that joined outside managed mode has not received the fork with an admission.
    const { record } = member.managed;
    const fork = volume.note.fork ?? record?.fork;
    const converted = !founded && !wasAdmitted && record && { wasConverted: true, ...(fork && { fork }) };
    await store(
      { ...volume.note, ...converted, member: { ...own, name }, members },
      "cannot store the member list",
    );
  }

  function store(note: VolumeNote, failure: string): Promise<unknown> {
    return (stored = volume
      .store(note)
      .catch((error: unknown) => warn(failure, { error: messageOf(error) })));
  }

  /** A restore without flags registers `localhost`, at which joining members would not find this one. */
  async function registerAddress({ answers }: PeerSurvey): Promise<void> {
    if (isOver || member.stopping || !peers.isAlone) return;
    const known = member.state.cluster.members().find(({ ID }) => ID === member.id)!.peerURLs;
    const given = options.peerUrls;
    const leadsHere = (url: string) => answers.get(url)?.incarnation === incarnation;
    if (!known.every(isLoopbackUrl) || known.some(leadsHere) || !given.some(leadsHere)) return;
    await member.updateMember(member.id, given).then(
      () => io.log("info", "updated this member's peer URLs in the cluster", { known, given }),
      (error: unknown) => warn("cannot update this member's peer URLs", { error: messageOf(error) }),
    );
  }

  const isClaimed = () => peers.isOnlyVoter && contacts.isClaimed;
  let rivalRounds = 0;

  /** Stops the member, and resolves with true, if it has now had rivals for this many surveys in a row. */
  async function yieldsToRivals(found: PeerSurvey, rounds: number): Promise<boolean> {
    if (isOver || member.stopping) return false;
    await peers.judge(found);
    const { rivals } = peers;
    rivalRounds = rivals.length === 0 ? 0 : rivalRounds + 1;
    if (rivalRounds < rounds) return false;
    ended.resolve({ cause: "foreign", reason: foreignWaiting(rivals).message, rivals });
    return true;
  }

  /** A member that was removed or rolled back may have no connection over which it could learn that. */
  async function lookForCluster({ answers }: PeerSurvey): Promise<void> {
    const clusters = [...answers].flatMap(([url, { volumeId, memberId, cluster }]) =>
      cluster ? [{ url, volumeId, memberId, ...cluster }] : [],
    );
    const own = hexId(member.clusterId);
    if (!isOver) await judgeRemoval(removalClaims(answers.values(), own));
    for (const { id, forkId, memberId, acknowledged } of clusters) {
      const isOwn = id === own && memberId !== hexId(member.id) && forkId === (volume.note.fork?.id ?? "");
      if (isOwn && acknowledged !== undefined && !isOver) member.managed.verify(acknowledged);
    }
    for (const hello of answers.values())
      if (hello.removed?.clusterId === own && !isOver)
        member.managed.peerWasRemoved(idOf(hello.removed.memberId));
    member.managed.idlePeers = member.state.cluster.members().flatMap((voter) => {
      const hello = voter.isLearner ? undefined : answers.get(voter.peerURLs[0]!);
      const isIdle = hello !== undefined && hello.cluster === undefined && hello.isStarting !== true;
      return isIdle ? { name: voter.name || hello.name, isEmpty: hello.volume === "empty" } : [];
    });
    const other = clusters.find(({ id }) => id !== own);
    const isAlone = clusters.every(({ id, volumeId }) => id !== own || volumeId === volume.note.volumeId);
    member.managed.otherCluster = other && isAlone ? otherCluster(own, other.id) : undefined;
    if (other === undefined || isAlone) return;
    warn(
      "--peers resolves to a cluster that the data directory does not belong to; fix --peers or --data-dir",
      {
        clusterId: own,
        url: other.url,
        otherClusterId: other.id,
      },
    );
  }

  let announcedMs = 0;

  /** All members do this, because the wiped machine may have been the leader. */
  function announceCluster(): void {
    const { record } = member.managed;
    const members = member.state.cluster.members();
    const absent = members.flatMap(({ ID, name: published, peerURLs }) => {
      const known = published || record?.joins.find(({ memberId }) => memberId === hexId(ID))?.name;
      return known && member.newestLevelOf(ID) === undefined ? { name: known, peerUrl: peerURLs[0]! } : [];
    });
    // DNS gives a former member the current list.
    const isFormerDue = (announcedMs += announceMs) % announceToFormerMs === 0 && options.settleMs === 0;
    const former = record && isFormerDue ? formerAddresses({ record, members }) : [];
    const own = members.find(({ ID }) => ID === member.id)?.peerURLs ?? options.peerUrls;
    contacts.announceTo([...absent, ...former.map((one) => ({ ...one, isFormer: true }))], own[0]!);
    if (!member.stopping) cancelAnnouncing = io.clock.after(announceMs, announceCluster);
  }

  async function deleteSetAside(): Promise<void> {
    const folders = volume.setAside().filter((path) => !isKept(path));
    const isVoter = member.state.cluster.configuration().voters.includes(member.id);
    if (folders.length === 0 || !isVoter || member.health.damage.current !== undefined) return;
    if (member.storage.scrub.verifiedAtMs === undefined) return;
    if (!(await member.managed.mayDeleteSetAside()) || isOver) return;
    for (const folder of folders) await io.disk.removeTree(folder);
    io.log("info", "managed mode: deleted the old data that was retained during the repair", { folders });
  }

  let setAside = volume.setAside();
  let mayDelete = true;

  function showNotices(): void {
    const folders = setAside.filter(isKept);
    const { requiredBytes } = member.storage.transfers.receiver;
    const isVoter = member.raft.briefStatus().configuration.voters.includes(member.id);
    const isFull = !isVoter && (requiredBytes !== undefined || member.isStuck);
    const { unreachableAt } = member.managed;
    member.managed.notices = [
      ...(unreachableAt === undefined ? [] : [notReachable(name, unreachableAt)]),
      ...(isFull ? [lacksSpace(name, dataDirectory, requiredBytes)] : []),
      ...(outsider === undefined ? [] : [split(outsider)]),
      ...(folders.length === 0 ? [] : [kept(name, folders)]),
    ];
  }

  async function round(): Promise<void> {
    try {
      await rememberMembers();
      const { managed } = member;
      const isInDoubt = managed.isLeaderless || managed.isReportedRemoved || outsider !== undefined;
      managed.isReportedRemoved = false;
      if (!isInDoubt) managed.otherCluster = undefined;
      if (!isInDoubt) managed.idlePeers = [];
      if (isInDoubt || peers.isDue || isClaimed()) {
        const found = await askPeers();
        if (isInDoubt) await lookForCluster(found);
        if (managed.isLeaderless && !isOver) findMovedPeers(member, found, volume.note.fork?.id ?? "");
        if (!(await yieldsToRivals(found, servingRivalRounds))) await registerAddress(found);
      }
      if (isOver) return;
      registerMovedPeers(member, (error) =>
        warn("cannot register the new address of a peer", { error: messageOf(error) }),
      );
      if (setAside.length > 0) setAside = volume.setAside();
      showNotices();
      managed.recoveryFlags = { restores: io.restore !== undefined, ...(listedPeers && { listedPeers }) };
      if (mayDelete && setAside.length > 0) await deleteSetAside();
    } catch (error) {
      // Each attempt is recorded as a step, so the next one waits for the next start.
      mayDelete = false;
      if (!isOver)
        warn("cannot delete the old data that was retained during the repair", { error: messageOf(error) });
    }
    if (!isOver) cancel = io.clock.after(intervalMs, () => void round());
  }

  showNotices();
  // Not awaited, because a hanging disk must not delay the clients. The first round waits for it.
  const remembered = rememberMembers();
  if (peers.isOnlyVoter) await member.pause(Math.max(0, contacts.listensUntilMs - io.clock.monotonicMs()));
  // Peers already see this member, so of two that start together, at least one sees the other.
  const first = peers.isAlone || isClaimed() ? await askPeers() : undefined;
  const yields = first !== undefined && (await yieldsToRivals(first, 1));
  mayServe(!yields);
  if (first !== undefined && !yields) await registerAddress(first);
  cancel = io.clock.after(intervalMs, () => void remembered.then(round));
  const trouble = await Promise.race([member.managed.trouble, ended.promise]);
  isOver = true;
  cancel();
  cancelAnnouncing();
  forget();
  await stored;
  return trouble;
}
