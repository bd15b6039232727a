/**
 * Decides the leader's next step from the record and the member list. Nothing else is remembered between steps, so a
 * new leader continues where the previous one stopped.
 */
import { formatDurationMs } from "../../base/text/duration";
import { newestLevel } from "../../base/feature-level";
import { hexId, type MemberId } from "../../base/ids";
import type { Join, ManagedRecord, StepKind } from "../../state/managed-record";
import { freePlaceMs } from "../membership/feature-level";
import type { MembershipChange } from "../membership/membership-rules";
import { addCommand, paused } from "./admission";
import {
  activeJoin,
  awaitedNames,
  compareNames,
  type Facts,
  formerAddresses,
  idOf,
  isExcluded,
  memberOf,
  namesakesOf,
  type Place,
  placesOf,
  problemWithout,
  surplusOf,
  type Update,
  votersOf,
} from "./facts";
import { completedAddition } from "./named-change";
import type { Waiting } from "./protocol";
import { resized } from "./resize";

/** A join stops blocking others when its learner has been unreachable, or has applied nothing, for this long. */
const silentLearnerMs = 60_000;
const stalledLearnerMs = 600_000;
/** A voter that is still connected is reported when it has answered no probe for this long. */
const silentVoterMs = 5_000;
const departedMax = 32;
/** Every member contacts each former address once a second. */
const formerMax = 16;

export type Action =
  | ({ readonly kind: "update" } & Update)
  | { readonly kind: "change"; readonly change: MembershipChange }
  | { readonly kind: "hand-over"; readonly to: readonly MemberId[] }
  | { readonly kind: "wait"; readonly waiting: Waiting };

/** Why the member `name` cannot join in place of `id`, if the quorum is the reason. */
export function noQuorumWithout(name: string, id: MemberId | undefined, facts: Facts): Waiting | undefined {
  const problem = problemWithout(facts, id);
  if (problem === undefined) return undefined;
  const message = `the cluster would lose quorum without ${name} (${problem}); start or repair the other members`;
  return { reason: "no-quorum", member: name, message };
}

/** Undefined if the cluster is as intended. */
export function nextAction(facts: Facts): Action | undefined {
  const update = completedStep(facts) ?? newAddresses(facts);
  if (update !== undefined) return { kind: "update", ...update };
  const { record } = facts;
  if (record.isPaused) return { kind: "wait", waiting: paused };
  const surplus = surplusOf(facts);
  const staying = record.joins.filter((join) => !surplus.some((place) => place.join === join));
  const joining = staying.map((join) => advanceJoin(join, facts));
  const action = joining.find(({ kind }) => kind !== "wait");
  if (action !== undefined) return action;
  const active = staying.findIndex((join) => join === activeJoin(record));
  if (active >= 0) return joining[active];
  if (surplus.length > 0) return shrink(surplus, facts);
  const { length } = placesOf(facts);
  if (length >= record.size) return joining[0];
  const awaited = awaitedNames(facts).join(", ");
  const message =
    awaited !== ""
      ? `waiting for ${awaited} to start; to cancel, run \`keelson managed remove\` with that name`
      : `the intended size is ${record.size}, but the cluster has ${length}; start the missing members` +
        (resized(length, facts).isShrinking ? "" : `, or run \`keelson scale ${length}\``);
  const delay =
    facts.featureLevel < newestLevel
      ? `. Missing members may run an older release, so they delay a new feature level by ${formatDurationMs(freePlaceMs)}`
      : "";
  return { kind: "wait", waiting: { reason: "missing-members", message: message + delay } };
}

/** Nothing happens automatically, but the operator may have stopped them instead of scaling down. */
export function unreachableVoters(facts: Facts): Waiting | undefined {
  const silent = votersOf(facts).filter(
    ({ ID }) => !facts.isConnected(ID) || facts.silentMs(ID) >= silentVoterMs,
  );
  if (silent.length === 0) return undefined;
  const names = silent.map(({ ID, name }) => name || hexId(ID)).sort(compareNames);
  const message = `unreachable: ${names.join(", ")}. Start, replace or remove these members`;
  return { reason: "unreachable", message };
}

