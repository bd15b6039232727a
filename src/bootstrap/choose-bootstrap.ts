/**
 * Decides how a member without data starts. It can bootstrap a new cluster, join after an operator's `member add`
 * (--initial-cluster-state=existing), or add itself (--join). The flags are checked against the other running members
 * first, so that a mistake is found before anything is written. `bootstrap-rules.ts` has the rules.
 */
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { assert } from "../base/assert";
import { type ClusterId, hexId } from "../base/ids";
import type { MasterKeySources } from "../base/crypto/master-key-source";
import { foundCluster, type Founding, type InitialMember } from "../member/membership/bootstrap";
import { hasMember, lostHistoryFileName, scratchName } from "../member/data-directory";
import { type JoinPlan, readJoinPlan, removeJoinPlan } from "../member/membership/join-plan";
import type { Waiting } from "../member/managed/protocol";
import type { Disk } from "../base/ports";
import {
  blockingFounders,
  chooseFirstStart,
  type FirstStart,
  planAsAdded,
  requireOneCluster,
  type SameUrls,
} from "./bootstrap-rules";
import { addressesOf } from "./discovery";
import { joinCluster, type JoinIo, listMembers } from "./join";
import { lostHistoryError } from "./lost-history";
import { lacksMasterKey, missingKeyProblem, requiresMasterKey, votersAmong } from "./missing-key";
import { refuseOtherData, takeOverEtcd } from "./other-data";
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
  readonly encryption?: MasterKeySources;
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
  /** Says why no empty cluster may be founded now, such as that its backups exist. */
  readonly checkEmptyStart?: (() => Promise<Waiting | undefined>) | undefined;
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
  const savedPlan = readJoinPlan(dataDirectory, io.disk);
  const etcdDefaultDirectory = savedPlan === undefined && usesDefault ? `${options.name}.etcd` : undefined;
  // Check for existing data even if there is a saved join plan. The plan file is kept after a join, so this
  // may be an old member that was started with a wrong --wal-dir.
  refuseOtherData({ ...options, etcdDefaultDirectory }, io.disk);
  const start = chooseFirstStart({
    savedPlan,
    flagProblem: options.bootstrapProblem,
    hasRestoreFlag: io.restore !== undefined,
    hasJoinFlag: joinEndpoints.length > 0,
    usesDiscovery: io.findInitialCluster !== undefined,
    initialClusterState: options.initialClusterState,
    initialMemberCount: options.initialCluster.length,
  });
  return carryOut(start, options, io);
}

async function carryOut(
  start: FirstStart,
  options: BootstrapOptions,
  io: BootstrapIo,
): Promise<JoinPlan | undefined> {
  switch (start.kind) {
    case "refuse":
      throw new BootstrapError(start.message);
    case "restore":
      assert(io.restore !== undefined, "a restore requires --restore-from");
      // A random token gives a new cluster id, so surviving members of the old cluster reject this member.
      await io.restore(foundCluster(options.name, options.initialCluster, randomUUID()));
      return undefined;
    case "resume":
      if (await stillWanted(start.plan, options, io)) {
        io.report("resuming an interrupted join", { memberId: hexId(start.plan.memberId) });
        return undefined;
      }
      // The saved plan has a member id that the cluster no longer lists. No member ever ran with that id, so it is safe
      // to drop the plan and join again.
      removeJoinPlan(options.dataDirectory, io.disk);
      return addSelf(options, io);
    case "add-self":
      return addSelf(options, io);
    case "join-as-added":
      return joinAsAdded(await withDiscoveredMembers(options, io), io);
    case "found":
      await awaitFounding(await withDiscoveredMembers(options, io), io);
      return undefined;
  }
}

/** Waits until the other initial members agree, and no backups stand in the way of an empty cluster. */
async function awaitFounding(options: BootstrapOptions, io: BootstrapIo): Promise<void> {
  for (; ; await io.pause(foundersPauseMs)) {
    // The members that started first may have taken the first backup already.
    if ((await awaitFounders(options, io)) === "founded") return;
    const obstacle = await io.checkEmptyStart?.();
    if (obstacle === undefined) return;
    if (
      obstacle.reason === "configuration" ||
      (obstacle.cause === "has-backups" && options.initialCluster.length === 1)
    )
      throw new BootstrapError(obstacle.message);
    io.waiting(obstacle.message, {});
  }
}

async function withDiscoveredMembers(options: BootstrapOptions, io: BootstrapIo): Promise<BootstrapOptions> {
  return { ...options, initialCluster: (await io.findInitialCluster?.()) ?? options.initialCluster };
}

/** For --join: the member adds itself to the running cluster. */
async function addSelf(options: BootstrapOptions, io: BootstrapIo): Promise<JoinPlan> {
  const { name, dataDirectory, walDirectory, initialAdvertisePeerUrls: peerUrls } = options;
  const clusterUrls = await urlsOfOthers(options, io);
  for (const directory of new Set([dataDirectory, walDirectory ?? dataDirectory])) {
    requireSpace(directory, io.disk);
  }
  return joinCluster(
    {
      clusterUrls,
      name,
      peerUrls,
      promote: !options.joinAsLearner,
      lacksMasterKey: lacksMasterKey(options.encryption),
    },
    io,
  );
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

/** Whether the cluster still lists the member id in the saved join plan. Also true without --join, or if no URL answers. */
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
  requireOneCluster(answers, others);
  if (lacksMasterKey(options.encryption) && requiresMasterKey(votersAmong(answers)))
    throw new Error(`cannot join the cluster: ${missingKeyProblem}`);
  const isSame = await comparisonOf(
    [...options.initialCluster, ...answers.flatMap(({ members }) => members)],
    io,
  );
  return planAsAdded(answers, self, options, isSame);
}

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

/** For --initial-cluster-state=new: asks the other initial members until this member may bootstrap. */
async function awaitFounders(options: BootstrapOptions, io: BootstrapIo): Promise<"founded" | "first"> {
  const { name, initialCluster, initialClusterToken } = options;
  const others = initialCluster.filter((member) => member.name !== name);
  if (others.length === 0) return "first";
  const { identity } = foundCluster(name, initialCluster, initialClusterToken);
  for (;;) {
    const answers = await io.askPeers(
      others.flatMap(({ peerUrls }) => peerUrls),
      newTimeoutMs,
    );
    const foreign = blockingFounders(answers, identity, options);
    const isFounded = answers.some(({ clusterId, isEtcd }) => !isEtcd && clusterId === identity.clusterId);
    if (foreign.length === 0) return isFounded ? "founded" : "first";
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
