/**
 * Decides whether a machine may take part in a cluster that only its data or a former address ties it to. A copy of a
 * member looks like a member that has moved, so the operator's `--peers` has to tell them apart.
 */
import type { Waiting } from "../../member/managed/protocol";
import { incarnationsAt } from "./call-back";
import type { NodeIo, NodeOptions } from "./io";
import type { Hello } from "./messages";
import type { Addressee, Survey } from "./survey";
import type { VolumeNote } from "./volume";

/** For this long, no member may respond at its old address before a cluster counts as renumbered. It exceeds a DNS timeout. */
export const silenceMs = 10_000;

/** What ties a machine to a cluster. */
export interface Ties {
  /** The member whose data it has. Undefined if it is empty, and the cluster has announced itself. */
  readonly dataOf: Addressee | undefined;
  /** Whether its own name, address and flags show that it is the machine that the cluster knows. */
  readonly isRecognized: boolean;
  /** Whether `--peers` has the address of a current member. */
  readonly listsMember: boolean;
  /** Where the cluster responds, not counting the addresses that only `--peers` has. */
  readonly livesAt: readonly string[];
  readonly isSoleVoter: boolean;
  /** The other voters to whose data `--peers` does not lead. Copies of only some could outvote the other originals. */
  readonly missingVoters: readonly Addressee[];
  /** Why `--peers` could not be resolved. */
  readonly problem: string | undefined;
}

export class StrangerCheck {
  /** Since when no member has responded at a stored address. */
  #silentSinceMs: number | undefined;

  constructor(
    private readonly incarnation: string,
    private readonly io: NodeIo,
  ) {}

  /** Undefined if the machine may start its member, or ask to join. */
  async obstacle(ties: Ties): Promise<Waiting | undefined> {
    const { dataOf, isRecognized, listsMember, livesAt } = ties;
    if (livesAt.length > 0) this.#silentSinceMs = undefined;
    else this.#silentSinceMs ??= this.io.clock.monotonicMs();
    const isAccepted =
      isRecognized || listsMember || this.#isRenumbered(ties) || (await this.#isConfirmed(ties));
    if (isAccepted) {
      this.#silentSinceMs = undefined;
      return undefined;
    }
    const message = dataOf === undefined ? reusedText(livesAt) : copyText(dataOf, ties);
    return { reason: "discovery", cause: "unlisted-cluster", message };
  }

  #isRenumbered({ isSoleVoter, missingVoters }: Ties): boolean {
    if (this.#silentSinceMs === undefined) return false;
    const silentMs = this.io.clock.monotonicMs() - this.#silentSinceMs;
    return isSoleVoter || (missingVoters.length === 0 && silentMs >= silenceMs);
  }

  /** Whether another member reaches this process at the stored address. */
  async #isConfirmed({ dataOf, livesAt }: Ties): Promise<boolean> {
    if (dataOf === undefined) return false;
    return (await incarnationsAt(dataOf.peerUrl, livesAt, this.io)).includes(this.incarnation);
  }
}

const reusedText = (livesAt: readonly string[]): string =>
  `the cluster at ${livesAt.join(", ")} once had another member at this address, but --peers lists none of its ` +
  "current members. To join that cluster, list one. To form a new cluster, use another cluster secret or peer port";

function copyText({ name, peerUrl }: Addressee, { livesAt, missingVoters, problem }: Ties): string {
  const doubt = `this may be a copy of ${name}: no other member has reached it at ${peerUrl}`;
  if (problem !== undefined) return `${doubt}, and --peers cannot be resolved: ${problem}`;
  const isSilent = livesAt.length === 0;
  if (isSilent && missingVoters.length === 0)
    return `all members seem to have moved; ${name} starts when none has responded at its old address for ${silenceMs / 1_000} s`;
  const missing = missingVoters.map((one) => one.peerUrl).join(", ");
  const renumbering =
    ` If all members have moved, list their new addresses, and start all of them; the members that were at ${missing} ` +
    "are missing. If one of those is lost, list its old address.";
  const cluster = isSilent ? "its cluster" : `the cluster at ${livesAt.join(", ")}`;
  return (
    `${doubt}, and --peers lists no current member of ${cluster}. ` +
    `If this is the real ${name}, add another member to --peers.${isSilent ? renumbering : ""} To start a separate ` +
    "cluster from a copy, run `keelson snapshot restore` on its data directory"
  );
}

type Self = Pick<NodeOptions, "name" | "hostName" | "isRenamed" | "peers" | "peerUrls"> & {
  readonly incarnation: string;
};

