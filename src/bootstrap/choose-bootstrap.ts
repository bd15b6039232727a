/**
 * Decides how a member without data starts. It can bootstrap a new cluster, join after an operator's `member add`
 * (--initial-cluster-state=existing), or add itself (--join). The flags are checked against the other running members
 * first, so that a mistake is found before anything is written.
 */
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { isMajority } from "../base/domain/majority";
import { type ClusterId, hexId } from "../base/ids";
import { foundCluster, type Founding, type InitialMember } from "../member/membership/bootstrap";
import { hasMember, lostHistoryFileName, scratchName } from "../member/data-directory";
import { type JoinPlan, readJoinPlan, removeJoinPlan } from "../member/membership/join-plan";
import type { Disk } from "../base/ports";
import { addressesOf } from "./discovery";
import { cannotMix, joinCluster, type JoinIo, listMembers } from "./join";
import { lostHistoryError } from "./lost-history";
import { refuseOtherData, takeOverEtcd } from "./other-data";
import type { PeerAnswer } from "./peer-pages";
import { withContext } from "../base/attempt";
import { probeSpace } from "../storage/disk-full";
import type { TakeOverOptions } from "./take-over";

/** The settings that matter for the first start of a member. */
export interface BootstrapOptions extends TakeOverOptions {
  readonly walDirectory: string | undefined;
  readonly initialCluster: readonly InitialMember[];
  readonly initialClusterState: "new" | "existing";
  readonly initialClusterToken: string;
  readonly joinEndpoints: readonly { readonly url: string }[];
  readonly listenClientEndpoints: readonly { readonly url: string }[];
  readonly joinAsLearner: boolean;
  /** The error message if the bootstrap flags are invalid. A member that already has data ignores this error. */
  readonly bootstrapProblem?: string | undefined;
  /**
   * Where each setting came from, such as a flag or an environment variable. Keyed by flag name. Settings left at their
   * default are absent.
   */
  readonly settingOrigins: Readonly<Record<string, string>>;
}

export interface BootstrapIo extends JoinIo {
  readonly disk: Disk;
  /** Called whenever a long step of the start advances. */
  readonly progressed?: () => void;
  /** Finds the initial cluster through DNS when --discovery-srv is set. */
  readonly findInitialCluster?: (() => Promise<readonly InitialMember[]>) | undefined;
  /** Present with --restore-from. Creates the member's data from a backup. */
  readonly restore?: ((founding: Founding) => Promise<void>) | undefined;
  /** Looks up the IP addresses of a host. Rejects when it has none. */
  addresses(host: string): Promise<readonly string[]>;
}

/** Thrown for wrong flags of a first start. The exit code then says that the command line is wrong. */
export class BootstrapError extends Error {}

/**
 * How long to wait for an answer from the other initial members. They start at the same time, so it is normal
 * that some do not answer yet.
 */
const newTimeoutMs = 2_000;
/** The pause before asking again while other initial members still belong to a different cluster. */
const foundersPauseMs = 1_000;
/** How long to wait for members of a running cluster. */
const existingTimeoutMs = 5_000;
const checkTimeoutMs = 2_000;

/**
 * Returns the plan with which this member joins a running cluster. Returns undefined if the member bootstraps a new
 * cluster, already has data, or resumes a saved plan. Rejects with an explanation if the flags are wrong.
 */
