/** Assembles distributed tracing for one member. The server loads this file only if tracing is enabled. */
import type { TracedCall } from "../api/call";
import type { Logger } from "../base/log";
import { systemClock } from "../base/system";
import { OtlpClient } from "../client/otlp-client";
import type { TracingSettings } from "../config/server-options";
import type { Catalogue } from "../metrics/catalogue";
import { exportCounters } from "../metrics/component-metrics";
import { dropReasons, Exporter, type SpanCounts } from "./exporter";
import { Sampling } from "./sampling";
import { Tracer } from "./tracer";

/** The default of OpenTelemetry's exporters. */
const exportTimeoutMs = 10_000;

interface MemberParts {
  readonly memberName: string;
  readonly log: Logger;
  readonly catalogue: Catalogue;
  readonly isStranger: (call: TracedCall) => boolean;
}

export function createTracer(
  { collectorUrl, samplesPerMillion, resource }: TracingSettings,
  { memberName, log, catalogue, isStranger }: MemberParts,
): Tracer {
  const counts = countsIn(catalogue);
  const exporter = new Exporter({
    client: new OtlpClient(collectorUrl, exportTimeoutMs),
    resource: { ...resource, "keelson.member.name": memberName },
    clock: systemClock,
    counts,
    warn: (message, fields) => log.warn(message, { collector: collectorUrl, ...fields }),
  });
  log.info("distributed tracing is enabled", { collector: collectorUrl, samplesPerMillion });
  return new Tracer({
    sampling: new Sampling(samplesPerMillion),
    exporter,
    counts,
    clock: systemClock,
    isStranger,
  });
}

function countsIn(catalogue: Catalogue): SpanCounts {
  const exported = exportCounters(catalogue, "keelson_tracing_exported_spans_total").of();
  const dropped = exportCounters(catalogue, "keelson_tracing_dropped_spans_total");
  for (const reason of dropReasons) dropped.of(reason);
  return {
    exported: (spans) => exported.inc(spans),
    dropped: (reason, spans) => dropped.of(reason).inc(spans),
  };
}
