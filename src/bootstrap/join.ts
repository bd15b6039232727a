/**
 * `--join`: a member without data adds itself to a running cluster as a learner and gets the member list. It uses the
 * client API of any member. A MemberAdd can take effect despite a timeout or a lost leader. So each retry reads the
 * member list first, and the member is never added twice.
 */
import { GrpcCode, refusals, StoreError } from "../base/errors";
import { type ClusterId, hexId, type MemberId } from "../base/ids";
import type { RequestOf, ResponseOf } from "../client/grpc-client";
import type { JoinPlan } from "../member/membership/join-plan";
import type { Member } from "../proto/gen/etcd/rpc_pb";
import { missingKeyProblem, requiresMasterKey, votersAmong } from "./missing-key";
import type { PeerAnswer } from "./peer-pages";

export interface JoinWish {
  /** Client URLs of members of the cluster. */
  readonly clusterUrls: readonly string[];
  readonly name: string;
  /** The URLs at which the other members will reach this one. */
  readonly peerUrls: readonly string[];
  /** Whether the member becomes a voter once it has caught up. */
  readonly promote: boolean;
  readonly lacksMasterKey?: boolean;
}

export type JoinMethod = "memberList" | "memberAdd" | "memberRemove";

/** What joining needs from the rest of the program. */
export interface JoinIo {
  call<Method extends JoinMethod>(
    url: string,
    method: Method,
    request: RequestOf<Method>,
    timeoutMs: number,
  ): Promise<ResponseOf<Method>>;
  /** Asks which members run at these peer URLs. The result has only those that answered. */
  askPeers(urls: readonly string[], timeoutMs: number): Promise<readonly PeerAnswer[]>;
  pause(durationMs: number): Promise<void>;
  /** Called before each retry, with the reason why the member cannot join yet. The same reason may be repeated. */
  waiting(reason: string, fields: Readonly<Record<string, unknown>>): void;
  report(message: string, fields: Readonly<Record<string, unknown>>): void;
}

const callTimeoutMs = 8_000;
const peersTimeoutMs = 2_000;
const retryPauseMs = 500;
const retryPauseMsMax = 3_000;

/** Temporary errors: the cluster is busy, has no leader, or another member is joining. */
const temporaryErrors: ReadonlySet<string> = new Set<string>(
  (
    [
      "tooManyLearners",
      "unhealthy",
      "memberNotEnoughStarted",
      "noLeader",
      "notLeader",
      "leaderChanged",
      "notCapable",
      "requestTooManyRequests",
      "notSupportedForLearner",
      "authOldRevision",
      "tooManyLogins",
    ] as const
  ).map((name) => refusals[name].text),
);

/** The members of a cluster, as one of them reported them. */
interface View {
  readonly clusterId: ClusterId;
  readonly members: readonly Member[];
}

/**
 * Adds this member to the cluster. Resolves with the cluster id, the member id and the other members. Keeps retrying
 * while the cluster is unreachable or has another learner. Rejects on errors that a retry cannot fix.
 */
export async function joinCluster(wish: JoinWish, io: JoinIo): Promise<JoinPlan> {
  /**
   * Whether this process has already sent MemberAdd. The response may have been lost. If the cluster then lists an
   * unstarted member with our peer URLs, the MemberAdd did succeed.
   */
  let asked = false;
  let isOurs = false;
  for (let attempt = 0; ; attempt++) {
    if (attempt > 0) await io.pause(Math.min(retryPauseMs * attempt, retryPauseMsMax));
    const url = wish.clusterUrls[attempt % wish.clusterUrls.length]!;
    try {
      const view = await listMembers(url, io, callTimeoutMs);
      if (!isOurs) await checkPeers(view, wish, url, io);
      isOurs = true;
      const own = view.members.find(({ peerURLs }) => peerURLs.some((peer) => wish.peerUrls.includes(peer)));
      if (own === undefined) {
        asked = true;
        const added = await io.call(
          url,
          "memberAdd",
          { peerURLs: [...wish.peerUrls], isLearner: true },
          callTimeoutMs,
        );
        io.report("this member was added to the cluster as a learner", { memberId: hexId(added.member!.ID) });
        return plan(wish, added.header!.clusterId, added.member!.ID, added.members);
      }
      refuseUnlessNew(own, wish, url);
      if (asked || !own.isLearner) return plan(wish, view.clusterId, own.ID, view.members);
      // A learner with our peer URLs already exists. It was added by an operator or by an interrupted earlier start. It
      // looks unstarted, but may have acknowledged entries and then lost its log. So remove it. The next attempt adds a
      // learner with a new id.
      io.report("replacing a learner with the same peer URLs that was added but never started", {
        memberId: hexId(own.ID),
      });
      await io.call(url, "memberRemove", { ID: own.ID }, callTimeoutMs);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (!isTemporary(error))
        throw new Error(`cannot join the cluster at ${url}: ${error.message}${adviceOn(error)}`, {
          cause: error,
        });
      io.waiting(`waiting to join the cluster: ${error.message}`, { url });
    }
  }
}

