/** Presents the list of conditions as findings. */
import { type ClusterCondition, grouped, outcomeOf, sentenceOf } from "../conditions/list";
import type { Finding } from "./findings";

const states = {
  failed: "warn",
  overdue: "warn",
  warning: "warn",
  "not-checked": "unknown",
  verified: "ok",
} as const;

/** Every problem is a finding. A condition without problems gets one finding, from its weakest evidence. */
export function conditionFindings(conditions: readonly ClusterCondition[]): Finding[] {
  return [...Map.groupBy(conditions, ({ name }) => name)].flatMap(([check, all]) => {
    const findings = grouped(all).map((group): Finding => {
      const { remedy } = group[0]!;
      const state = states[outcomeOf(group[0]!)];
      return { check, state, text: sentenceOf(group), ...(remedy !== undefined && { fix: remedy }) };
    });
    return findings.filter(({ state }, at) => at === 0 || state === "warn");
  });
}
