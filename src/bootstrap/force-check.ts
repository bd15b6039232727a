/** What happens before and after `--force-new-cluster` takes effect, and to a copy that starts without it. */
import { hexId } from "../base/ids";
import type { Rng } from "../base/rng";
import { isUnspecified, type ServerOptions } from "../config/server-options";
import type { MemberWith } from "../member/member";
import type { ForcedData } from "../member/options";
import { ancestorsMax, startsKind, startsName } from "../state/lineage";
import { managedKind, managedName } from "../state/managed-record";
import type { BootstrapIo } from "./choose-bootstrap";
import { addressesOf } from "./discovery";
import { isNewer } from "./managed/forcing";
import { Volume } from "./managed/volume";
import { findSurvivors, isQuorum } from "./survivors";

type Options = Pick<
  ServerOptions,
  "dataDirectory" | "walDirectory" | "initialAdvertisePeerUrls" | "listenPeerEndpoints"
>;
type Io = Pick<BootstrapIo, "addresses" | "askPeers" | "disk"> & { readonly rng: Rng };

const retryMs = 100;
/** A busy original must not be taken for a stopped one. */
const originalTimeoutMs = 5_000;

/** The peers would take a copy for the original at a new address, and disconnect the original. */
export async function refuseCopy(
  { identity, members }: Pick<ForcedData, "identity" | "members">,
  { dataDirectory, listenPeerEndpoints }: Options,
  io: Io,
): Promise<void> {
  if (members.length < 2) return;
  const own = members.find(({ ID }) => ID === identity.memberId)?.peerURLs ?? [];
  const elsewhere = own.filter((one) => !listenPeerEndpoints.some(({ url }) => url === one));
  const original = (await io.askPeers(elsewhere, originalTimeoutMs)).find(
    ({ clusterId, from }) => clusterId === identity.clusterId && from === hexId(identity.memberId),
  );
  if (original === undefined) return;
  throw new Error(
    `the member in ${dataDirectory} is already running at ${original.peerUrl}; to move it, stop it before you ` +
      "copy its data. To use this copy as a separate cluster, start it with --force-new-cluster",
  );
}

/** Rejects if forcing would split the cluster or discard writes. */
export async function prepareForce(data: ForcedData, options: Options, io: Io): Promise<void> {
  const { identity, members, end, record } = data;
  const own = members.find(({ ID }) => ID === identity.memberId)?.peerURLs ?? [];
  const { answers } = await findSurvivors(
    identity,
    members.flatMap(({ peerURLs }) => peerURLs),
    io,
  );
  // This process does not serve the member list yet, so a response at its stored URL comes from the original.
  const isCopy = answers.some(({ peerUrl }) => own.includes(peerUrl)) || !(await mayBeAt(own, options, io));
  const voting = answers.filter(({ isOutdated }) => isOutdated !== true);
  if (!isCopy && isQuorum(voting)) {
    throw new Error(
      "--force-new-cluster would split the cluster, which has a quorum at " +
        `${voting.map(({ peerUrl }) => peerUrl).join(", ")}; remove the flag, or stop those members first`,
    );
  }
  const newer = answers.find(({ logEnd }) => logEnd !== undefined && isNewer(logEnd, end));
  if (!isCopy && newer !== undefined) {
    throw new Error(
      `--force-new-cluster would discard writes, because the member at ${newer.peerUrl} has a newer Raft log; ` +
        "use the flag on that member instead, or stop it first",
    );
  }
  // If the member returns to managed mode, the fork keeps repairs from deleting the writes that it leaves behind.
  const volume = new Volume(options, io);
  const { note } = volume;
  const previous = (note.fork ?? record?.fork)?.id;
  const fork = { id: hexId(io.rng.bits64()), ...(previous !== undefined && { previous }), ...end };
  if (note.member !== undefined || record !== undefined) await volume.store({ ...note, fork });
}

/** Replicates the fork before others join outside managed mode, because any of them may lead a later repair. */
export async function recordFork(
  member: MemberWith<"managed" | "propose" | "state">,
  options: Options,
  io: Io,
): Promise<void> {
  const { namedRecords, cluster } = member.state;
  while (!member.stopping && member.managed.record !== undefined && cluster.members().length === 1) {
    const { record } = member.managed;
    const { fork } = new Volume(options, io).note;
    if (fork === undefined || fork.id === record.fork?.id) return;
    const value = namedRecords.changeOf(managedKind, managedName, { ...record, fork }, { byMember: true });
    // The record shows whether this has succeeded. On a full disk it takes further attempts.
    await Promise.allSettled([member.propose({ case: "record", value }), member.pause(retryMs)]);
  }
}

/**
 * Records a forced recovery for the status events, because the lineage does not distinguish a forced recovery from a
 * restore. Never rejects.
 */
export async function recordStart(member: MemberWith<"propose" | "state">): Promise<void> {
  while (!member.stopping) {
    const { namedRecords, lineage } = member.state;
    const [start, known = []] = [lineage?.starts?.at(-1), namedRecords.get(startsKind, startsName)?.value];
    if (start === undefined || known.some((one) => Bun.deepEquals(one, start))) return;
    const starts = [...known.slice(-ancestorsMax), start];
    const value = namedRecords.changeOf(startsKind, startsName, starts, { byMember: true });
    await Promise.allSettled([member.propose({ case: "record", value }), member.pause(retryMs)]);
  }
}

/** False only if this process neither advertises nor listens at any of `urls`. */
async function mayBeAt(urls: readonly string[], options: Options, io: Io): Promise<boolean> {
  const { initialAdvertisePeerUrls: advertised, listenPeerEndpoints: listeners } = options;
  const resolve = async (some: readonly string[]) =>
    (await Promise.all(some.map((url) => addressesOf(url, io)))).flat();
  const places = await resolve([...advertised, ...listeners.map(({ url }) => url)]);
  const isHere = (place: string) =>
    places.includes(place) || listeners.some((one) => isUnspecified(one) && place.endsWith(` ${one.port}`));
  return urls.length === 0 || (await resolve(urls)).some(isHere);
}
