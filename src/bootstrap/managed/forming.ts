/** How empty volumes, or identically restored ones, agree to form one cluster. `bootstrap/managed/README.md` has the safety argument. */
import { messageOf } from "../../base/errors";
import { plural } from "../../base/text/format";
import { volumeFileName } from "../../config/stored-member";
import type { Waiting, WaitReason } from "../../member/managed/protocol";
import type { NodeIo, NodeOptions, RestoreProgress } from "./io";
import { type Formation, type Founder, type Hello, isSameFormation } from "./messages";
import { offlineSource, restoreConflict, restoredDataOf } from "./restored-data";
import { type Contacts, incompleteness, type PeerSurvey } from "./survey";
import type { Volume } from "./volume";

/**
 * How long an empty volume listens for the announcement of a cluster before it forms one. A single member has no peer that could
 * object, and its size is the one most likely to be stale.
 */
const listenMs = (size: number): number => (size === 1 ? 3_000 : 1_500);

const wait = (reason: WaitReason, message: string): Waiting => ({ reason, message });

export const restoreFailure = (source: string, error: unknown): Waiting => ({
  reason: "restore",
  cause: "restore-failed",
  message: `cannot restore from ${source}: ${messageOf(error)}`,
});

export const notListed = ({ peerUrls }: NodeOptions): Waiting =>
  wait(
    "discovery",
    `--peers does not include this member (${peerUrls.join(", ")}); add it, or start a new member with the command that \`keelson scale\` prints`,
  );

/** After a total loss, `--peers` may list machines that were replaced long ago. */
const withStaleList = ({ reason, message }: Waiting): Waiting =>
  wait(
    reason,
    reason === "unreachable" ? `${message}. If it is no longer a member, update --peers` : message,
  );

export class Forming {
  /** The fingerprint of the volume's data, while that is an offline restore that waits to form a cluster. */
  restoredData: string | undefined;
  #listeningSinceMs: number | undefined;
  /** The founders that discovery has given without interruption, and the restore point that was chosen for them. */
  #candidate:
    { readonly founders: Founder[]; readonly sinceMs: number; restore?: Formation["restore"] } | undefined;

  constructor(
    private readonly options: NodeOptions,
    private readonly io: NodeIo,
    private readonly volume: Volume,
    private readonly contacts: Contacts,
    private readonly incarnation: string,
    private readonly restoreProgress: RestoreProgress,
  ) {}

  /** Joins the founders if a peer has founded a cluster with this volume. Returns false otherwise. */
  async follow({ answers }: PeerSurvey): Promise<boolean> {
    const { volumeId, promise } = this.volume.note;
    for (const { founded } of answers.values()) {
      if (founded === undefined || !founded.founders.some((one) => one.volumeId === volumeId)) continue;
      if (restoredDataOf(founded) !== this.restoredData) continue;
      if (promise !== undefined && !isSameFormation(promise.formation, founded)) continue;
      await this.volume.store({ volumeId, founded });
      return true;
    }
    return false;
  }

  /**
   * Takes one step, which changes the volume's note at most once. `survey` must have begun after the previous step.
   * Resolves with undefined if the next step can follow at once.
   */
  async advance(survey: PeerSurvey): Promise<Waiting | undefined> {
    const { volume } = this;
    const { promise, ...rest } = volume.note;
    const wanted = await this.#wanted(survey);
    if (promise === undefined) {
      if ("reason" in wanted) return wanted;
      await volume.store({ ...rest, promise: { formation: wanted, isWithdrawn: false } });
      return undefined;
    }
    const { formation } = promise;
    const isWanted = !("reason" in wanted) && isSameFormation(wanted, formation);
    if (isWanted === promise.isWithdrawn) {
      await volume.store({ ...rest, promise: { formation, isWithdrawn: !isWanted } });
      return "reason" in wanted ? wanted : undefined;
    }
    const others = this.#others(formation);
    const missing = others.filter((founder) =>
      isWanted ? !hasPromised(founder, formation, survey) : !hasReleased(founder, formation, survey),
    );
    if (missing.length === 0) {
      await volume.store(isWanted ? { volumeId: rest.volumeId, founded: formation } : rest);
      return undefined;
    }
    if ("reason" in wanted) return wanted;
    const names = missing.map(({ name, peerUrls }) => `${name} (${peerUrls[0]})`).join(", ");
    return wait(
      "forming",
      isWanted
        ? `waiting for ${names} to agree on the initial members`
        : `waiting for ${names} to abandon an earlier attempt to form the cluster; if that member is ` +
            `permanently lost, delete ${volumeFileName} in the data directory of each member and restart them`,
    );
  }

