/** Decides whether a member may begin to join: in place of its old id (a repair), or in a free place. */
import { floorLevel } from "../../base/feature-level";
import { formatDurationMs } from "../../base/text/duration";
import { shortened } from "../../base/text/format";
import { shellQuoted } from "../../base/text/shell-words";
import { hexId, type MemberId, noMember } from "../../base/ids";
import type { Member as MemberRecord } from "../../proto/gen/etcd/rpc_pb";
import type { Join, ManagedRecord } from "../../state/managed-record";
import {
  activeJoin,
  awaitedNames,
  compareNames,
  type Facts,
  idOf,
  isExcluded,
  memberOf,
  namesakesOf,
  placesOf,
  surplusOf,
  type Update,
} from "./facts";
import { type JoinAnswer, type JoinRequest, reasonCharactersMax, type Waiting } from "./protocol";

/** The second repair of a name waits this long after the first. Each further one waits twice as long. */
const backOffMs = 15_000;
const backOffMsMax = 3_600_000;
/** A name starts without a back-off when its last repair is this old. */
const forgetRepairsMs = 6 * 3_600_000;
const repairsMax = 32;
/** A member at another address may take a name only when its holder has been unreachable for this long. */
const movedMs = 60_000;
/** A new leader gives away free places only after all applicants have had time to ask it. */
const listenMs = 3_000;

export interface AdmissionFacts extends Facts {
  readonly leadingMs: number;
  /** The names that have recently asked for a free place. */
  readonly applicants: readonly string[];
}

export type Admission =
  | Exclude<JoinAnswer, { kind: "admitted" }>
  /** The join of this request is in the record already. */
  | { readonly kind: "begun" }
  /** The join may begin if the voters have a quorum without `replaces`. */
  | { readonly kind: "begin"; readonly update: Update; readonly replaces: MemberId | undefined };

export const paused: Waiting = {
  reason: "paused",
  message: "automatic repair and scaling are paused; run `keelson managed resume` to continue",
};

export function decideAdmission(request: JoinRequest, facts: AdmissionFacts): Admission {
  const { record } = facts;
  const { name, memberId } = request;
  if (isExcluded(record, name)) return { kind: "wait", waiting: departed(name, record) };
  if (record.isPaused) return { kind: "wait", waiting: paused };
  if (record.joins.some((join) => join.memberId === memberId && join.name === name)) return { kind: "begun" };
  const id = idOf(memberId);
  if (id === noMember || facts.isRemoved(id) || memberOf(facts, memberId) !== undefined)
    return { kind: "id-used" };
  const [old, second] = namesakesOf(facts, request);
  if (old !== undefined && second !== undefined) {
    const message =
      `the name and the peer URLs of ${name} belong to different members (${hexId(old.ID)} and ` +
      `${hexId(second.ID)}); fix --name or --initial-advertise-peer-urls, or remove one of these members`;
    return { kind: "wait", waiting: { reason: "duplicate", message } };
  }
  const replaces = old && hexId(old.ID);
  if (request.replaces !== replaces)
    return { kind: "replaces", ...(old && { id: hexId(old.ID), peerUrl: old.peerURLs[0]! }) };
  const place = placesOf(facts).find((one) => one.name === name || (old !== undefined && one.member === old));
  const waiting =
    applicantObstacle(request, old, facts) ??
    (place === undefined ? growthObstacle(name, facts) : repairObstacle(place.name, facts));
  if (waiting !== undefined) return { kind: "wait", waiting };

  const isRepair = place !== undefined;
  const reason = isRepair ? repairReason(request, place.name) : `the intended size is ${record.size}`;
  const join: Join = {
    name,
    peerUrls: request.peerUrls,
    memberId,
    replaces,
    isRepair,
    reason,
    sinceMs: facts.nowMs,
    isAdded: false,
    isSuspended: false,
  };
  const joins = [...record.joins.filter((other) => other !== place?.join), join];
  const update: Update = isRepair
    ? {
        record: { ...record, joins, repairs: withRepair(name, facts) },
        step: { kind: "repair-started", member: name, memberId: replaces, reason },
      }
    : { record: { ...record, joins } };
  return { kind: "begin", update, replaces: old?.ID };
}

/** The steps of a repair show the new name, also for the removal of the old id. */
function repairReason({ name, reason }: JoinRequest, oldName: string): string {
  return printable(oldName === "" || oldName === name ? reason : `${reason} (previously named ${oldName})`);
}

/** Why this process cannot join, even if there is a place. `old` is the member that it would replace. */
function applicantObstacle(
  request: JoinRequest,
  old: MemberRecord | undefined,
  facts: Facts,
): Waiting | undefined {
  return (
    releaseObstacle(request, facts) ?? divergedAgain(request) ?? (old && holderObstacle(old, request, facts))
  );
}

