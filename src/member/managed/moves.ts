/**
 * Below feature level 9 there are no receipts, so this file keeps the protection of release 0.7.0. It excludes the data
 * directory that a member leaves behind when it is copied to another address, and nothing else.
 *
 * After a move, the leader records a log entry that the member has acknowledged at its new address. The old directory
 * lacks that entry, so every member that has applied the record rejects it in the handshake, even without a leader.
 */
import { receiptsLevel } from "../../base/feature-level";
import { hexId, type MemberId } from "../../base/ids";
import type { Receipt } from "../../consensus/types";
import type { ManagedRecord, Move } from "../../state/managed-record";
import { endsBefore } from "../membership/receipts";
import type { LogEnd } from "../ports";
import { type Facts, formerAddresses, type Update } from "./facts";
import type { JoinRequest, Waiting } from "./protocol";

type MoveFacts = Pick<Facts, "record" | "members" | "featureLevel" | "lastIndex" | "receiptOf" | "machineOf">;

/** Returns the record with the next change of its moves, or undefined if they are up to date. */
export function newMoves(facts: MoveFacts): Update | undefined {
  if (facts.featureLevel >= receiptsLevel) return undefined;
  const { record, members } = facts;
  const known = record.moves ?? [];
  const moves = members.flatMap(({ ID, name, peerURLs }): Move | [] => {
    const [memberId, peerUrl] = [hexId(ID), peerURLs[0]!];
    const move = known.find((one) => one.memberId === memberId);
    // An operator may register the new URL before moving the data, so a change of machine also counts as a move.
    const machine = facts.machineOf(ID) ?? move?.machine;
    if (move?.peerUrl === peerUrl && move.machine === machine) return confirmed(move, facts.receiptOf(ID));
    // This also matches a replacement with the same name. That is harmless, because the old machine has another id.
    const hadOtherAddress = record.addresses?.some((one) => one.name === name && one.peerUrl !== peerUrl);
    if (move === undefined && hadOtherAddress !== true) return [];
    return { ...move, memberId, peerUrl, machine, awaitedIndex: facts.lastIndex + 1 };
  });
  return Bun.deepEquals(moves, known) ? undefined : { record: { ...record, moves } };
}

/** An entry from before the move proves nothing, because the old directory may have it too. */
function confirmed(move: Move, acknowledged: Receipt | undefined): Move {
  const { awaitedIndex, ...rest } = move;
  if (awaitedIndex === undefined || acknowledged === undefined) return move;
  return acknowledged.index < awaitedIndex ? move : { ...rest, acknowledged };
}

/**
 * Whether a log that ends at `end` lacks the entry that member `id` acknowledged after its last recorded move. This stays
 * true at level 9, so the protection has no gap before the first receipts.
 */
export function predatesMove(record: ManagedRecord | undefined, id: MemberId, end: LogEnd): boolean {
  return endsBefore(end, record?.moves?.find(({ memberId }) => memberId === hexId(id))?.acknowledged);
}

/**
 * Keeps old data at a member's former address from replacing that member, which `holder` describes. Applicants of later
 * releases than 0.7.0 check this themselves (`bootstrap/managed/copies.ts`).
 */
export function leftBehindObstacle(holder: string, request: JoinRequest, facts: Facts): Waiting | undefined {
  const { name, peerUrls, clusterId } = request;
  const hasData = clusterId !== undefined;
  if (facts.featureLevel >= receiptsLevel || !hasData) return undefined;
  if (!formerAddresses(facts).some((one) => one.name === name && peerUrls.includes(one.peerUrl)))
    return undefined;
  const message =
    `${holder} has the same name, and this data was left at its previous address; stop this process. ` +
    "If that member is lost, move this data directory aside and restart";
  return { reason: "duplicate", message };
}