  #others({ founders }: Formation): Founder[] {
    return founders.filter(({ volumeId }) => volumeId !== this.volume.note.volumeId);
  }

  /** The formation that this volume would promise now. */
  async #wanted(survey: PeerSurvey): Promise<Formation | Waiting> {
    const { clock, restore } = this.io;
    const peers = peersOf(survey);
    this.#listeningSinceMs ??= clock.monotonicMs();
    const obstacle = this.#obstacle(survey, peers, restore?.source);
    if (obstacle !== undefined) {
      this.#candidate = undefined;
      return obstacle;
    }
    const { restoredData } = this;
    const founders = peers
      .filter((peer) => peer.restoredData === restoredData)
      .map(({ volumeId, name, peerUrls }) => ({ volumeId, name, peerUrls }));
    const hasFounders = (formation: Pick<Formation, "founders"> | undefined) =>
      formation !== undefined && isSameFormation({ founders: formation.founders }, { founders });
    if (!hasFounders(this.#candidate)) this.#candidate = { founders, sinceMs: clock.monotonicMs() };
    const candidate = this.#candidate!;
    const all = `all expected members ${restoredData === undefined ? "are empty" : "have responded"}`;
    if (clock.monotonicMs() - candidate.sinceMs < this.options.settleMs)
      return wait("forming", `${all}; waiting for the DNS records to stabilize`);
    if (clock.monotonicMs() - this.#listeningSinceMs < listenMs(this.options.size))
      return wait("forming", `${all}; listening for an existing cluster`);
    if (restoredData !== undefined)
      return { founders, restore: { source: offlineSource, point: restoredData } };
    if (restore === undefined) return (await this.io.checkEmptyStart?.()) ?? { founders };
    const { source } = restore;
    const first = peers[0]!;
    const proposed = first.promise?.formation;
    if (hasFounders(proposed) && proposed?.restore?.source === source)
      return { founders, restore: proposed.restore };
    if (first.incarnation !== this.incarnation)
      return wait("restore", `waiting for ${first.name} to choose a backup in ${source}; see its log`);
    try {
      if (candidate.restore?.source !== source)
        candidate.restore = { source, point: await restore.choose(this.restoreProgress) };
    } catch (error) {
      return restoreFailure(source, error);
    }
    return { founders, restore: candidate.restore };
  }

  #obstacle(survey: PeerSurvey, peers: readonly Hello[], source: string | undefined): Waiting | undefined {
    const { options } = this;
    const { size } = options;
    const namesOf = (test: (peer: Hello) => boolean) =>
      peers
        .filter(test)
        .map(({ name }) => name)
        .sort()
        .join(", ");
    const used = namesOf(({ volume }) => volume === "used");
    const { restoredData } = this;
    if (restoredData !== undefined) {
      const conflict = restoreConflict(restoredData, peers, options);
      if (conflict !== undefined) return conflict;
    } else if (used !== "") {
      return wait(
        "not-empty",
        `not forming a new cluster, because ${used} has data but no running member; see the log on that host`,
      );
    }
    if (this.contacts.isClaimed)
      return wait(
        "discovery",
        `not forming a new cluster, because an existing one has or had a member at this address; see ${survey.announcers.toSorted().join(", ") || "its members"}`,
      );
    if (options.isRecovering === true)
      return wait(
        "configuration",
        "waiting for the member that --force-new-cluster-on names; to form a new cluster instead, remove the flag",
      );
    const incomplete = incompleteness(survey);
    if (incomplete !== undefined) return withStaleList(incomplete);
    if (!peers.some(({ incarnation }) => incarnation === this.incarnation)) return notListed(options);
    const starting = namesOf(({ volume }) => volume === "unknown");
    if (starting !== "") return wait("forming", `waiting for ${starting} to start`);
    const duplicate = duplicateAmong(peers);
    if (duplicate !== undefined) return wait("duplicate", duplicate);
    const otherSize = namesOf((peer) => peer.size !== size);
    if (otherSize !== "")
      return wait(
        "size-mismatch",
        `--cluster-size is ${size} on this member, but differs on ${otherSize}; use the same value on all members`,
      );
    if (peers.length !== size) {
      const found = `${plural(peers.length, "member")} (${namesOf(() => true)})`;
      return wait(
        "size-mismatch",
        `--cluster-size is ${size}, but --peers resolves to ${found}; they must match to form a cluster`,
      );
    }
    const otherSource = namesOf(({ restoreSource }) => restoreSource !== source);
    if (otherSource !== "" && restoredData === undefined)
      return wait("restore", `--restore-from differs on ${otherSource}; use the same value on all members`);
    const { seen } = this.volume.note;
    const gone = (seen?.peers === options.peers ? seen.voterUrls : []).filter(
      (url) => !peers.some(({ peerUrls }) => peerUrls.includes(url)),
    );
    if (gone.length === 0) return undefined;
    return wait(
      "unreachable",
      `this member previously contacted a cluster with voting members at ${gone.join(", ")}, which may ` +
        `have data; if those members are permanently lost, delete ${volumeFileName} in the data directory ` +
        "and restart",
    );
  }
}