/** An older release could never connect, so it must not displace a member. Nobody upgrades a machine that its member has left. */
function releaseObstacle(request: JoinRequest, { featureLevel }: Facts): Waiting | undefined {
  const { name, peerUrls, newestLevel = 0 } = request;
  const needed = Math.max(featureLevel, floorLevel);
  if (newestLevel >= needed) return undefined;
  const message =
    `the process of ${name} at ${peerUrls[0]} needs a release that supports feature level ${needed}; ` +
    `upgrade it, or stop it if ${name} has left that machine`;
  return { reason: "unreachable", message };
}

/** The member diverged again after a repair, and each further repair would leave another copy of the data on the disk. */
function divergedAgain({ name, diverged }: JoinRequest): Waiting | undefined {
  if (diverged?.retains === undefined) return undefined;
  const message =
    `${name} has diverged again after a repair; check its hardware, and then move or delete ` +
    `${printable(diverged.retains)} to allow another repair`;
  return { reason: "back-off", message };
}

/** Two volumes with one name must not replace each other in turns. */
function holderObstacle(old: MemberRecord, request: JoinRequest, facts: Facts): Waiting | undefined {
  const holder = `member ${hexId(old.ID)} at ${old.peerURLs.join(", ")}`;
  if (facts.isConnected(old.ID)) {
    const message = `${holder} is still connected with the same name or peer URL; names and peer URLs must be unique`;
    return { reason: "duplicate", message };
  }
  const hasMoved = !old.peerURLs.some((url) => request.peerUrls.includes(url));
  if (!hasMoved || facts.silentMs(old.ID) >= movedMs) return undefined;
  const message =
    `${holder} has the same name; it will be replaced after it has been unreachable for ` +
    `${formatDurationMs(movedMs)}`;
  return { reason: "duplicate", message };
}

/** Why the member `name` cannot be repaired now. Does not check the quorum. */
export function repairObstacle(name: string, facts: AdmissionFacts): Waiting | undefined {
  if (surplusOf(facts).some((place) => place.name === name)) return departed(name, facts.record);
  const last = facts.record.repairs.find((repair) => repair.name === name);
  if (last !== undefined) {
    const delayMs = Math.min(backOffMsMax, backOffMs * 2 ** (last.count - 1));
    // If log time has been set back, the repair seems to be in the future. It was before this leader's term then.
    const elapsedMs = facts.nowMs >= last.atMs ? facts.nowMs - last.atMs : facts.leadingMs;
    if (elapsedMs < delayMs) {
      const message =
        `${name} was repaired recently (attempt ${last.count}), so the next repair is delayed by ` +
        `${formatDurationMs(delayMs)}; check its disk`;
      return { reason: "back-off", message };
    }
  }
  return otherJoin(name, facts.record);
}

function growthObstacle(name: string, facts: AdmissionFacts): Waiting | undefined {
  const { record } = facts;
  if (record.departed.includes(name)) return departed(name, record);
  const ahead = facts.applicants.filter(
    (other) =>
      compareNames(other, name) < 0 && !record.departed.includes(other) && !isExcluded(record, other),
  );
  const awaited = awaitedNames(facts);
  const taken = placesOf(facts).length;
  if (awaited.length > 0 && !awaited.includes(name) && taken + awaited.length >= record.size) {
    const message = `cannot add ${name} because the cluster is waiting for ${awaited.join(", ")}; check --name, or run ${addCommand(name)}`;
    return { reason: "no-place", message };
  }
  if (taken + (awaited.includes(name) ? 0 : new Set([...ahead, ...awaited]).size) >= record.size) {
    const message =
      `cannot add ${name} because the cluster has reached its intended size of ${record.size}; run ` +
      `\`keelson scale ${record.size + 1}\`, or \`keelson managed replace OLD_MEMBER ${shellQuoted(name)}\` if it replaces a member`;
    return { reason: "no-place", message };
  }
  if (facts.leadingMs < listenMs) return { reason: "busy", message: "a new leader has just been elected" };
  return otherJoin(name, record);
}

function otherJoin(name: string, record: ManagedRecord): Waiting | undefined {
  const active = activeJoin(record);
  if (active === undefined || active.name === name) return undefined;
  return { reason: "busy", message: `${active.name} is joining; members join one at a time` };
}

export const addCommand = (name: string): string => `\`keelson managed add ${shellQuoted(name)}\``;

function departed(name: string, record: ManagedRecord): Waiting {
  const message = isExcluded(record, name)
    ? `${name} was removed by an operator; stop it, or run ${addCommand(name)} to add it again`
    : `scaling to ${record.size} removes ${name} from the cluster; stop it, or run \`keelson scale\` with a larger size`;
  return { reason: "removed", message };
}

function withRepair(name: string, { record, nowMs }: Facts): ManagedRecord["repairs"] {
  const recent = record.repairs.filter(({ atMs }) => nowMs - atMs < forgetRepairsMs);
  const count = (recent.find((repair) => repair.name === name)?.count ?? 0) + 1;
  return [...recent.filter((repair) => repair.name !== name), { name, count, atMs: nowMs }].slice(
    -repairsMax,
  );
}

/** Makes a text from another machine fit for one log line. */
export function printable(text: string): string {
  return shortened(text.replaceAll(/\p{C}/gu, " "), reasonCharactersMax);
}