/** Notes where the members run, before any of them is removed. The member list forgets the address then. */
function newAddresses(facts: Facts): Update | undefined {
  const { record, members } = facts;
  const current = members.flatMap(({ name, peerURLs }) =>
    name === "" ? [] : { name, peerUrl: peerURLs[0]! },
  );
  if (current.every((one) => record.addresses?.some((known) => Bun.deepEquals(known, one)))) return undefined;
  return { record: { ...record, addresses: [...formerAddresses(facts).slice(-formerMax), ...current] } };
}

/** Records a change that has already happened. So the list of steps shows no change that failed. */
function completedStep(facts: Facts): Update | undefined {
  const { record } = facts;
  const { removing, handover, size } = record;
  if (removing !== undefined && facts.isRemoved(idOf(removing.memberId))) {
    const { name, memberId } = removing;
    const joins = record.joins.filter((join) => join.name !== name);
    const reason = isExcluded(record, name) ? "requested by an operator" : `the intended size is ${size}`;
    return {
      record: { ...record, joins, removing: undefined },
      step: { kind: "member-removed", member: name, memberId, reason },
    };
  }
  const leader = memberOf(facts, hexId(facts.self))?.name ?? "";
  if (handover !== undefined && handover !== leader) {
    const reason = isExcluded(record, handover)
      ? `${handover} is being removed`
      : `scaling to ${size} removes ${handover}`;
    return {
      record: { ...record, handover: undefined },
      step: { kind: "leader-moved", member: leader, reason },
    };
  }
  for (const join of record.joins) {
    const update = completedJoinStep(join, facts);
    if (update !== undefined) return update;
  }
  if (record.isShrinking && surplusOf(facts).length === 0)
    return { record: { ...record, isShrinking: false, removing: undefined, handover: undefined } };
  return completedAddition(facts);
}

function completedJoinStep(join: Join, facts: Facts): Update | undefined {
  const { record } = facts;
  const { memberId, replaces, reason } = join;
  if (replaces !== undefined && memberOf(facts, replaces) === undefined)
    return joinStep(record, join, { replaces: undefined }, "member-removed", reason, replaces);
  if (facts.isRemoved(idOf(memberId)))
    return joinStep(record, join, undefined, "join-canceled", "the learner was removed");
  const member = memberOf(facts, memberId);
  if (member === undefined) return undefined;
  if (!join.isAdded) return joinStep(record, join, { isAdded: true }, "learner-added", reason);
  return member.isLearner ? undefined : joinStep(record, join, undefined, "promoted", "it has caught up");
}

/** Changes a join, or ends it if `changes` is undefined. */
function joinStep(
  record: ManagedRecord,
  join: Join,
  changes: Partial<Join> | undefined,
  kind: StepKind,
  reason: string,
  memberId = join.memberId,
): Update {
  const changed = changes === undefined ? [] : [{ ...join, ...changes }];
  const joins = record.joins.flatMap((other) => (other === join ? changed : [other]));
  return { record: { ...record, joins }, step: { kind, member: join.name, memberId, reason } };
}

function cancel(join: Join, reason: string, { record }: Facts): Action {
  return { kind: "update", ...joinStep(record, join, undefined, "join-canceled", reason) };
}

function advanceJoin(join: Join, facts: Facts): Action {
  if (join.isAdded) return advanceLearner(join, facts);
  const old = memberOf(facts, join.replaces);
  if (namesakesOf(facts, join).some((member) => member !== old))
    return cancel(join, "another member has taken its name or peer URL", facts);
  if (old === undefined) {
    const { memberId, peerUrls } = join;
    return { kind: "change", change: { type: "add", id: idOf(memberId), peerUrls, isLearner: true } };
  }
  if (!old.isLearner && facts.isConnected(old.ID))
    return cancel(join, "the member is connected again", facts);
  const waiting = noQuorumWithout(join.name, old.ID, facts);
  if (waiting !== undefined) return { kind: "wait", waiting };
  return { kind: "change", change: { type: "remove", id: old.ID } };
}