/**
 * Throws if the cluster requires a master key, or runs etcd. MemberAdd would succeed there, but etcd cannot replicate to a
 * Keelson member.
 */
async function checkPeers(
  { clusterId, members }: View,
  wish: JoinWish,
  url: string,
  io: JoinIo,
): Promise<void> {
  const peerUrls = members.flatMap(({ peerURLs }) => peerURLs);
  const answers = await io.askPeers(peerUrls, peersTimeoutMs);
  // A URL with localhost may reach an unrelated member on this machine, so the cluster id is compared too.
  const own = answers.filter((answer) => answer.clusterId === clusterId);
  if (own.some(({ isEtcd }) => isEtcd)) throw new Error(cannotMix(url));
  if (wish.lacksMasterKey === true && requiresMasterKey(votersAmong(own)))
    throw new Error(`cannot join the cluster at ${url}: ${missingKeyProblem}`);
  if (own.length === 0 && peerUrls.some((peerUrl) => peerUrl.startsWith("https:"))) {
    // No peer answered over TLS, probably because of wrong certificates. Do not join yet: without a peer connection,
    // this member can neither receive the log nor rule out that the cluster runs etcd.
    throw new StoreError(
      GrpcCode.unavailable,
      `no member at ${peerUrls.join(", ")} accepts this member's connection; check --peer-cert-file and ` +
        "--peer-trusted-ca-file",
    );
  }
}

/** The error message for an attempt to join an etcd cluster. */
export function cannotMix(url: string): string {
  return (
    `the cluster at ${url} runs etcd, and etcd and Keelson members cannot be mixed; create a new ` +
    "cluster and copy the data with keelson migrate"
  );
}

/** Asks one member for the current list of members, with a linearizable read. */
export async function listMembers(url: string, io: Pick<JoinIo, "call">, timeoutMs: number): Promise<View> {
  const answer = await io.call(url, "memberList", { linearizable: true }, timeoutMs);
  if (answer.header === undefined) throw new StoreError(GrpcCode.unknown, "the response has no header");
  return { clusterId: answer.header.clusterId, members: answer.members };
}

/** Returns a hint to append to a permission error. With authentication on, adding a member needs the role root. */
function adviceOn({ message }: StoreError): string {
  const needsRoot = message === refusals.userEmpty.text || message === refusals.permissionDenied.text;
  const fix = "specify a user with the root role in --join-user, and its password in --join-password-file";
  // An unknown --join-user gets the same error as a wrong password. So this error refers to the certificate's name.
  if (message === refusals.userNotFound.text)
    return (
      `; the name in this member's certificate does not match any user, so ${fix}, or pass such a user's ` +
      "certificate with --cert and --key"
    );
  return needsRoot ? `; ${fix}` : "";
}

function isTemporary({ code, message }: StoreError): boolean {
  if (temporaryErrors.has(message)) return true;
  // A concurrent request has already added or removed this member. The next attempt reads the new member list.
  if (message === refusals.peerURLExist.text || message === refusals.memberNotFound.text) return true;
  return code === GrpcCode.unavailable || code === GrpcCode.deadlineExceeded || code === GrpcCode.canceled;
}

/**
 * `own` is an existing member that has one of our peer URLs. Throws if it has run before, or if its peer URLs are not
 * exactly ours.
 */
function refuseUnlessNew(own: Member, { peerUrls }: JoinWish, url: string): void {
  const id = hexId(own.ID);
  if (own.name !== "" || own.clientURLs.length > 0) {
    throw new Error(
      `the cluster at ${url} already has a member ${id} (${JSON.stringify(own.name)}) with the peer URL ` +
        `${own.peerURLs.join(", ")}, and it has been started before; start it with its original ` +
        `--data-dir, or remove it first (keelson ctl member remove ${id})`,
    );
  }
  if (new Set(own.peerURLs).symmetricDifference(new Set(peerUrls)).size > 0) {
    throw new Error(
      `the cluster at ${url} expects member ${id} at ${own.peerURLs.join(", ")}, but ` +
        `--initial-advertise-peer-urls is ${peerUrls.join(", ")}; use the same URLs, or remove that member ` +
        `(keelson ctl member remove ${id})`,
    );
  }
}

function plan(
  { name, promote }: JoinWish,
  clusterId: ClusterId,
  memberId: MemberId,
  members: readonly Member[],
): JoinPlan {
  return {
    clusterId,
    memberId,
    name,
    promote,
    members: members
      .filter(({ ID }) => ID !== memberId)
      .map(({ ID, peerURLs }) => ({ id: ID, peerUrls: [...peerURLs] })),
  };
}
