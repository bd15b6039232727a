/**
 * Excludes the data directory that a member leaves behind when it is copied to another address. That directory has the
 * member's id, so it could vote, and form a majority that lacks acknowledged writes.
 *
 * After a move, the leader records a log entry that the member has acknowledged at its new address. The old directory
 * lacks that entry, so every member that has applied the record rejects it in the handshake, even without a leader.
 */
import { hexId, type MemberId } from "../../base/ids";
import type { ManagedRecord, Move } from "../../state/managed-record";
import type { LogEnd } from "../ports";
import type { Facts, Update } from "./facts";
import type { Acknowledged } from "./protocol";

type MoveFacts = Pick<Facts, "record" | "members" | "lastIndex" | "acknowledgedBy" | "machineOf">;

/** Returns the record with the next change of its moves, or undefined if they are up to date. */
export function newMoves(facts: MoveFacts): Update | undefined {
  const { record, members } = facts;
  const known = record.moves ?? [];
  const moves = members.flatMap(({ ID, name, peerURLs }): Move | [] => {
    const [memberId, peerUrl] = [hexId(ID), peerURLs[0]!];
    const move = known.find((one) => one.memberId === memberId);
    // An operator may register the new URL before moving the data, so a change of machine also counts as a move.
    const machine = facts.machineOf(ID) ?? move?.machine;
    if (move?.peerUrl === peerUrl && move.machine === machine)
      return confirmed(move, facts.acknowledgedBy(ID));
    // This also matches a replacement with the same name. That is harmless, because the old machine has another id.
    const hadOtherAddress = record.addresses?.some((one) => one.name === name && one.peerUrl !== peerUrl);
    if (move === undefined && hadOtherAddress !== true) return [];
    return { ...move, memberId, peerUrl, machine, awaitedIndex: facts.lastIndex + 1 };
  });
  return Bun.deepEquals(moves, known) ? undefined : { record: { ...record, moves } };
}

/** An entry from before the move proves nothing, because the old directory may have it too. */
function confirmed(move: Move, acknowledged: Acknowledged | undefined): Move {
  const { awaitedIndex, ...rest } = move;
  if (awaitedIndex === undefined || acknowledged?.term === undefined) return move;
  const { index, term } = acknowledged;
  return index < awaitedIndex ? move : { ...rest, acknowledged: { index, term } };
}

/**
 * Whether a log that ends at `end` lacks the entry that member `id` acknowledged after its last move. That entry is
 * committed, so the member's own log never loses it.
 */
export function predatesMove(record: ManagedRecord | undefined, id: MemberId, end: LogEnd): boolean {
  const entry = record?.moves?.find(({ memberId }) => memberId === hexId(id))?.acknowledged;
  // An old log can be longer, if it ends with entries that a later leader has replaced.
  return entry !== undefined && (end.term < entry.term || end.index < entry.index);
}