function advanceLearner(join: Join, facts: Facts): Action {
  const { name } = join;
  const learner = memberOf(facts, join.memberId)!;
  const id = learner.ID;
  // Peers recognise a member that has lost its data only once it has published itself (`member/connect.ts`).
  const isReady = learner.name !== "" && facts.isInSync(id);
  const problem = isReady ? facts.quorumProblem([...votersOf(facts), learner]) : undefined;
  if (isReady && problem === undefined) return { kind: "change", change: { type: "promote", id } };
  const isSilent = facts.silentMs(id) >= silentLearnerMs;
  if (!join.isSuspended && (isSilent || facts.stalledMs(id) >= stalledLearnerMs)) {
    const reason = isSilent
      ? `it has been unreachable for ${formatDurationMs(silentLearnerMs)}`
      : `it has made no progress for ${formatDurationMs(stalledLearnerMs)}`;
    return {
      kind: "update",
      ...joinStep(facts.record, join, { isSuspended: true }, "join-suspended", reason),
    };
  }
  const progress = facts.isConnected(id) ? "is catching up" : "is not connected";
  const state = problem === undefined ? progress : `cannot be promoted yet: ${problem}`;
  const waiting: Waiting = isSilent
    ? { reason: "unreachable", member: name, message: `the learner ${name} is unreachable; start it` }
    : { reason: "catching-up", member: name, message: `the learner ${name} ${state}` };
  return { kind: "wait", waiting };
}

function shrink(surplus: readonly Place[], facts: Facts): Action {
  const { record, self } = facts;
  const named = surplus.find(({ name }) => isExcluded(record, name))?.name;
  const blocked = (why: string): Action => ({
    kind: "wait",
    waiting: {
      reason: "no-quorum",
      message:
        named !== undefined
          ? `the removal of ${named} is blocked: ${why}; start or repair the remaining members, or cancel it with ${addCommand(named)}`
          : `scaling to ${record.size} is blocked: ${why}; start or repair the remaining members, or scale ` +
            "back to the previous size",
    },
  });
  const unstarted = surplus.find(({ join }) => join?.isAdded === false)?.join;
  if (unstarted !== undefined) return cancel(unstarted, `the intended size is ${record.size}`, facts);
  // Its join would block the repair of a remaining member, which the steps below may be waiting for.
  const learner = surplus.findLast(({ member }) => member!.isLearner);
  if (learner !== undefined) return remove(learner, record);
  const voters = votersOf(facts);
  const own = surplus.find(({ member }) => member?.ID === self);
  if (own !== undefined) {
    const staying = voters.filter((voter) => !surplus.some(({ member }) => member === voter));
    const to = staying.map(({ ID }) => ID).filter(facts.isInSync);
    if (to.length === 0) return blocked("none of the remaining members can take over as leader");
    const problem = facts.quorumProblem(staying);
    if (problem !== undefined)
      return blocked(`the cluster would lose quorum without ${own.name} (${problem})`);
    if (record.handover === own.name) return { kind: "hand-over", to };
    return { kind: "update", record: { ...record, handover: own.name } };
  }
  // Members that do not help the quorum go first.
  const next = surplus.findLast(({ member }) => !facts.isInSync(member!.ID)) ?? surplus.at(-1)!;
  const rest = voters.filter((voter) => voter !== next.member);
  // A damaged member still votes, but its repair will need a quorum without it.
  const behind = rest.filter(({ ID }) => !facts.isInSync(ID));
  const inSync = rest.filter((voter) => !behind.includes(voter));
  const problem =
    facts.quorumProblem(rest) ??
    (facts.quorumProblem(inSync, rest.length) && `not in sync: ${behind.map(({ name }) => name).join(", ")}`);
  if (problem !== undefined)
    return blocked(`the cluster would lose quorum without ${next.name} (${problem})`);
  return remove(next, record);
}

/** The name departs before its member is removed, so that it cannot rejoin in between. */
function remove({ name, member }: Place, record: ManagedRecord): Action {
  const memberId = hexId(member!.ID);
  if (record.removing?.memberId === memberId)
    return { kind: "change", change: { type: "remove", id: member!.ID } };
  const departed = [...record.departed.filter((other) => other !== name), name].slice(-departedMax);
  return { kind: "update", record: { ...record, departed, removing: { name, memberId } } };
}
