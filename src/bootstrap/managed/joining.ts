/** How a volume without usable data asks a running cluster to admit it. `joining-rules.ts` has the decisions. */
import { messageOf } from "../../base/errors";
import { newestLevel } from "../../base/feature-level";
import { hexId } from "../../base/ids";
import { printable } from "../../member/managed/admission";
import { idOf } from "../../member/managed/facts";
import { JoinAnswerShape, type JoinRequest, type Waiting } from "../../member/managed/protocol";
import { freeSpace } from "../../member/managed/repair-space";
import { writeJoinPlan, type JoinPlan } from "../../member/membership/join-plan";
import type { Fork } from "../../state/managed-record";
import { createLog } from "../../storage/wal/open-log";
import { oldMachineObstacle } from "./copies";
import type { NodeIo, NodeOptions } from "./io";
import {
  chooseCluster,
  compareForks,
  forkReliability,
  mustKeepOldData,
  type OldDataFacts,
} from "./joining-rules";
import { ask, type PeerSurvey } from "./survey";
import { isKept, type Volume, type VolumeNote } from "./volume";

/** The leader removes the old id and adds the new one before it answers. */
const joinTimeoutMs = 10_000;

/** The entry of {@link VolumeNote} for a member that starts with these options. */
export function memberNote(
  { clusterId, memberId }: Pick<JoinPlan, "clusterId" | "memberId">,
  { name, hostName, peers, walDirectory }: NodeOptions,
): NonNullable<VolumeNote["member"]> {
  return {
    clusterId: hexId(clusterId),
    memberId: hexId(memberId),
    name,
    ...(hostName !== undefined && { hostName }),
    peers,
    ...(walDirectory !== undefined && { walDirectory }),
  };
}

/** Why a volume asks to join. */
export interface JoinCause {
  readonly reason: string;
  readonly hasDiverged: boolean;
  /** True if the data is intact, but the cluster has continued without it. */
  readonly isOutdated: boolean;
}

export class Joining {
  /** Never stored, and dropped once a log may exist: a log that was lost must not come back empty under its id. */
  #memberId: string | undefined;
  /** The member that has this volume's name or address, as the leader last reported it. */
  #replaces: { readonly id: string; readonly peerUrl: string | undefined } | undefined;

  constructor(
    private readonly options: NodeOptions,
    private readonly io: NodeIo,
    private readonly volume: Volume,
    private readonly incarnation: string,
  ) {}

  /** Asks once. At least one peer of `survey` must run a member. Resolves with undefined if there is no need to wait. */
  async advance(survey: PeerSurvey, cause: JoinCause): Promise<Waiting | undefined> {
    const { reason, hasDiverged, isOutdated } = cause;
    const { options, io, volume } = this;
    const clusterId = volume.note.member?.clusterId;
    const peers = chooseCluster({ options, incarnation: this.incarnation, clusterId, survey });
    if ("reason" in peers) return peers;
    const { url, voterUrls } = peers.find(({ isLeader }) => isLeader) ?? peers[io.rng.below(peers.length)]!;
    if (volume.isEmpty()) await volume.store({ ...volume.note, seen: { peers: options.peers, voterUrls } });
    const obstacle = isOutdated ? await this.#oldMachineObstacle(peers) : undefined;
    if (obstacle !== undefined) return obstacle;
    const memberId = (this.#memberId ??= hexId(io.rng.bits64()));
    const request = this.#requestFor(memberId, reason, hasDiverged);
    const answer = await ask(io, url, { kind: "join", request }, JoinAnswerShape, joinTimeoutMs).catch(
      (error: unknown) => ({ kind: "failed", why: printable(messageOf(error)) }) as const,
    );
    switch (answer.kind) {
      case "failed":
        return { reason: "unreachable", message: `no response from ${url} (${answer.why})` };
      case "wait": {
        const { member: _member, ...waiting } = answer.waiting;
        return waiting;
      }
      case "replaces":
        this.#replaces = answer.id === undefined ? undefined : { id: answer.id, peerUrl: answer.peerUrl };
        return undefined;
      case "id-used":
        this.#memberId = undefined;
        return undefined;
      case "admitted": {
        const members = answer.members.map(({ id, peerUrls }) => ({ id: idOf(id), peerUrls }));
        const ids = { clusterId: idOf(answer.clusterId), memberId: idOf(memberId) };
        // The leader promotes the learner, so that the pause switch holds that too.
        await this.#begin(
          { ...ids, name: options.name, members, promote: false },
          answer.fork,
          reason,
          hasDiverged,
        );
        return undefined;
      }
    }
  }

