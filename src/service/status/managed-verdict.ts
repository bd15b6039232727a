/** What managed mode adds to the verdict, and its advice where the manual procedure would be wrong. */
import { isMajority } from "../../base/domain/majority";
import { plural } from "../../base/text/format";
import { idleText, spentForceText } from "../../member/managed/lost-quorum";
import type { IdlePeer } from "../../member/managed/protocol";
import { addingIn, type ManagedState, waitText } from "../managed/state";
import { type Deployment, hasPods, recoveryAdvice } from "../deployment/advice";
import { type JudgedMember, named, type Remedies } from "./verdict-types";

/** Managed mode's part of the verdict. */
export interface ManagedFindings {
  /** Most severe first. */
  readonly concerns: { readonly kind: "degraded" | "at-risk"; readonly sentence: string }[];
  /** What is waiting, and what to do about it. */
  readonly advice: readonly string[];
}

export function startAdvice(deployment: Deployment, down: readonly JudgedMember[]): string {
  if (deployment === "demo") return `Type "start" in the terminal of the demo to start ${named(down)}`;
  if (deployment === "systemd") return `Start the keelson service on ${named(down)}`;
  return hasPods(deployment) ? `Check why the pods are not running (${named(down)})` : `Start ${named(down)}`;
}

/** Advice for a StatefulSet that was scaled down directly. Empty unless only the last pods are down. */
function loweredAdvice(
  { members }: ManagedState,
  deployment: Deployment,
  down: readonly JudgedMember[],
): string[] {
  const left = members.length - down.length;
  const areLast = members.slice(left).every(({ name }) => down.some((member) => member.name === name));
  if (!hasPods(deployment) || down.length === 0 || left <= 0 || !areLast) return [];
  const scaler = deployment === "helm" ? "Helm" : "keelson scale";
  const scale = deployment === "helm" ? "set the Helm value replicas to" : "run keelson scale";
  const fix = isMajority(left, members.length)
    ? `: increase it again, or ${scale} ${left} to remove ${named(down)}`
    : `. Set the count back to ${members.length}, and then scale down with ${scaler}`;
  return [`If the replica count was reduced without ${scaler}, no data is lost${fix}.`];
}

export function idlePeersIn(managed: ManagedState | undefined): readonly IdlePeer[] {
  return managed?.waiting.find(({ idlePeers }) => idlePeers?.length)?.idlePeers ?? [];
}

/** `survivor` is the member that makes the verdict. */
export function lostQuorumRemedies(
  managed: ManagedState | undefined,
  deployment: Deployment,
  unreachable: readonly JudgedMember[],
  survivor: string,
  isForceSpent = false,
): Remedies {
  const { waiting = [], voters = 1 } = managed ?? {};
  const idle = idlePeersIn(managed);
  const down = unreachable.filter(({ name }) => !idle.some((peer) => peer.name === name));
  const safe = idle.length === 0 ? [] : [`${idleText(idle)}.`];
  if (down.length > 0 && isMajority(voters - idle.length, voters))
    safe.unshift(
      `${startAdvice(deployment, down)}, or fix the network if they are running; writes then resume if they still have their data.`,
    );
  // Forcing this member would revive a cluster that has been replaced.
  const other = waiting.find(({ reason }) => reason === "other-cluster");
  if (other !== undefined) return { safe: [...safe, waitText(other)] };
  const spent = waiting.find(({ cause }) => cause === "force-spent");
  if (spent?.member !== undefined) return { safe: [...safe, `${spentForceText(spent.member)}.`] };
  if (isForceSpent) return { safe: [...safe, `${spentForceText(survivor, "--force-new-cluster")}.`] };
  // The demo sets its members' flags itself.
  if (deployment === "demo") return { safe };
  const forced = recoveryAdvice(deployment, survivor);
  if (managed === undefined) return { safe, forced };
  safe.push(...loweredAdvice(managed, deployment, down));
  return { safe, forced: `Quorum loss is never repaired automatically. ${forced}` };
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
  const hasMachines = deployment === "managed" || deployment === "systemd";
  const ifLost = ` If the machine is lost, run keelson managed replace ${stopped.length === 1 ? named(stopped) : "NAME"} NEW_NAME.`;
  return [
    `${startAdvice(deployment, stopped)}. A member with lost or damaged data is repaired automatically once it is running; if it stays unreachable, its log says why.${hasMachines ? ifLost : ""}`,
    ...(managed.isShrinking ? [] : loweredAdvice(managed, deployment, stopped)),
  ];
}

export function managedFindings(managed: ManagedState): ManagedFindings {
  const { size, voters, isPaused, isShrinking, members, waiting } = managed;
  const concerns: ManagedFindings["concerns"] = [];
  // Skip reasons that the pause concern below, `downAdvice` or `unmanagedMembers` already reports.
  const reported = new Set(["paused", "unreachable", ...(size === undefined ? [] : ["not-managed"])]);
  const advice = waiting
    .filter(({ reason, member }) => member !== undefined || !reported.has(reason))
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
