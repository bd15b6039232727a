/** Leader priorities in the simulator: the options of each host, and whether leadership has settled. */
import type { Member, MemberOptions } from "../../src/member/member";
import type { SimulationOptions } from "./options";

/** Shorter than in production, so that transfers happen between the faults. */
const priorityStableMs = 500;

/** After healing: the longest abstention and back-off, one after the other, for two transfers and a slow clock. */
export const settleMs = 300 * priorityStableMs;

export function priorityOptions({ priorities }: SimulationOptions, position: number): Partial<MemberOptions> {
  if (priorities.length === 0) return {};
  return { leaderPriority: priorities[position % priorities.length]!, priorityStableMs };
}

export function leadsWithHighestPriority(members: readonly (Member | undefined)[]): boolean {
  const voters = members.filter((member) => member !== undefined && !member.view.isLearner);
  const highest = Math.max(...voters.map((voter) => voter!.options.leaderPriority ?? 0));
  return voters.some((voter) => voter!.view.isLeader && (voter!.options.leaderPriority ?? 0) === highest);
}
