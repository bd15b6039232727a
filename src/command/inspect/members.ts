/** The names, roles and states of the members in a cluster's report. */
import { roleLabels, stateLabels, stateTones } from "../../service/status/member-state";
import type { MemberReport } from "../../service/status/report";
import type { Style } from "../framework/output";
import { safe } from "./screen";

type Named = Pick<MemberReport, "name" | "id">;

export const nameOf = ({ name, id }: Named): string => safe(name || id);

export function nameOfId({ members }: { readonly members: readonly Named[] }, id: string): string {
  return nameOf(members.find((member) => member.id === id) ?? { name: "", id });
}

/** Releases up to 0.2.0 do not report a role. A newer release may report one that is unknown here. */
export function roleText({ id, learner, role, figures }: MemberReport, leader: string | null): string {
  // An unreachable member may be the leader on the other side of a partition.
  if (leader === null && !learner && figures === null) return "Unknown";
  const found = role ?? (learner ? "learner" : id === leader ? "leader" : "follower");
  return roleLabels[found] ?? safe(found);
}

/** Releases up to 0.2.0 report too little to tell a member that is in sync from one that is not. */
function stateOf({ name, state, figures }: MemberReport): MemberReport["state"] {
  return state ?? (figures !== null ? undefined : name === "" ? "not-started" : "unreachable");
}

export function stateText(member: MemberReport): string {
  const state = stateOf(member);
  return state === undefined ? "-" : (stateLabels[state] ?? safe(state));
}

/** Undefined if there is nothing wrong with the member. */
export function stateStyle(member: MemberReport): Style | undefined {
  const styles = { ok: undefined, muted: "dim", warn: "yellow", bad: "red" } as const;
  return styles[stateTones[stateOf(member) ?? "in-sync"]];
}
