import { expect, test } from "bun:test";
import { parseCommandLine } from "./parse";

function read(flags: string[], environment = {}) {
  const command = parseCommandLine(["--enable-distributed-tracing", ...flags], environment);
  if (command.kind !== "server") throw new Error(JSON.stringify(command));
  return { tracing: command.options.tracing, warnings: command.warnings };
}

test("the defaults are etcd's, also for empty values", () => {
  const tracing = {
    collectorUrl: "http://localhost:4317",
    samplesPerMillion: 0,
    resource: { "service.name": "etcd" },
  };
  expect(read([])).toEqual({ tracing, warnings: [] });
  const empty = ["address", "service-name", "instance-id"].map((name) => `--distributed-tracing-${name}=`);
  expect(read(empty)).toEqual({ tracing, warnings: [] });
});

test.each([
  ["otel.monitoring.svc:4317", "http://otel.monitoring.svc:4317"],
  ["0.0.0.0:4317", "http://0.0.0.0:4317"],
  ["[::1]:4317", "http://[::1]:4317"],
  [":4317", "http://localhost:4317"],
  ["otel", "http://otel:443"],
  ["dns:///otel:4317", "http://otel:4317"],
  ["dns:otel:4317", "http://otel:4317"],
  ["http://otel:4317/", "http://otel:4317"],
  ["unix:///run/otel.sock", "unix:///run/otel.sock"],
  ["unix:otel.sock", "unix://otel.sock"],
])("the address %s is the collector %s", (address, collectorUrl) => {
  expect(read([`--distributed-tracing-address=${address}`])).toMatchObject({
    tracing: { collectorUrl },
    warnings: [],
  });
});

test.each([
  "https://otel:4317",
  "otel:4318/v1/traces",
  "me:hunter2@otel:4317",
  "4317",
  "otel:99999",
  "otel:0",
  "::1",
  "unix://",
])("the address %s disables tracing with a warning", (address) => {
  const { tracing, warnings } = read([`--distributed-tracing-address=${address}`]);
  expect(tracing).toBeUndefined();
  expect(warnings).toEqual([expect.stringContaining("--distributed-tracing-address must be host:port")]);
});

test("a rate above a million is lowered with a warning", () => {
  expect(read(["--distributed-tracing-sampling-rate=2000000"])).toMatchObject({
    tracing: { samplesPerMillion: 1_000_000 },
    warnings: ["--distributed-tracing-sampling-rate: 2000000 exceeds the maximum; using 1000000"],
  });
});

test("variables of OpenTelemetry that etcd would use are applied, or cause a warning without their value", () => {
  const environment = {
    OTEL_RESOURCE_ATTRIBUTES: "a=1=2,b=50%,broken",
    OTEL_EXPORTER_OTLP_HEADERS: "key=hunter2",
  };
  const { tracing, warnings } = read([], environment);
  expect(tracing?.resource).toEqual({ a: "1=2", b: "50%", "service.name": "etcd" });
  expect(warnings).toEqual([
    expect.stringContaining("OTEL_EXPORTER_OTLP_HEADERS has no effect"),
    expect.stringContaining("OTEL_RESOURCE_ATTRIBUTES: ignoring"),
  ]);
  expect(warnings.join()).not.toContain("hunter2");
});

test("without --enable-distributed-tracing, another value than the default causes a warning", () => {
  const off = "--enable-distributed-tracing=false";
  expect(read([off, "--distributed-tracing-address=localhost:4317"]).warnings.join()).not.toContain(
    "no effect",
  );
  expect(read([off, "--distributed-tracing-sampling-rate=100"]).warnings).toContain(
    "--distributed-tracing-sampling-rate has no effect without --enable-distributed-tracing",
  );
});