/** The ties of a volume that holds or held a member. Undefined if it has not stored that member's address. */
export function tiesOfData(note: VolumeNote, self: Self, survey: Survey): Ties | undefined {
  const { member } = note;
  const stored: NonNullable<VolumeNote["members"]> = note.members ?? note.founded?.founders ?? [];
  const own = stored.find(({ name }) => name === member?.name);
  if (member === undefined || own === undefined) return undefined;
  const isOnOwnHost = member.hostName === undefined ? !self.isRenamed : member.hostName === self.hostName;
  const keepsNames = isOnOwnHost && self.name === member.name;
  // A clone may keep its host name, and resolve it to itself. Only its new `--peers` then sets it apart.
  const keepsPeers = member.peers === undefined || member.peers === self.peers;
  // Neither test is enough alone: a copy may keep the original's flags, or resolve its name in a copied /etc/hosts.
  const ownUrl = own.peerUrls[0]!;
  const keepsAddress =
    self.peerUrls.includes(ownUrl) && survey.answers.get(ownUrl)?.incarnation === self.incarnation;
  const hasSameCluster = ({ incarnation, cluster, idleLog, isStarting, name }: Hello): boolean =>
    incarnation !== self.incarnation &&
    (isStarting === true
      ? stored.some((one) => one.name === name)
      : (cluster?.id ?? idleLog?.clusterId) === member.clusterId);
  const storedUrls = stored.flatMap(({ peerUrls }) => peerUrls);
  const living = answersAt([...storedUrls, ...survey.announcers], survey, hasSameCluster);
  const listed = [...answersAt(survey.discovered, survey, hasSameCluster).values()];
  // A member that runs at a new address has passed this check itself, so the cluster continues there.
  const listsMovedMember = living.size === 0 && listed.some(runsMember);
  // In a clone's list, the original's name means the clone.
  const discovered = survey.discovered.filter((url) => keepsPeers || url !== ownUrl);
  const voters = stored
    .filter((one) => one !== own && one.isLearner !== true)
    .map(({ name, peerUrls }) => ({ name, peerUrl: peerUrls[0]! }));
  const listedNames = new Set(listed.map(({ name }) => name).filter((name) => name !== member.name));
  return {
    dataOf: { name: member.name, peerUrl: ownUrl },
    isRecognized: keepsPeers && (keepsNames || keepsAddress),
    listsMember: listsMovedMember || listsAnyOf(living, storedUrls, { ...survey, discovered }),
    livesAt: [...living.keys()],
    isSoleVoter: voters.length === 0,
    // They are counted, because a list from just after a member was added lacks its name.
    missingVoters:
      listedNames.size >= voters.length ? [] : voters.filter(({ name }) => !listedNames.has(name)),
    problem: survey.problem,
  };
}

/** The ties of a volume that names no member. Undefined unless a running cluster has announced itself. */
export function tiesOfEmpty(isRecognized: boolean, survey: Survey): Ties | undefined {
  const living = answersAt(survey.announcers, survey, runsMember);
  if (living.size === 0) return undefined;
  return {
    dataOf: undefined,
    isRecognized,
    // An empty volume prefers any cluster in `--peers` to the one that has announced itself.
    listsMember: answersAt(survey.discovered, survey, runsMember).size > 0 || listsAnyOf(living, [], survey),
    livesAt: [...living.keys()],
    isSoleVoter: false,
    missingVoters: [],
    problem: survey.problem,
  };
}

const runsMember = ({ cluster }: Hello): boolean => cluster !== undefined;

function answersAt(urls: readonly string[], { answers }: Survey, isWanted: (hello: Hello) => boolean) {
  return new Map([...answers].filter(([url, hello]) => urls.includes(url) && isWanted(hello)));
}

/** Whether `--peers` leads to one of `living`, or has the URL of a voter. `storedUrls` count only while no member runs. */
function listsAnyOf(
  living: ReadonlyMap<string, Hello>,
  storedUrls: readonly string[],
  { discovered, answers }: Survey,
): boolean {
  const hellos = [...living.values()];
  const reported = hellos.flatMap(({ cluster }) => cluster?.voterUrls ?? []);
  const memberUrls = reported.length > 0 ? reported : storedUrls;
  return discovered.some(
    (url) =>
      memberUrls.includes(url) ||
      hellos.some(({ incarnation }) => incarnation === answers.get(url)?.incarnation),
  );
}