/** The processes that discovery leads to, sorted by volume id. One process may have several addresses. */
function peersOf({ discovered, answers }: PeerSurvey): Hello[] {
  const hellos = discovered.flatMap((url) => answers.get(url) ?? []);
  return [...new Map(hellos.map((hello) => [hello.incarnation, hello])).values()].sort((a, b) =>
    a.volumeId < b.volumeId ? -1 : 1,
  );
}

function duplicateAmong(peers: readonly Hello[]): string | undefined {
  for (const [at, one] of peers.entries()) {
    for (const other of peers.slice(at + 1)) {
      const both = `${one.name} and ${other.name}`;
      if (one.volumeId === other.volumeId)
        return `${both} have copies of the same volume; delete ${volumeFileName} in one data directory and restart`;
      if (one.name === other.name) return `two members are named ${one.name}; set a unique --name on each`;
      if (one.peerUrls.some((url) => other.peerUrls.includes(url)))
        return `${both} advertise the same peer URL; check --initial-advertise-peer-urls`;
    }
  }
  return undefined;
}

function isBoundTo({ promise, founded }: Hello, formation: Formation): boolean {
  return isSameFormation(promise?.isWithdrawn === false ? promise.formation : founded, formation);
}

/** The answer must come from the advertised URL, because the cluster will use that. */
function hasPromised(founder: Founder, formation: Formation, { answers }: PeerSurvey): boolean {
  const hello = answers.get(founder.peerUrls[0]!);
  return hello?.volumeId === founder.volumeId && isBoundTo(hello, formation);
}

/** Whether the founder cannot found `formation` without asking this volume again. */
function hasReleased(founder: Founder, formation: Formation, { answers }: PeerSurvey): boolean {
  const own = [...answers.values()].filter(({ volumeId }) => volumeId === founder.volumeId);
  if (own.length > 0) return !own.some((hello) => isBoundTo(hello, formation));
  // Its machine answers with another volume.
  return answers.get(founder.peerUrls[0]!)?.name === founder.name;
}
