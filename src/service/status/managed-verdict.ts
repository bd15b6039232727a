/** What managed mode adds to the verdict, and its advice where the manual procedure would be wrong. */
import { plural } from "../../base/text/format";
import { addingIn, type ManagedState, waitText } from "../managed/state";
import { type Deployment, hasPods, recoveryAdvice, startAdvice } from "./advice";
import { type JudgedMember, named, type Remedies } from "./verdict-types";

interface Concern {
  readonly kind: "degraded" | "at-risk";
  readonly sentence: string;
}

/** Managed mode's part of the verdict. */
export interface ManagedFindings {
  /** Most severe first. */
  readonly concerns: readonly Concern[];
  /** What is waiting, and what to do about it. */
  readonly advice: readonly string[];
}

/** The number of members that still run, if the others are those that lowering the replicas would stop. */
function replicasLeft(
  { members }: ManagedState,
  deployment: Deployment,
  down: readonly JudgedMember[],
): number | undefined {
  if (!hasPods(deployment)) return undefined;
  const left = members.length - down.length;
  const areLast = members.slice(left).every(({ name }) => down.some((member) => member.name === name));
  return left > 0 && areLast ? left : undefined;
}

const scaler = (deployment: Deployment): string => (deployment === "helm" ? "Helm" : "keelson scale");

/** `survivor` is the member that makes the verdict. */
export function lostQuorumRemedies(
  managed: ManagedState | undefined,
  deployment: Deployment,
  down: readonly JudgedMember[],
  survivor: string,
): Remedies {
  const recovery: Remedies =
    managed === undefined
      ? { safe: [], forced: recoveryAdvice(deployment, survivor) }
      : managedRecovery(managed, deployment, down, survivor);
  const start = `${startAdvice(deployment, named(down))}, or fix the network if they are running; writes then resume.`;
  return { ...recovery, safe: [...(down.length === 0 ? [] : [start]), ...recovery.safe] };
}

function managedRecovery(
  managed: ManagedState,
  deployment: Deployment,
  down: readonly JudgedMember[],
  survivor: string,
): Remedies {
  // Forcing this member would revive a cluster that has been replaced, or has no effect because the flag is still set.
  const other = managed.waiting.find(
    ({ reason, message }) => reason === "other-cluster" || message.includes("has already taken effect"),
  );
  if (other !== undefined) return { safe: [waitText(other)] };
  // The demo sets its members' flags itself.
  if (deployment === "demo") return { safe: [] };
  const lowered =
    `If the replica count was reduced without ${scaler(deployment)}, no data is lost. Set the count back to ` +
    `${managed.members.length}, and then scale down with ${scaler(deployment)}.`;
  return {
    safe: replicasLeft(managed, deployment, down) === undefined ? [] : [lowered],
    forced: `Quorum loss is never repaired automatically. ${recoveryAdvice(deployment, survivor)}`,
  };
}

/** For members that are down while the cluster has a quorum. */
export function downAdvice(
  managed: ManagedState,
  deployment: Deployment,
  down: readonly JudgedMember[],
): string[] {
  // A member that has asked for its repair is running already, and one that is being removed is not needed.
  const stopped = down.filter(
    ({ name }) =>
      !managed.waiting.some(({ member }) => member === name) &&
      managed.members.some((place) => place.name === name && place.state === "voter"),
  );
  if (stopped.length === 0) return [];
  const left = managed.isShrinking ? undefined : replicasLeft(managed, deployment, stopped);
  const lowered =
    `If the replica count was reduced without ${scaler(deployment)}, no data is lost: increase it again, or ` +
    `${deployment === "helm" ? `set the Helm value replicas to ${left}` : `run keelson scale ${left}`} to remove ${named(stopped)}.`;
  return [
    `${startAdvice(deployment, named(stopped))}. A member with lost or damaged data is repaired automatically once it is running.`,
    ...(left === undefined ? [] : [lowered]),
  ];
}

export function managedFindings(managed: ManagedState): ManagedFindings {
  const { size, voters, isPaused, isShrinking, members, waiting } = managed;
  const concerns: Concern[] = [];
  const advice = waiting
    // The concern about the pause, and `downAdvice`, say these already.
    .filter(({ reason, member }) => member !== undefined || (reason !== "paused" && reason !== "unreachable"))
    .map((wait) => waitText(wait).replaceAll("`", ""));
  if (size === undefined) {
    if (waiting.some(({ reason }) => reason === "size-mismatch"))
      concerns.push({
        kind: "at-risk",
        sentence: "Managed mode cannot start, so automatic repair is disabled.",
      });
    return { concerns, advice };
  }
  if (voters + addingIn(managed) < size) {
    const repaired = members.find(({ state }) => state === "repairing");
    const cause = repaired === undefined ? "" : `; ${repaired.name} is being repaired`;
    concerns.push({
      kind: "degraded",
      sentence: `The cluster has ${voters} of ${size} intended voting members${cause}.`,
    });
  }
  if (waiting.some(({ reason }) => reason === "not-managed"))
    concerns.push({ kind: "at-risk", sentence: "Managed mode is not active on the leader." });
  if (isPaused) {
    concerns.push({
      kind: "at-risk",
      sentence: "Managed mode is paused: automatic repair and scaling are disabled.",
    });
    if (!waiting.some(({ reason, member }) => reason === "paused" && member !== undefined))
      advice.push("Run keelson managed resume to continue.");
  }
  const leaving = members.filter(({ state }) => state === "leaving").map(({ name }) => name);
  if (leaving.some((name) => managed.excluded.includes(name))) advice.push(`Removing ${leaving.join(", ")}.`);
  else if (leaving.length > 0) advice.push(`Scaling to ${size} removes ${leaving.join(", ")}.`);
  else if (voters > size && !isShrinking)
    advice.push(
      `The cluster has ${plural(voters, "voting member")}, but its intended size is ${size}: run keelson scale.`,
    );
  return { concerns, advice };
}
