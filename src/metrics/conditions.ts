/** The metric of conditions. It has no texts, because /metrics needs no login. */
import type { Condition } from "../base/domain/condition";
import { isAboutAvailability } from "../base/domain/condition-table";
import { outcomes, worstOutcomes } from "../service/status/conditions/list";
import { exportSamples } from "./component-metrics";
import type { Metrics } from "./metrics";

export function conditionSamples(conditions: readonly Condition[]) {
  return worstOutcomes(conditions).flatMap(({ name, outcome }) =>
    outcomes.map((state) => ({ labels: { name, state }, value: Number(state === outcome) })),
  );
}

export function showConditions({ catalogue }: Metrics, list: () => readonly Condition[]): void {
  exportSamples(catalogue, "keelson_condition", () =>
    conditionSamples(list().filter((one) => !isAboutAvailability(one))),
  );
  exportSamples(catalogue, "keelson_availability_condition", () =>
    conditionSamples(list().filter(isAboutAvailability)),
  );
}
