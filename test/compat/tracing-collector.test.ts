/** The real OpenTelemetry Collector receives the traces of the manual's example, and those of a real API server. */
import { afterAll, expect, test } from "bun:test";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { stageNames } from "../../src/base/trace";
import { startApiServer } from "../deploy/kubernetes/control-plane";
import { runToEnd } from "../tools/install";
import { kubernetesClientTool } from "../tools/kubeadm";
import { manualBlock, manualPath } from "../tools/manual";
import { otelCollectorTool } from "../tools/otel-collector";
import { freePorts, scratchDir, Server, startKeelson } from "../tools/server";
import { until, untilAnswered } from "../tools/until";

const resources = new AsyncDisposableStack();
afterAll(() => resources.disposeAsync());

const killed = (server: Server) => resources.adopt(server, async () => void (await server.kill()));

async function startCollector(configuration: string, port: number): Promise<Server> {
  const directory = scratchDir("collector");
  const [file, override] = [join(directory, "collector.yaml"), join(directory, "override.yaml")];
  writeFileSync(file, configuration);
  // Its own metrics would need a fixed port.
  writeFileSync(override, "service: { telemetry: { metrics: { level: none } } }");
  const command = [otelCollectorTool.ensure(), "--config", file, "--config", override];
  const collector = killed(new Server("etcd", command, port, directory, join(directory, "log"), {}));
  await until("the collector is ready", () => collector.log().includes("Everything is ready"));
  return collector;
}

test("the manual's example prints the spans of its request", async () => {
  const [port = 0] = await freePorts(1);
  const onPort = (mark: string) => manualBlock(mark).replaceAll(":4317", `:${port}`);
  const collector = await startCollector(onPort("trace collector"), port);
  const member = killed(await startKeelson({ flags: onPort("traced member").trim().split(" ").slice(1) }));
  const request = manualBlock("traced request").replace("http://127.0.0.1:2379", member.url);
  runToEnd(["/bin/sh", "-c", request], { env: { PATH: manualPath() } });
  const traceId = /00-(\w{32})-/.exec(request)![1];
  const printed = () =>
    collector.log().matchAll(new RegExp(`Trace ID +: ${traceId}[^]*?Name +: (.*?)(?:\\n|\\\\n)`, "g"));
  await until("the collector prints the trace", () => [...printed()].length > 0);
  expect(Array.from(printed(), ([, name]) => name)).toEqual([
    "PUT /api/v1/kv/{key}",
    "receive",
    "consensus",
    "execute",
    "respond",
  ]);
});

interface FileSpan {
  readonly service: string;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly name: string;
  readonly attributes?: { key: string; value: { stringValue?: string } }[];
}

/** Reads the complete lines that the collector's file exporter has written. */
function spansInFile(file: string): FileSpan[] {
  const lines = existsSync(file) ? readFileSync(file, "utf8").split("\n").slice(0, -1) : [];
  return lines
    .flatMap((line) => JSON.parse(line).resourceSpans)
    .flatMap(({ resource, scopeSpans }) => {
      const service = resource.attributes.find(({ key }: { key: string }) => key === "service.name").value
        .stringValue;
      return scopeSpans.flatMap(({ spans }: { spans: object[] }) =>
        spans.map((span) => ({ ...span, service })),
      );
    });
}

test("one kubectl request gives one trace, with our spans below those of the API server", async () => {
  const directory = scratchDir("traced-kubernetes");
  const [port = 0, apiPort = 0] = await freePorts(2);
  const [endpoint, file] = [`127.0.0.1:${port}`, join(directory, "spans.json")];
  const configuration = {
    receivers: { otlp: { protocols: { grpc: { endpoint } } } },
    exporters: { file: { path: file } },
    service: { pipelines: { traces: { receivers: ["otlp"], exporters: ["file"] } } },
  };
  await startCollector(JSON.stringify(configuration), port);
  const store = killed(
    await startKeelson({
      flags: ["--enable-distributed-tracing", `--distributed-tracing-address=${endpoint}`],
    }),
  );
  const tracing = {
    apiVersion: "apiserver.config.k8s.io/v1",
    kind: "TracingConfiguration",
    endpoint,
    samplingRatePerMillion: 1e6,
  };
  writeFileSync(join(directory, "tracing.json"), JSON.stringify(tracing));
  const flags =
    "--tracing-config-file=tracing.json --advertise-address=127.0.0.1 --endpoint-reconciler-type=none";
  const { api, kubeconfig, child } = startApiServer(directory, store.url, apiPort, flags);
  resources.defer(() => void child.kill("SIGKILL"));
  await untilAnswered(
    `the API server has started; see ${directory}`,
    async () => Boolean(await api.request("GET", "/api/v1/namespaces/default")),
    180_000,
  );

  const kubectl = [
    join(kubernetesClientTool.ensure(), "kubectl"),
    `--kubeconfig=${kubeconfig}`,
    `--cache-dir=${directory}`,
  ];
  runToEnd([...kubectl, "create", "secret", "generic", "traced", "--from-literal=password=SecretValue7q"]);

  const isWrite = ({ name, attributes = [] }: FileSpan) =>
    name === "txn" &&
    attributes.some(({ value }) => value.stringValue === "/registry/secrets/default/traced");
  /** The write's span and those above it, as far as they have arrived. */
  function ancestry(spans: FileSpan[]): FileSpan[] {
    const chain: FileSpan[] = [];
    for (
      let span = spans.find(isWrite);
      span !== undefined;
      span = spans.find(({ spanId }) => spanId === chain[0]!.parentSpanId)
    )
      chain.unshift(span);
    return chain;
  }
  await until("the trace is complete", () => {
    const [root] = ancestry(spansInFile(file));
    return root !== undefined && !root.parentSpanId;
  });

  const spans = spansInFile(file);
  const chain = ancestry(spans);
  const labels = chain.map(({ service, name }) => `${service}: ${name}`);
  expect(spans.filter(isWrite)).toHaveLength(1);
  expect(new Set(chain.map(({ traceId }) => traceId)).size).toBe(1);
  expect(labels).toContainEqual(expect.stringMatching(/^apiserver: POST .*secrets/));
  expect(labels.slice(-3)).toEqual([
    "apiserver: etcdserverpb.KV/Txn",
    "etcd: etcdserverpb.KV/Txn",
    "etcd: txn",
  ]);
  const stages = spans
    .filter(({ parentSpanId }) => parentSpanId === chain.at(-1)!.spanId)
    .map(({ name }) => name);
  expect(stageNames).toEqual(expect.arrayContaining(stages));
  expect(stages).toEqual(expect.arrayContaining(["consensus", "execute"]));
  expect(readFileSync(file, "utf8")).not.toContain("SecretValue7q");
});