export async function chooseBootstrap(
  options: BootstrapOptions,
  io: BootstrapIo,
): Promise<JoinPlan | undefined> {
  const { dataDirectory, walDirectory, joinEndpoints } = options;
  const usesDefault = options.settingOrigins["data-dir"] === undefined && joinEndpoints.length === 0;
  await takeOverEtcd(options, usesDefault ? `${options.name}.etcd` : undefined, io);
  if (hasMember({ dataDirectory, logDirectory: walDirectory }, io.disk)) {
    if (io.disk.list(dataDirectory).includes(lostHistoryFileName)) throw lostHistoryError(dataDirectory);
    if (joinEndpoints.length > 0)
      io.report("--join has no effect because the data directory is already initialized", { dataDirectory });
    return undefined;
  }
  const before = readJoinPlan(dataDirectory, io.disk);
  const etcdDefaultDirectory = before === undefined && usesDefault ? `${options.name}.etcd` : undefined;
  // Check for existing data even if there is a saved join plan (`before`). The plan file is kept after a join, so this
  // may be an old member that was started with a wrong --wal-dir.
  refuseOtherData({ ...options, etcdDefaultDirectory }, io.disk);
  if (before === undefined && options.bootstrapProblem !== undefined)
    throw new BootstrapError(options.bootstrapProblem);
  if (before === undefined && io.restore !== undefined)
    return void (await io.restore(foundAlone(options, io)));
  if (before !== undefined) {
    if (joinEndpoints.length === 0 || (await stillWanted(before, options, io))) {
      io.report("resuming an interrupted join", { memberId: hexId(before.memberId) });
      return undefined;
    }
    // The saved plan has a member id that the cluster no longer lists. No member ever ran with that id, so it is safe
    // to drop the plan and join again.
    removeJoinPlan(dataDirectory, io.disk);
  }
  if (joinEndpoints.length > 0) {
    const clusterUrls = await urlsOfOthers(options, io);
    for (const directory of new Set([dataDirectory, walDirectory ?? dataDirectory])) {
      requireSpace(directory, io.disk);
    }
    return joinCluster(
      {
        clusterUrls,
        name: options.name,
        peerUrls: options.initialAdvertisePeerUrls,
        promote: !options.joinAsLearner,
      },
      io,
    );
  }
  const initialCluster = (await io.findInitialCluster?.()) ?? options.initialCluster;
  const placed = { ...options, initialCluster };
  if (options.initialClusterState === "existing") return joinAsAdded(placed, io);
  await awaitFounders(placed, io);
  return undefined;
}

/** Without managed mode, several members could not agree on one restore point. */
function foundAlone(options: BootstrapOptions, io: BootstrapIo): Founding {
  const { name, initialCluster, initialClusterState, joinEndpoints } = options;
  const joins = joinEndpoints.length > 0 || initialClusterState === "existing";
  if (joins || initialCluster.length > 1 || io.findInitialCluster !== undefined) {
    throw new BootstrapError(
      "--restore-from without --peers restores a single member, but the flags specify other members; use " +
        "--peers to restore several members, or remove --restore-from to join a running cluster",
    );
  }
  // Surviving members of the old cluster must not take this one for their own.
  return foundCluster(name, initialCluster, randomUUID());
}

/**
 * Returns the --join URLs without those that point to this member, which cannot answer until it has joined. Such URLs
 * are common, because all machines often get the same flags.
 */
async function urlsOfOthers(
  { joinEndpoints, listenClientEndpoints }: BootstrapOptions,
  io: BootstrapIo,
): Promise<string[]> {
  const listens = listenClientEndpoints.map(({ url }) =>
    addressesOf(url.replace(/\/\/(?:0\.0\.0\.0|\[::\]):/, "//localhost:"), io),
  );
  const own = new Set((await Promise.all(listens)).flat());
  const others: string[] = [];
  for (const { url } of joinEndpoints) {
    const [named, ...found] = await addressesOf(url, io);
    // One host name may resolve to several members, including this one. So a URL is left out only if all its
    // addresses belong to this member.
    const places = found.length > 0 ? found : [named!];
    if (!places.every((place) => own.has(place))) others.push(url);
  }
  if (others.length > 0) return others;
  throw new BootstrapError(
    "--join only points to this member, which listens at " +
      `${joinEndpoints.map(({ url }) => url).join(", ")}; specify an existing member of the cluster, or ` +
      "remove --join to create a new cluster",
  );
}

/** The free disk space that a new member needs for its first log segment and its database. */
const spaceBytesMin = 20 * 1024 ** 2;

/**
 * Throws if the disk has too little space for a new member. Without this check, the cluster would get a learner that
 * cannot start. No other member could join until that learner is removed.
 */
function requireSpace(directory: string, disk: Disk): void {
  // If the process is killed here, the next start removes this file.
  const path = join(directory, scratchName);
  withContext(`cannot join the cluster because ${directory} does not have enough free space`, () => {
    if (disk.list(directory).includes(scratchName)) disk.remove(path);
    probeSpace(disk, path, spaceBytesMin);
  });
}

/**
 * Warns if the flags point to one cluster and the data directory belongs to another, because the user may have chosen
 * the wrong directory. The member stays in the data directory's cluster. Peers that do not answer are ignored.
 */
