/** A real kube-apiserver creates pods, gives them a status and patches them. Only its store is measured. */
import { once } from "node:events";
import type { Api } from "../../deploy/kubernetes/api";
import { startApiServer } from "../../deploy/kubernetes/control-plane";
import { freePorts } from "../../tools/server";
import { untilAnswered } from "../../tools/until";
import { expectEqual } from "../large/calls";
import { processCpuMs } from "../load";
import { bytesWritten } from "../process-cost";
import { type Bench, higher, lower, type Outcome, outcomeOf, type Scenario } from "../scenario";

const namespace = "/api/v1/namespaces/default";
const writesPerPod = 3;
const writesPerSecond = 200;
const clients = 8;

function podOf(name: string, workload: string): object {
  const probe = { httpGet: { path: "/healthz", port: 8080 }, periodSeconds: 10 };
  const container = (role: string) => ({
    name: role,
    image: `registry.example.com/${workload}/${role}:1.4.2`,
    args: ["--listen=:8080", `--config=/etc/${workload}/config.yaml`],
    env: ["REGION", "LOG_LEVEL", "DATABASE_URL", "TRACE_ID"].map((variable) => ({
      name: variable,
      value: Bun.hash(workload + variable).toString(36),
    })),
    resources: { requests: { cpu: "100m", memory: "128Mi" }, limits: { memory: "512Mi" } },
    volumeMounts: [{ name: "config", mountPath: `/etc/${workload}` }],
    readinessProbe: probe,
  });
  return {
    metadata: { name, labels: { app: workload, "pod-template-hash": Bun.hash(workload).toString(36) } },
    spec: {
      containers: [container("app"), container("proxy")],
      volumes: [{ name: "config", configMap: { name: workload } }],
    },
  };
}

function statusOf(index: number): object {
  const now = new Date().toISOString();
  return {
    phase: "Running",
    podIP: `10.1.${(index >> 8) & 255}.${index & 255}`,
    startTime: now,
    conditions: ["PodScheduled", "Initialized", "ContainersReady", "Ready"].map((type) => ({
      type,
      status: "True",
      lastTransitionTime: now,
    })),
    containerStatuses: ["app", "proxy"].map((name) => ({
      name,
      ready: true,
      containerID: `containerd://${Bun.SHA256.hash(name + index, "hex")}`,
      state: { running: { startedAt: now } },
    })),
  };
}

async function writePods(api: Api, pods: number): Promise<void> {
  const startMs = performance.now();
  let next = 0;
  let sent = 0;
  const send = async (method: string, path: string, body: object): Promise<void> => {
    await Bun.sleep(Math.max(0, startMs + (1_000 * sent++) / writesPerSecond - performance.now()));
    await api.request(method, `${namespace}/pods${path}`, body);
  };
  const client = async (): Promise<void> => {
    while (next < pods) {
      const index = next++;
      const workload = `service-${index % 50}`;
      const name = `${workload}-${Bun.hash(String(index)).toString(36)}`;
      await send("POST", "", podOf(name, workload));
      await send("PATCH", `/${name}/status`, { status: statusOf(index) });
      await send("PATCH", `/${name}`, { metadata: { labels: { patched: "true" } } });
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
}

async function run(bench: Bench): Promise<Outcome> {
  const pods = bench.objects ?? (bench.quick ? 20 : 1_000);
  const store = await bench.start();
  const [port] = await freePorts(1);
  const flags =
    "--advertise-address=127.0.0.1 --endpoint-reconciler-type=none --disable-admission-plugins=ServiceAccount";
  const { api, child } = startApiServer(bench.scratch, store.url, port!, flags);
  const exited = once(child, "close");
  try {
    const hasStarted = async () => Boolean(await Bun.sleep(100).then(() => api.request("GET", namespace)));
    await untilAnswered("the API server has started", hasStarted, 150_000);
    const before = {
      atMs: performance.now(),
      cpuMs: processCpuMs(store.pid),
      bytes: bytesWritten(store.pid),
    };
    await writePods(api, pods);
    const elapsedMs = performance.now() - before.atMs;
    const cpuMs = processCpuMs(store.pid) - before.cpuMs;
    const writtenBytes = bytesWritten(store.pid) - before.bytes;
    const residentBytes = store.residentBytes();
    const path = `${namespace}/pods?labelSelector=patched&fieldSelector=status.phase=Running`;
    expectEqual("patched pods", (await api.request<{ items: unknown[] }>("GET", path)).items.length, pods);
    const writes = pods * writesPerPod;
    return outcomeOf({
      cpu: (1_000 * cpuMs) / writes,
      memory: residentBytes / 1e6,
      written: writtenBytes / writes,
      rate: (1_000 * writes) / elapsedMs,
    });
  } finally {
    api.close();
    child.kill("SIGKILL");
    await exited;
  }
}

export const realApiServerScenario: Scenario = {
  name: "real-api-server",
  pairs: 3,
  rows: [
    lower("cpu", "real API server, 1,000 pods written three times: CPU per write", "us", 0.9),
    lower("memory", "  resident memory", "MB"),
    lower("written", "  written per write", "B"),
    higher("rate", `  writes, of ${writesPerSecond} offered`, "/s"),
  ],
  run,
};