  async #oldMachineObstacle(peers: readonly { readonly url: string }[]): Promise<Waiting | undefined> {
    const peerUrl = this.#replaces?.peerUrl;
    if (peerUrl === undefined) return undefined;
    const self = { name: this.options.name, incarnation: this.incarnation };
    const obstacle = await oldMachineObstacle(
      self,
      peerUrl,
      peers.map(({ url }) => url),
      this.io,
    );
    // The member may get another address or be removed, so the next attempt asks the leader again.
    if (obstacle !== undefined) this.#replaces = undefined;
    return obstacle;
  }

  #requestFor(memberId: string, reason: string, hasDiverged: boolean): JoinRequest {
    const { options, io, volume } = this;
    const clusterId = volume.note.member?.clusterId;
    const { dataDirectory, walDirectory } = options;
    const retains = volume.divergedPath();
    return {
      name: options.name,
      peerUrls: [...options.peerUrls],
      memberId,
      reason: printable(reason),
      newestLevel,
      ...(volume.hasDatabase() && {
        space: freeSpace(dataDirectory, io.disk.freeBytes(dataDirectory), walDirectory),
      }),
      ...(hasDiverged && { diverged: retains === undefined ? {} : { retains: printable(retains) } }),
      ...(clusterId !== undefined && { clusterId }),
      ...(this.#replaces !== undefined && { replaces: this.#replaces.id }),
    };
  }

  /** Reads the old log only if the decision needs it, because that scans the whole log. */
  #oldDataFacts(clusterFork: Fork | undefined, hasDiverged: boolean): OldDataFacts {
    const { volume } = this;
    const relation = compareForks(volume.note, clusterFork);
    const reliability = forkReliability(volume.note, this.#replaces?.id);
    return {
      hasDiverged,
      relation,
      reliability,
      ownFork: volume.note.fork,
      clusterFork,
      logEnd: relation === "different" ? volume.readLog()?.end : undefined,
      wasRestoredAlone: reliability === "unless-restored" && volume.readLog()?.restoredAlone !== undefined,
    };
  }

  /** Sets the old data aside, and creates the log of the new learner. */
  async #begin(plan: JoinPlan, fork: Fork | undefined, reason: string, hasDiverged: boolean): Promise<void> {
    const { dataDirectory, logSegmentBytes: segmentBytes } = this.options;
    const { disk } = this.io;
    const { volume } = this;
    const note = {
      volumeId: volume.note.volumeId,
      member: memberNote(plan, this.options),
      // The leader sends only addresses. The names are stored once this member has caught up.
      members: plan.members.map(({ peerUrls }) => ({ name: "", peerUrls: [...peerUrls] })),
      wasAdmitted: true,
      ...(fork && { fork }),
      ...(volume.note.mayForceAgain === true && { mayForceAgain: true }),
      ...(volume.divergedPath() !== undefined && { divergedFolder: volume.note.divergedFolder! }),
    };
    const oldData = this.#oldDataFacts(fork, hasDiverged);
    // If the cluster's history may differ, also keep the data from earlier repairs: the cluster may lack those writes.
    if (oldData.relation !== "same") volume.keepSetAside();
    const hasData = volume.hasLog() || volume.hasDatabase();
    const settingAside = volume.nextSetAside(mustKeepOldData(oldData));
    await volume.store(
      hasData ? { ...note, settingAside, ...(hasDiverged && { divergedFolder: settingAside }) } : note,
    );
    await this.finishSettingAside();
    await writeJoinPlan(dataDirectory, disk, plan);
    this.#memberId = undefined;
    this.#replaces = undefined;
    await (await createLog({ directory: volume.logDirectory, disk, identity: plan, segmentBytes })).close();
    this.io.log("info", "managed mode: admitted as a learner", { memberId: hexId(plan.memberId), reason });
  }

  /** Also continues after a crash. */
  async finishSettingAside(): Promise<void> {
    const { settingAside, ...rest } = this.volume.note;
    if (settingAside === undefined) return;
    const folder = await this.volume.moveAside(settingAside);
    await this.volume.store(rest);
    const until = isKept(folder) ? "you delete it" : "this member is promoted again";
    this.io.log("warn", `managed mode: the old data is retained until ${until}`, { folder });
  }
}