export async function warnOfOtherCluster(
  clusterId: ClusterId,
  options: BootstrapOptions,
  io: BootstrapIo,
): Promise<void> {
  const others = options.initialCluster.filter(({ name }) => name !== options.name);
  const [joined, answers] = await Promise.all([
    Promise.all(
      options.joinEndpoints.map(async ({ url }) => {
        const view = await listMembers(url, io, checkTimeoutMs).catch(() => undefined);
        return view === undefined ? [] : [{ url, clusterId: view.clusterId }];
      }),
    ),
    io.askPeers(
      others.flatMap(({ peerUrls }) => peerUrls),
      checkTimeoutMs,
    ),
  ]);
  const known = [...joined.flat(), ...answers.map((answer) => ({ ...answer, url: answer.peerUrl }))];
  const [other] = known;
  // No warning if any answer has the expected cluster id. The other URLs may be outdated, and reused by another
  // cluster.
  if (other === undefined || known.some((answer) => answer.clusterId === clusterId)) return;
  io.waiting(
    "the flags specify a different cluster than the one stored in the data directory; using the stored cluster",
    {
      dataDirectory: options.dataDirectory,
      clusterId: hexId(clusterId),
      url: other.url,
      otherClusterId: hexId(other.clusterId),
    },
  );
}

/** Whether the cluster still lists the member id in the saved join plan. Also true if no --join URL answers. */
async function stillWanted(
  plan: JoinPlan,
  { joinEndpoints }: BootstrapOptions,
  io: BootstrapIo,
): Promise<boolean> {
  for (const { url } of joinEndpoints) {
    try {
      const { clusterId, members } = await listMembers(url, io, checkTimeoutMs);
      return clusterId === plan.clusterId && members.some(({ ID }) => ID === plan.memberId);
    } catch {
      // Try the next --join URL.
    }
  }
  return true;
}

/**
 * For --initial-cluster-state=existing: an operator has already added this member to the running cluster.
 * --initial-cluster must match that cluster's member list.
 */
async function joinAsAdded(options: BootstrapOptions, io: BootstrapIo): Promise<JoinPlan> {
  const self = options.initialCluster.find(({ name }) => name === options.name)!;
  const others = options.initialCluster.filter((entry) => entry !== self).flatMap(({ peerUrls }) => peerUrls);
  if (others.length === 0) {
    throw new Error(
      '--initial-cluster-state is "existing", but --initial-cluster lists no other member; list all ' +
        "members of the cluster, or use --join",
    );
  }
  const answers = await io.askPeers(others, existingTimeoutMs);
  const [answer] = answers;
  if (answer === undefined) {
    throw new Error(
      `--initial-cluster-state is "existing", but no member responds at ${others.join(", ")}; check ` +
        "these URLs and that the cluster is running",
    );
  }
  const etcd = answers.find(({ isEtcd }) => isEtcd);
  if (etcd !== undefined) throw new Error(cannotMix(etcd.peerUrl));
  const stranger = answers.find(({ clusterId }) => clusterId !== answer.clusterId);
  if (stranger !== undefined) {
    throw new Error(
      `--initial-cluster mixes two clusters: ${answer.peerUrl} belongs to ${hexId(answer.clusterId)}, ` +
        `${stranger.peerUrl} to ${hexId(stranger.clusterId)}`,
    );
  }
  const isSame = await comparisonOf(
    [...options.initialCluster, ...answers.flatMap(({ members }) => members)],
    io,
  );
  let refusal: unknown;
  for (const each of answers) {
    try {
      return planFrom(each, answers, self, options, isSame);
    } catch (error) {
      // A lagging peer may not list this member yet, so try the next peer's answer.
      refusal ??= error;
    }
  }
  throw refusal;
}

/**
 * Makes the plan from the member list of one running member. Throws when the list does not match the flags.
 */
function planFrom(
  answer: PeerAnswer,
  answers: readonly PeerAnswer[],
  self: InitialMember,
  { name, initialCluster, dataDirectory }: BootstrapOptions,
  isSame: SameUrls,
): JoinPlan {
  refuseDifferentMembers(initialCluster, answer, isSame);
  const own = answer.members.find(({ peerUrls }) => isSame(peerUrls, self.peerUrls))!;
  const id = hexId(own.id);
  const started = answers
    .flatMap(({ members }) => members)
    .find((member) => member.id === own.id && member.clientUrls.length > 0);
  if (started !== undefined) {
    throw new Error(
      `member ${id} (${JSON.stringify(started.name)}) has been started before, but ${dataDirectory} ` +
        "contains no data; start it with its original --data-dir, or remove it (keelson ctl member remove " +
        `${id}) and add it again`,
    );
  }
  return {
    clusterId: answer.clusterId,
    memberId: own.id,
    name,
    promote: false,
    members: answer.members.filter((member) => member !== own),
  };
}

