/** How a volume without usable data asks a running cluster to admit it. */
import { messageOf } from "../../base/errors";
import { hexId } from "../../base/ids";
import { printable } from "../../member/managed/admission";
import { idOf } from "../../member/managed/facts";
import { JoinAnswerShape, type JoinRequest, type Waiting } from "../../member/managed/protocol";
import { freeSpace } from "../../member/managed/repair-space";
import { writeJoinPlan, type JoinPlan } from "../../member/membership/join-plan";
import type { Fork } from "../../state/managed-record";
import { createLog } from "../../storage/wal/open-log";
import { containsLog } from "./forcing";
import { notListed } from "./forming";
import type { NodeIo, NodeOptions } from "./io";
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

export class Joining {
  /** Never stored, and dropped once a log may exist: a log that was lost must not come back empty under its id. */
  #memberId: string | undefined;
  #replaces: string | undefined;

  constructor(
    private readonly options: NodeOptions,
    private readonly io: NodeIo,
    private readonly volume: Volume,
    private readonly incarnation: string,
  ) {}

  /** Asks once. At least one peer of `survey` must run a member. Resolves with undefined if there is no need to wait. */
  async advance(survey: PeerSurvey, reason: string, hasDiverged: boolean): Promise<Waiting | undefined> {
    const { options, io, volume } = this;
    const clusterId = volume.note.member?.clusterId;
    const found = [...survey.answers].flatMap(([url, { cluster, memberId, incarnation }]) =>
      cluster ? [{ url, memberId, incarnation, ...cluster }] : [],
    );
    // For an empty volume, `--peers` overrides announcements, so that a removed machine can join another cluster.
    const listed = found.filter(({ url }) => survey.discovered.includes(url)).map(({ id }) => id);
    const running = found.filter(
      ({ id }) => clusterId !== undefined || listed.length === 0 || listed.includes(id),
    );
    const wanted = running.filter(({ id }) => id === (clusterId ?? running[0]!.id));
    const clusters = running.map(({ url, id }) => `${id} at ${url}`).join(", ");
    if (wanted.length === 0) {
      const message =
        `the volume belongs to cluster ${clusterId}, but --peers resolves to cluster ${clusters}; fix ` +
        `--peers, or empty ${options.dataDirectory} to join that cluster`;
      return { reason: "other-cluster", message };
    }
    const leaders = wanted.filter(({ isLeader }) => isLeader);
    if (leaders.some(({ forkId }) => forkId !== leaders[0]!.forkId)) {
      const message =
        `a forced recovery has split the cluster, which has leaders at ${leaders.map(({ url }) => url).join(" and ")}; ` +
        "stop the members of one side and empty their data directories";
      return { reason: "other-cluster", message };
    }
    const twins = wanted.filter(({ memberId, incarnation }) =>
      wanted.some(
        (other) => memberId !== undefined && other.memberId === memberId && other.incarnation !== incarnation,
      ),
    );
    if (twins.length > 0) {
      const message = `${twins.map(({ url }) => url).join(" and ")} run separate clusters with the same IDs; see their status`;
      return { reason: "other-cluster", message };
    }
    if (clusterId === undefined) {
      if (wanted.length < running.length)
        return {
          reason: "other-cluster",
          message: `--peers resolves to different clusters: ${clusters}; fix --peers`,
        };
      // A list without this member is probably that of another cluster, unless it leaves room for more.
      const isListed = survey.discovered.some(
        (url) => options.peerUrls.includes(url) || survey.answers.get(url)?.incarnation === this.incarnation,
      );
      const isClaimed = wanted.some(({ url }) => survey.announcers.includes(url));
      if (!isListed && !isClaimed && options.hasPartialList !== true) return notListed(options);
    }
    const { url, voterUrls } = leaders[0] ?? wanted[io.rng.below(wanted.length)]!;
    if (volume.isEmpty()) await volume.store({ ...volume.note, seen: { peers: options.peers, voterUrls } });
    const memberId = (this.#memberId ??= hexId(io.rng.bits64()));
    const { dataDirectory, walDirectory } = options;
    const retains = volume.divergedPath();
    const request: JoinRequest = {
      name: options.name,
      peerUrls: [...options.peerUrls],
      memberId,
      reason: printable(reason),
      ...(volume.hasDatabase() && {
        space: freeSpace(dataDirectory, io.disk.freeBytes(dataDirectory), walDirectory),
      }),
      ...(hasDiverged && { diverged: retains === undefined ? {} : { retains: printable(retains) } }),
      ...(clusterId !== undefined && { clusterId }),
      ...(this.#replaces !== undefined && { replaces: this.#replaces }),
    };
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
        this.#replaces = answer.id;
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
    const { member: old, fork: own, founded, wasAdmitted, wasConverted } = volume.note;
    // Without the old ids, the data may be that of any cluster.
    const isSameHistory = old !== undefined && own?.id === fork?.id;
    const keeps = !isSameHistory && (old === undefined || !containsLog(fork, own, volume.readLog()?.end));
    // A cluster that no longer lists the old id may have another history without a fork: --force-new-cluster records
    // none before a conversion, and clusters that were restored from one snapshot have the same ids.
    const mayDiffer =
      founded === undefined &&
      this.#replaces !== old?.memberId &&
      (!(wasAdmitted ?? wasConverted) || volume.readLog()?.restoredAlone !== undefined);
    if (!isSameHistory) volume.keepSetAside();
    const hasData = volume.hasLog() || volume.hasDatabase();
    const settingAside = volume.nextSetAside(keeps || hasDiverged || mayDiffer);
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
