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

/** A newer release may report a role that is unknown here. */
export function roleText({ learner, role, figures }: MemberReport, leader: string | null): string {
  // An unreachable member may be the leader on the other side of a partition.
  if (leader === null && !learner && figures === null) return "Unknown";
  return roleLabels[role!] ?? safe(role!);
}

export const stateText = ({ state }: MemberReport): string => stateLabels[state!] ?? safe(state!);

/** Undefined if there is nothing wrong with the member. */
export function stateStyle({ state }: MemberReport): Style | undefined {
  const styles = { ok: undefined, muted: "dim", warn: "yellow", bad: "red" } as const;
  return styles[stateTones[state!]];
}
