/**
 * Keeps a copy of a member's data from displacing the member. Both checks ask who responds at the member's own peer URL.
 * Neither protects acknowledged writes: consensus does that (R18).
 */
import type { Waiting } from "../../member/managed/protocol";
import { callBacksAt, incarnationsAt } from "./call-back";
import type { NodeIo } from "./io";
import type { Hello } from "./messages";
import type { PeerSurvey } from "./survey";
import type { VolumeNote } from "./volume";

function storedUrlOf({ member, members, founded }: VolumeNote): string | undefined {
  return (members ?? founded?.founders)?.find(({ name }) => name === member?.name)?.peerUrls[0];
}

/**
 * A clone often resolves the original's host name to itself. So if this process has found itself at its stored address,
 * the result has the process that the other members find there instead.
 */
export async function asSeenByPeers(
  note: VolumeNote,
  incarnation: string,
  survey: PeerSurvey,
  { io, timeoutMs }: { readonly io: NodeIo; readonly timeoutMs: number },
): Promise<PeerSurvey> {
  const url = storedUrlOf(note);
  if (url === undefined || survey.answers.get(url)?.incarnation !== incarnation) return survey;
  const isWitness = ({ cluster }: Hello): boolean =>
    cluster !== undefined && cluster.id === note.member?.clusterId;
  const witnessUrls = [...survey.answers].filter(([, hello]) => isWitness(hello)).map(([at]) => at);
  const found = await callBacksAt(url, witnessUrls, io, timeoutMs);
  const other = found.find(({ hello }) => hello !== undefined && hello.incarnation !== incarnation)?.hello;
  return other === undefined ? survey : { ...survey, answers: new Map(survey.answers).set(url, other) };
}

/**
 * The refusal for a process whose member is running or starting elsewhere, at the address that the volume has stored. The
 * peers would take this process for the original at a new address, and disconnect the original.
 */
export function copyRefusal(
  note: VolumeNote,
  incarnation: string,
  { answers }: PeerSurvey,
): Waiting | undefined {
  const storedUrl = storedUrlOf(note);
  const original = storedUrl === undefined ? undefined : answers.get(storedUrl);
  if (original === undefined || original.incarnation === incarnation) return undefined;
  // A repair changes the member's id, but not the volume's.
  const hasSameData = original.memberId === note.member?.memberId || original.volumeId === note.volumeId;
  const isActive = original.cluster !== undefined || original.isStarting === true;
  if (!hasSameData || !isActive) return undefined;
  const message =
    `the data directory was copied from ${original.name}, which is running at ${original.peerUrls.join(", ")}; ` +
    "to join the cluster, move it aside and restart with a unique --name";
  return { reason: "duplicate", message };
}

/**
 * Why a process with outdated data must not replace the member that is registered at `peerUrl`. A restored volume is found
 * at that address. Anywhere else, it is a machine that the member has left, and the member may only be restarting.
 */
export async function oldMachineObstacle(
  self: { readonly name: string; readonly incarnation: string },
  peerUrl: string,
  witnessUrls: readonly string[],
  io: NodeIo,
): Promise<Waiting | undefined> {
  const reached = await incarnationsAt(peerUrl, witnessUrls, io);
  if (reached.length > 0 && reached.every((incarnation) => incarnation === self.incarnation))
    return undefined;
  const message =
    `${self.name} is registered at ${peerUrl}, where the other members do not reach this process. If this is a ` +
    `machine that ${self.name} has left, stop it. To make it ${self.name} again, move its data directory aside and restart`;
  return { reason: "duplicate", message };
}