/** Throws unless --initial-cluster and `answer` list the same members. Like etcd, compares their peer URLs. */
function refuseDifferentMembers(
  initialCluster: readonly InitialMember[],
  answer: PeerAnswer,
  isSame: SameUrls,
): void {
  const told = `the cluster's members at ${answer.peerUrl} are ${answer.members
    .map(({ id, name, peerUrls }) => `${name === "" ? hexId(id) : name}=${peerUrls.join(",")}`)
    .join(",")}`;
  for (const { peerUrls } of answer.members) {
    if (!initialCluster.some((entry) => isSame(entry.peerUrls, peerUrls))) {
      throw new Error(`--initial-cluster has no member at ${peerUrls.join(", ")}; ${told}`);
    }
  }
  for (const { name, peerUrls } of initialCluster) {
    if (!answer.members.some((member) => isSame(member.peerUrls, peerUrls))) {
      throw new Error(
        `--initial-cluster lists ${name} at ${peerUrls.join(", ")}, which is not a member of the running ` +
          `cluster (add it first: keelson ctl member add ${name} --peer-urls=${peerUrls.join(",")}); ${told}`,
      );
    }
  }
}

type SameUrls = (some: readonly string[], others: readonly string[]) => boolean;

/**
 * Returns a function that tells whether two lists of URLs are equivalent. As in etcd, two URLs match if they resolve to
 * the same address.
 */
async function comparisonOf(
  members: readonly { readonly peerUrls: readonly string[] }[],
  io: BootstrapIo,
): Promise<SameUrls> {
  const urls = members.flatMap(({ peerUrls }) => peerUrls);
  const places = new Map(
    await Promise.all(urls.map(async (url) => [url, new Set(await addressesOf(url, io))] as const)),
  );
  const leadsToOneOf = (url: string, others: readonly string[]) =>
    others.some((other) => !places.get(url)!.isDisjointFrom(places.get(other)!));
  return (some, others) =>
    some.every((url) => leadsToOneOf(url, others)) && others.every((url) => leadsToOneOf(url, some));
}

/**
 * Asks the other initial members before this member bootstraps (--initial-cluster-state=new). Throws if one of them
 * reports that this member was removed or has run before.
 * If at least half of the initial members belong to another cluster, this function waits until that changes. The cause
 * may be wrong flags, or an old cluster that is being replaced machine by machine.
 */
async function awaitFounders(options: BootstrapOptions, io: BootstrapIo): Promise<void> {
  const { name, initialCluster, initialClusterToken, dataDirectory } = options;
  const others = initialCluster.filter((member) => member.name !== name);
  if (others.length === 0) return;
  const { identity } = foundCluster(name, initialCluster, initialClusterToken);
  const id = hexId(identity.memberId);
  for (;;) {
    const answers = await io.askPeers(
      others.flatMap(({ peerUrls }) => peerUrls),
      newTimeoutMs,
    );
    // An etcd cluster started with the same flags has the same cluster id, so `isEtcd` is checked too.
    const foreign = answers.filter(({ clusterId, isEtcd }) => isEtcd || clusterId !== identity.clusterId);
    for (const { peerUrl, members } of answers) {
      if (foreign.some((answer) => answer.peerUrl === peerUrl)) continue;
      const own = members.find((member) => member.id === identity.memberId);
      if (own === undefined) {
        throw new Error(
          `member ${id} has been removed from the cluster at ${peerUrl}, and its ID cannot be reused; use ` +
            "--join to add it again",
        );
      }
      if (own.clientUrls.length > 0) {
        throw new Error(
          `member ${id} has already been bootstrapped, but ${dataDirectory} contains no data; start it with ` +
            `its original --data-dir, or remove it (keelson ctl member remove ${id}) and start it with --join`,
        );
      }
    }
    const elsewhere = others.filter(({ peerUrls }) =>
      foreign.some(({ peerUrl }) => peerUrls.includes(peerUrl)),
    );
    if (isMajority(initialCluster.length - elsewhere.length, initialCluster.length)) return;
    io.waiting(
      "waiting for the other initial members, which belong to a different cluster; --initial-cluster and " +
        "--initial-cluster-token must be the same on all members. To add a member to a running cluster, " +
        "use --join",
      {
        error: "cluster ID mismatch",
        clusterId: hexId(identity.clusterId),
        others: foreign.map(
          ({ peerUrl, clusterId, isEtcd }) => `${peerUrl} ${hexId(clusterId)}${isEtcd ? " (etcd)" : ""}`,
        ),
      },
    );
    await io.pause(foundersPauseMs);
  }
}
