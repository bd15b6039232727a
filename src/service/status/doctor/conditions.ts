/** Presents the list of conditions as findings. */
import { type ClusterCondition, isProblem, sentenceOf, shownGroups } from "../conditions/list";
import { fail, type Finding, ok, unknown, warn } from "./findings";

export function conditionFindings(conditions: readonly ClusterCondition[]): Finding[] {
  return shownGroups(conditions).map((group) => {
    const { name, state, critical, remedy = "" } = group[0]!;
    if (isProblem(group[0]!)) return (critical === true ? fail : warn)(name, sentenceOf(group), remedy);
    return (state === "verified" ? ok : unknown)(name, sentenceOf(group));
  });
}
