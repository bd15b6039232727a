/** The metric of conditions. It has no texts, because /metrics needs no login. */
import { type ClusterCondition, outcomes, worstOutcomes } from "../service/status/conditions/list";
import { exportSamples } from "./component-metrics";
import type { Metrics } from "./metrics";

export function showConditions({ catalogue }: Metrics, list: () => readonly ClusterCondition[]): void {
  exportSamples(catalogue, "keelson_condition", () =>
    worstOutcomes(list()).flatMap(({ name, outcome }) =>
      outcomes.map((state) => ({ labels: { name, state }, value: Number(state === outcome) })),
    ),
  );
}
