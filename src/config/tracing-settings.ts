/**
 * Reads the settings of distributed tracing. A member can serve without tracing, so a bad value only causes a warning.
 */
import { attempt } from "../base/attempt";
import { socketProblemOf } from "../base/net/socket-url";
import { type FlagName, flagOf, type FlagValues } from "./flags";
import type { TracingSettings } from "./server-options";

const dependentFlags = [
  "distributed-tracing-address",
  "distributed-tracing-service-name",
  "distributed-tracing-instance-id",
  "distributed-tracing-sampling-rate",
] as const;
const million = 1_000_000;
const resourceVariable = "OTEL_RESOURCE_ATTRIBUTES";
/** The other variables that change how etcd exports traces. */
const unsupportedVariable = /^OTEL_(?:EXPORTER_OTLP_|BSP_|SPAN_|ATTRIBUTE_|SEMCONV_)/;

export function readTracingSettings(
  values: FlagValues,
  environment: Readonly<Record<string, string | undefined>>,
  shown: (name: FlagName) => string,
  warnings: string[],
): TracingSettings | undefined {
  if (!values["enable-distributed-tracing"]) {
    const given = dependentFlags.find((name) => String(values[name]) !== flagOf(name).fallback);
    if (given !== undefined)
      warnings.push(`${shown(given)} has no effect without --enable-distributed-tracing`);
    return undefined;
  }
  const collectorUrl = collectorUrlOf(values["distributed-tracing-address"].trim());
  if (collectorUrl === undefined) {
    warnings.push(
      `distributed tracing is disabled: ${shown("distributed-tracing-address")} must be host:port or unix:///path, ` +
        "such as localhost:4317; TLS, credentials and URL paths are not supported",
    );
    return undefined;
  }
  const rate = values["distributed-tracing-sampling-rate"];
  if (rate > million)
    warnings.push(
      `${shown("distributed-tracing-sampling-rate")}: ${rate} exceeds the maximum; using ${million}`,
    );
  for (const [name, value] of Object.entries(environment))
    if (value && unsupportedVariable.test(name))
      warnings.push(
        `${name} has no effect: the only supported OpenTelemetry variable is ${resourceVariable}`,
      );
  const instanceId = values["distributed-tracing-instance-id"];
  return {
    collectorUrl,
    samplesPerMillion: Math.min(rate, million),
    resource: {
      ...resourceAttributesIn(environment[resourceVariable] ?? "", warnings),
      "service.name": values["distributed-tracing-service-name"],
      ...(instanceId !== "" && { "service.instance.id": instanceId }),
    },
  };
}

/** Accepts the target names of gRPC that etcd accepts, and an http URL. As in gRPC, the default port is 443. */
function collectorUrlOf(address: string): string | undefined {
  const path = /^unix:(?:\/\/)?(.*)$/s.exec(address)?.[1];
  if (path !== undefined)
    return socketProblemOf(`unix://${path}`) === undefined ? `unix://${path}` : undefined;
  const parts =
    /^(?:(?:dns|passthrough):\/\/\/|dns:(?=.*:)|http:\/\/)?([\w.-]*|\[[\da-f:.]+\])(?::(\d+))?\/?$/i.exec(
      address,
    );
  if (parts === null) return undefined;
  const [, host, port] = parts;
  // The URL parser would take a port without its colon, such as "4317", for an IPv4 address.
  if (/^\d+$/.test(host!) || (host === "" && port === undefined) || Number(port) === 0) return undefined;
  const url = `http://${host || "localhost"}:${port ?? 443}`;
  return URL.canParse(url) ? url : undefined;
}

/** Parses a list such as "k8s.cluster.name=prod,team=a%20b". */
function resourceAttributesIn(list: string, warnings: string[]): Record<string, string> {
  const items = list.split(",").filter((item) => item.trim() !== "");
  const entries = items.flatMap((item) => {
    const [, name, value] = /^([^=]+)=(.*)$/s.exec(item.trim()) ?? [];
    if (name === undefined || value === undefined) return [];
    return [[name.trim(), attempt(() => decodeURIComponent(value.trim())) ?? value.trim()] as const];
  });
  if (entries.length < items.length)
    warnings.push(`${resourceVariable}: ignoring items that do not have the form name=value`);
  return Object.fromEntries(entries);
}
