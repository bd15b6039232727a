/**
 * Decides whether a machine may take part in a cluster that only its data or a former address ties it to. A copy of a
 * member looks like a member that has moved, so the operator's `--peers` has to tell them apart.
 */
import type { Waiting } from "../../member/managed/protocol";
import type { NodeOptions } from "./io";
import type { Hello } from "./messages";
import type { Survey } from "./survey";
import type { VolumeNote } from "./volume";

/** What ties a machine to a cluster. */
export interface Ties {
  /** The member whose data it has. Undefined if it is empty, and the cluster has announced itself. */
  readonly dataOf: string | undefined;
  /** Whether it has the name or the address by which the cluster knows it. */
  readonly isRecognized: boolean;
  /** Whether `--peers` has the address of a current member. */
  readonly listsMember: boolean;
  /** Where the cluster responds, not counting the addresses that only `--peers` has. */
  readonly livesAt: readonly string[];
  /** Whether `--peers` leads to the data of every other member. Copies of only some could outvote the other originals. */
  readonly listsMovedPeers: boolean;
}

/** Undefined if the machine may start its member, or ask to join. */
export function strangerObstacle(ties: Ties): Waiting | undefined {
  const { dataOf, isRecognized, listsMember, livesAt, listsMovedPeers } = ties;
  const isRenumbered = livesAt.length === 0 && listsMovedPeers;
  if (isRecognized || listsMember || isRenumbered) return undefined;
  const message = dataOf === undefined ? reusedText(livesAt) : copyText(dataOf, livesAt);
  return { reason: "discovery", cause: "unlisted-cluster", message };
}

const reusedText = (livesAt: readonly string[]): string =>
  `the cluster at ${livesAt.join(", ")} once had another member at this address, but --peers lists none of its ` +
  "current members. To join that cluster, list one. To form a new cluster, use another cluster secret or peer port";

function copyText(name: string, livesAt: readonly string[]): string {
  // A cluster that does not respond may only be cut off, and the copy would join it when the network returns.
  const [cluster, remedy] =
    livesAt.length > 0
      ? [`of the cluster at ${livesAt.join(", ")}`, ""]
      : ["of its cluster", " If all members have moved, list their new addresses, and start all of them."];
  return (
    `this may be a copy of ${name}: its name and address have both changed, and --peers lists no current member ` +
    `${cluster}. If ${name} has moved here, add a current member to --peers.${remedy} To start a separate cluster ` +
    "from a copy, run `keelson snapshot restore` on its data directory"
  );
}

type Self = Pick<NodeOptions, "name" | "hostName" | "isRenamed" | "peerUrls"> & {
  readonly incarnation: string;
};

/** The ties of a volume that holds or held a member. Undefined if it has not stored that member's address. */
export function tiesOfData(note: VolumeNote, self: Self, survey: Survey): Ties | undefined {
  const { member } = note;
  const stored = note.members ?? note.founded?.founders ?? [];
  const own = stored.find(({ name }) => name === member?.name);
  if (member === undefined || own === undefined) return undefined;
  const isOnOwnHost = member.hostName === undefined ? !self.isRenamed : member.hostName === self.hostName;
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
  const listed = answersAt(survey.discovered, survey, hasSameCluster);
  const listedNames = new Set(listed.values().map(({ name }) => name));
  return {
    dataOf: member.name,
    isRecognized: (isOnOwnHost && self.name === member.name) || keepsAddress,
    listsMember: listsAnyOf(living, storedUrls, survey),
    livesAt: [...living.keys()],
    listsMovedPeers: stored.every(({ name }) => name === member.name || listedNames.has(name)),
  };
}

/** The ties of a volume that names no member. Undefined unless a running cluster has announced itself. */
export function tiesOfEmpty(isRecognized: boolean, survey: Survey): Ties | undefined {
  const runsMember = ({ cluster }: Hello): boolean => cluster !== undefined;
  const living = answersAt(survey.announcers, survey, runsMember);
  if (living.size === 0) return undefined;
  return {
    dataOf: undefined,
    isRecognized,
    // An empty volume prefers any cluster in `--peers` to the one that has announced itself.
    listsMember: answersAt(survey.discovered, survey, runsMember).size > 0 || listsAnyOf(living, [], survey),
    livesAt: [...living.keys()],
    listsMovedPeers: false,
  };
}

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
