/** The preview of adding, removing or replacing a member by name. The leader decides again when it is requested. */
import { type Facts, isExcluded, votersOf } from "../../member/managed/facts";
import { decideChange, intendedNames } from "../../member/managed/named-change";
import type { NamedChange } from "../../member/managed/protocol";
import { deploymentOf, hasPods, replicasAdvice } from "../deployment/advice";
import { finishTasks, type MachineTask, startTasks } from "./machine-tasks";
import type { Model } from "./new-members";
import { downNames, type ScalePlan, sizeWarnings, waitText } from "./state";

type Membership = Pick<Facts, "record" | "members">;

export interface ChangePlan extends Omit<ScalePlan, "adds"> {
  /** The intended size when all requested changes are complete. */
  readonly size: number;
  /** The number of voters after this change. Unlike `size`, it does not count places that remain free. */
  readonly voters: number;
  /** The voters that are gone by then. */
  readonly removes: readonly string[];
  /** Whether the old member is removed before its replacement joins. */
  readonly removesFirst: boolean;
  /** What to do so that the new member starts. */
  readonly start: readonly MachineTask[];
  /** What to do when the change is complete. */
  readonly finish: readonly MachineTask[];
  readonly refusal: string | undefined;
}

/** A new name becomes part of a peer URL. A name that the cluster already knows may have any form. */
export function nameProblem(name: string, facts: Membership): string | undefined {
  const isKnown = isExcluded(facts.record, name) || intendedNames(facts).includes(name);
  const similar = intendedNames(facts).find((other) => other.toLowerCase() === name.toLowerCase());
  if (!isKnown && similar !== undefined)
    return `Invalid name: it differs only in case from the member ${similar}.`;
  if (isKnown || /^[a-z\d][\w-]{0,62}$/i.test(name)) return undefined;
  return "Invalid name: use the machine's host name without its domain, such as db-4.";
}

/** The members and the size that remain when all requested changes are complete. */
function outcomeOf({ record, members }: Membership) {
  const replaced = (record.expected ?? []).flatMap(({ replaces }) => replaces ?? []);
  const staying = members.filter(({ name }) => !isExcluded(record, name) && !replaced.includes(name));
  return { members: staying, size: record.size - replaced.length };
}

/** The record must already contain the change. */
export function tasksOf(
  { add, remove }: NamedChange,
  facts: Membership,
  model: Model,
): Pick<ChangePlan, "start" | "finish"> {
  const { members, size } = outcomeOf(facts);
  const started = members.filter(({ name }) => name !== "");
  const others = started.filter(({ name }) => name !== add);
  // With only itself in --peers, the replacement of a single member would form a cluster of its own.
  const joined =
    others.length > 0 ? { members: others, size } : { members: votersOf(facts), size: Math.max(2, size) };
  const leaving = facts.members.filter((member) => !members.includes(member));
  const hasJoined = add === undefined || others.length < started.length;
  const isRepair = add === remove;
  return {
    start:
      add === undefined || (hasJoined && !isRepair)
        ? []
        : startTasks({ ...model, ...joined, leaving }, add, isRepair),
    finish: hasJoined && !isRepair ? finishTasks({ ...model, members: started, size }, remove, add) : [],
  };
}

export function planChange(
  change: NamedChange,
  facts: Membership & Pick<Facts, "isConnected" | "quorumProblem">,
  model: Model,
): ChangePlan {
  const { add, remove } = change;
  const decided = decideChange(change, facts);
  const after = "record" in decided ? { ...facts, record: decided.record } : facts;
  const outcome = outcomeOf(after);
  const previousSize = outcomeOf(facts).size;
  const growth = Number(add !== undefined) - Number(remove !== undefined);
  const size = "record" in decided ? outcome.size : previousSize + growth;
  const staying = outcome.members.filter(({ name }) => name !== remove);
  const successors = (after.record.expected ?? []).flatMap(({ name, replaces }) => (replaces ? name : []));
  const kept = votersOf({ members: staying }).map(({ name }) => name);
  const joining = new Set([...successors, ...(add ? [add] : [])].filter((name) => !kept.includes(name)));
  const refusal = podRefusal(change, model, size) ?? ("reason" in decided ? waitText(decided) : undefined);
  return {
    size,
    previousSize,
    voters: kept.length + joining.size,
    removes: votersOf(facts).flatMap((voter) => (staying.includes(voter) ? [] : voter.name)),
    removesFirst: remove !== undefined && isExcluded(after.record, remove),
    down: downNames(staying, facts.isConnected),
    isPaused: facts.record.isPaused,
    warnings: refusal !== undefined || size === previousSize ? [] : sizeWarnings(size, previousSize),
    ...(refusal === undefined ? tasksOf(change, after, model) : { start: [], finish: [] }),
    refusal,
  };
}

function podRefusal({ add, remove }: NamedChange, { settings }: Model, size: number): string | undefined {
  const deployment = deploymentOf(settings);
  if (!hasPods(deployment) || add === remove || size === 0) return undefined;
  const scale = deployment === "helm" ? "" : `Run \`keelson scale ${size}\`. `;
  const isReplacement = add !== undefined && remove !== undefined;
  const fix = isReplacement
    ? `Replace ${remove} under the same name.`
    : scale + replicasAdvice(deployment, size);
  return `A StatefulSet adds and removes only its last pods. ${fix}`;
}
