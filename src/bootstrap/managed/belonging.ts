/**
 * Decides whether a machine may take part in a cluster that only its data or a former address ties it to. A copy of a
 * member looks like a member that has moved, so the operator's `--peers` has to tell them apart.
 */
import type { Waiting } from "../../member/managed/protocol";
import { incarnationsAt } from "./call-back";
import type { NodeIo, NodeOptions } from "./io";
import type { Hello } from "./messages";
import type { Addressee, PeerSurvey } from "./survey";
import type { VolumeNote } from "./volume";

/** How long all stored peer URLs must be unreachable before the cluster counts as renumbered. Longer than a DNS timeout. */
export const silenceMs = 10_000;

/** What ties a machine to a cluster. */
export interface Ties {
  /** The member whose data it has. Undefined if it is empty, and the cluster has announced itself. */
  readonly dataOf: Addressee | undefined;
  /** True if the machine's name or address matches the cluster's record. With data, `--peers` must also be unchanged. */
  readonly isRecognized: boolean;
  /** Whether `--peers` has the address of a current member. */
  readonly listsMember: boolean;
  /** Where the cluster responds, not counting the addresses that only `--peers` has. */
  readonly livesAt: readonly string[];
  readonly isSoleVoter: boolean;
  /** Voters not found through `--peers`. Renumbering requires all, because a copied majority could outvote an original. */
  readonly missingVoters: readonly Addressee[];
  /** Why `--peers` could not be resolved. */
  readonly problem: string | undefined;
}

export class BelongingCheck {
  /** When all stored peer URLs became unreachable. Undefined while a member responds at one. */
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
  const summary = `this data directory may be a copy of ${name}: could not confirm its peer URL ${peerUrl}`;
  if (problem !== undefined) return `${summary}, and --peers cannot be resolved: ${problem}`;
  const remedies =
    `To start it as ${name}, add another member to --peers. To create a separate cluster, run ` +
    "`keelson snapshot restore` on the data directory";
  if (livesAt.length > 0)
    return `${summary}, and --peers lists no current member of the cluster at ${livesAt.join(", ")}. ${remedies}`;
  if (missingVoters.length === 0)
    return `all members have new addresses; waiting until their previous addresses have been unreachable for ${silenceMs / 1_000} s`;
  return (
    `${summary}, and --peers lists no current member. ${remedies}. If all members have moved, list their new ` +
    "addresses and start them; for a member that has failed permanently, list its previous address. " +
    `Members not found: ${missingVoters.map((one) => one.peerUrl).join(", ")}`
  );
}

type Self = Pick<NodeOptions, "name" | "hostName" | "isRenamed" | "peers" | "peerUrls"> & {
  readonly incarnation: string;
};

/** The ties of a volume that holds or held a member. Undefined if it has not stored that member's address. */
export function tiesOfData(note: VolumeNote, self: Self, survey: PeerSurvey): Ties | undefined {
  const { member } = note;
  const stored: NonNullable<VolumeNote["members"]> = note.members ?? note.founded?.founders ?? [];
  const own = stored.find(({ name }) => name === member?.name);
  if (member === undefined || own === undefined) return undefined;
  // A clone may keep the host name and resolve it locally, so a changed `--peers` can be the only difference.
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
  // Ignore the member's own URL in a changed `--peers`: a clone with the same host name would list it too.
  const discovered = survey.discovered.filter((url) => keepsPeers || url !== ownUrl);
  const voters = stored
    .filter((one) => one !== own && one.isLearner !== true)
    .map(({ name, peerUrls }) => ({ name, peerUrl: peerUrls[0]! }));
  const listedNames = new Set(listed.map(({ name }) => name).filter((name) => name !== member.name));
  return {
    dataOf: { name: member.name, peerUrl: ownUrl },
    isRecognized: keepsPeers && (keepsNames(member, self) || keepsAddress),
    listsMember: listsMovedMember || listsAnyOf(living, storedUrls, { ...survey, discovered }),
    livesAt: [...living.keys()],
    isSoleVoter: voters.length === 0,
    // Compare counts first, because a recently added member may be stored without a name.
    missingVoters:
      listedNames.size >= voters.length ? [] : voters.filter(({ name }) => !listedNames.has(name)),
    problem: survey.problem,
  };
}

/** Whether the process has the member name and the host name with which the member last started. */
function keepsNames(member: NonNullable<VolumeNote["member"]>, self: Self): boolean {
  const isOnOwnHost = member.hostName === undefined ? !self.isRenamed : member.hostName === self.hostName;
  return isOnOwnHost && self.name === member.name;
}

/** The ties of a volume that names no member. Undefined unless a running cluster has announced itself. */
export function tiesOfEmpty(isRecognized: boolean, survey: PeerSurvey): Ties | undefined {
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

function answersAt(urls: readonly string[], { answers }: PeerSurvey, isWanted: (hello: Hello) => boolean) {
  return new Map([...answers].filter(([url, hello]) => urls.includes(url) && isWanted(hello)));
}

/** Whether `--peers` leads to one of `living`, or has the URL of a voter. `storedUrls` count only while no member runs. */
function listsAnyOf(
  living: ReadonlyMap<string, Hello>,
  storedUrls: readonly string[],
  { discovered, answers }: PeerSurvey,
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
