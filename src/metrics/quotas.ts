/** The metrics of quotas. No label names a prefix or a user: there may be thousands, and /metrics needs no login. */
import { limitNames, replicatedPoolNames } from "../base/domain/quota";
import type { Member } from "../member/member";
import { quotaStates } from "../member/quotas/monitor";
import { exportCounters, exportSamples } from "./component-metrics";
import type { Metrics } from "./metrics";

export function showQuotas({ catalogue }: Metrics, { quotas, quotaMonitor }: Member): void {
  exportSamples(catalogue, "keelson_quotas", () =>
    quotaStates.map((state) => ({ labels: { state }, value: quotaMonitor.counts[state] })),
  );
  exportSamples(catalogue, "keelson_quota_usage_ratio_max", () =>
    limitNames.map((limit) => ({ labels: { limit }, value: quotaMonitor.highestRatios[limit] ?? 0 })),
  );
  const refused = exportCounters(catalogue, "keelson_quota_refused_requests_total");
  const tolerated = exportCounters(catalogue, "keelson_quota_warned_requests_total");
  for (const limit of [...limitNames, ...replicatedPoolNames]) refused.of(limit);
  for (const limit of limitNames) tolerated.of(limit);
  quotas.onExcess((limit, isRefused) => (isRefused ? refused : tolerated).of(limit).inc());
}
