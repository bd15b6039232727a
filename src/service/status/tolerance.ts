/** How many voters can be lost, given the connections between them. */
import { spareOf } from "../../base/domain/majority";
import { type JudgedMember, named } from "./verdict-types";

type Voter = Pick<JudgedMember, "id" | "name" | "uptimeMs" | "roundTripsMs">;

/** A member that has just started is still connecting, and the others' reports may be older than its start. */
const connectingMs = 10_000;

/** `answering` are those of the `total` voters that can vote now. `cause` is set if connections lower `spare`. */
export function toleranceOf(answering: readonly Voter[], total: number): { spare: number; cause?: string } {
  const settled = answering.filter(({ uptimeMs = 0 }) => uptimeMs >= connectingMs);
  const lacks = (from: Voter, to: Voter) => from !== to && from.roundTripsMs?.[to.id] === undefined;
  const cuts = settled.map((one) => settled.filter((other) => lacks(one, other) || lacks(other, one)));
  // After k failures, one of the k + 1 best connected voters is left. It must still reach a quorum to be elected.
  const counts = answering.map((_, at) => cuts[at]?.length ?? 0).sort((a, b) => a - b);
  const most = spareOf(answering.length, total);
  const spare = Math.max(
    0,
    counts.findLastIndex((count, lost) => count + lost <= most),
  );
  if (spare >= most) return { spare: most };
  const at = cuts.findIndex(({ length }) => length === counts.at(-1));
  return {
    spare,
    cause: `The connection between ${named([settled[at]!])} and ${named(cuts[at]!)} is down, which can prevent an election.`,
  };
}
