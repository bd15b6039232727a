/** Builds Kubernetes objects under their keys, as an API server with the storage media type JSON writes them. */

export interface Entry {
  readonly key: string;
  readonly value: string;
}

export interface App {
  readonly namespace: string;
  readonly name: string;
  readonly replicas: number;
  /** Counts the rollouts. It determines the image's tag and the names of the pods. */
  generation: number;
}

const startTime = timestamp();

function timestamp(): string {
  return `${new Date().toISOString().slice(0, -5)}Z`;
}

const digest = (text: string): string => Bun.SHA256.hash(text, "hex");
const uidOf = (text: string): string =>
  digest(text).replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, "$1-$2-$3-$4-$5");
const imageOf = ({ namespace, name, generation }: App) =>
  `registry.example.com/${namespace}/${name}:1.${generation}.0`;

/** For each kind, its key prefix under /registry/ and its API version. */
const kinds = {
  Namespace: ["namespaces", "v1"],
  Node: ["minions", "v1"],
  Pod: ["pods", "v1"],
  Service: ["services/specs", "v1"],
  ConfigMap: ["configmaps", "v1"],
  Event: ["events", "v1"],
  Deployment: ["deployments", "apps/v1"],
  Lease: ["leases", "coordination.k8s.io/v1"],
} as const;

/** `path` is "name" or "namespace/name". `manager` is recorded as the owner of the top-level fields of `body`. */
function entry(
  kind: keyof typeof kinds,
  path: string,
  manager: string,
  body: object,
  more: object = {},
): Entry {
  const [directory, apiVersion] = kinds[kind];
  const [name, namespace] = path.split("/").toReversed();
  const key = `/registry/${directory}/${path}`;
  const uid = uidOf(key);
  const fieldsV1 = Object.fromEntries(Object.keys(body).map((field) => [`f:${field}`, {}]));
  const managedFields = [
    { manager, operation: "Update", apiVersion, time: timestamp(), fieldsType: "FieldsV1", fieldsV1 },
  ];
  const metadata = { name, namespace, uid, creationTimestamp: startTime, ...more, managedFields };
  return { key, value: JSON.stringify({ kind, apiVersion, metadata, ...body }) };
}

export function namespace(name: string): Entry {
  return entry("Namespace", name, "kubectl", {
    spec: { finalizers: ["kubernetes"] },
    status: { phase: "Active" },
  });
}

/** A namespace whose deletion has been requested. Kubernetes deletes its contents next, and the namespace last. */
export function terminatingNamespace(name: string): Entry {
  const body = { spec: { finalizers: ["kubernetes"] }, status: { phase: "Terminating" } };
  return entry("Namespace", name, "kubectl", body, { deletionTimestamp: timestamp() });
}

export const nodeName = (index: number): string => `worker-${String(index + 1).padStart(2, "0")}`;

export function node(index: number): Entry {
  const status = {
    capacity: { cpu: "8", memory: "32Gi", pods: "110" },
    addresses: [{ type: "InternalIP", address: `10.0.1.${index + 11}` }],
    conditions: [{ type: "Ready", status: "True", reason: "KubeletReady", lastHeartbeatTime: timestamp() }],
    nodeInfo: { kubeletVersion: "v1.34.3", operatingSystem: "linux", architecture: "amd64" },
  };
  const labels = { "topology.kubernetes.io/zone": `zone-${"abc"[index % 3]}` };
  const spec = { podCIDR: `10.244.${index}.0/24` };
  return entry("Node", nodeName(index), "kubelet", { spec, status }, { labels });
}

export function lease(path: string, holder: string, leaseDurationSeconds: number): Entry {
  const renewTime = new Date().toISOString().replace("Z", "000Z");
  const manager = path.startsWith("kube-node-lease/") ? "kubelet" : path.split("/")[1]!;
  return entry("Lease", path, manager, { spec: { holderIdentity: holder, leaseDurationSeconds, renewTime } });
}

function podSpecOf(app: App) {
  const container = {
    name: app.name,
    image: imageOf(app),
    ports: [{ name: "http", containerPort: 8080, protocol: "TCP" }],
    envFrom: [{ configMapRef: { name: app.name } }],
    resources: { requests: { cpu: "250m", memory: "256Mi" }, limits: { memory: "512Mi" } },
    readinessProbe: { httpGet: { path: "/healthz", port: "http" }, periodSeconds: 10 },
  };
  return { containers: [container], restartPolicy: "Always", serviceAccountName: app.name };
}

export function deployment(app: App, updatedReplicas: number): Entry {
  const { replicas, generation } = app;
  const labels = { app: app.name };
  const spec = {
    replicas,
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: podSpecOf(app) },
  };
  const status = { observedGeneration: generation, replicas, updatedReplicas, readyReplicas: replicas };
  const manager = updatedReplicas === 0 ? "kubectl" : "kube-controller-manager";
  return entry(
    "Deployment",
    `${app.namespace}/${app.name}`,
    manager,
    { spec, status },
    { generation, labels },
  );
}

function replicaSetName({ name, generation }: App): string {
  return `${name}-${digest(`${name} ${generation}`).slice(0, 9)}`;
}

function podPath(app: App, replica: number): string {
  const suffix = digest(`${app.name} ${app.generation} ${replica}`).slice(0, 5);
  return `${app.namespace}/${replicaSetName(app)}-${suffix}`;
}

/** Without an owner, the deletion of a pod in a rollout would look like an accident to `keelson undelete`. */
function ownerOfPods(app: App) {
  const name = replicaSetName(app);
  return { apiVersion: "apps/v1", kind: "ReplicaSet", name, uid: uidOf(name), controller: true };
}

export function pod(app: App, replica: number, nodeIndex: number, phase: "Pending" | "Running"): Entry {
  const isRunning = phase === "Running";
  const path = podPath(app, replica);
  const status = {
    phase,
    conditions: [{ type: "Ready", status: isRunning ? "True" : "False", lastTransitionTime: timestamp() }],
    ...(isRunning && {
      podIP: `10.244.${nodeIndex}.${2 + (Number.parseInt(digest(path).slice(0, 4), 16) % 250)}`,
      containerStatuses: [{ name: app.name, image: imageOf(app), ready: true, restartCount: 0 }],
    }),
  };
  const spec = { ...podSpecOf(app), nodeName: nodeName(nodeIndex) };
  const manager = isRunning ? "kubelet" : "kube-controller-manager";
  const metadata = { labels: { app: app.name }, ownerReferences: [ownerOfPods(app)] };
  return entry("Pod", path, manager, { spec, status }, metadata);
}

export function service(app: App, index: number): Entry {
  const ports = [{ name: "http", port: 80, targetPort: "http", protocol: "TCP" }];
  const spec = { type: "ClusterIP", clusterIP: `10.96.0.${index + 10}`, selector: { app: app.name }, ports };
  return entry("Service", `${app.namespace}/${app.name}`, "kubectl", { spec });
}

export function configMap(app: App, logLevel: string): Entry {
  const data = { LOG_LEVEL: logLevel, HTTP_TIMEOUT: "5s", DATABASE_HOST: `postgres.${app.namespace}.svc` };
  return entry("ConfigMap", `${app.namespace}/${app.name}`, "kubectl", { data });
}

export function startedEvent(app: App, replica: number): Entry {
  const path = podPath(app, replica);
  return entry("Event", `${path}.${Date.now().toString(16)}`, "kubelet", {
    involvedObject: { kind: "Pod", namespace: app.namespace, name: path.split("/")[1] },
    type: "Normal",
    reason: "Started",
    message: `Started container ${app.name}`,
    lastTimestamp: timestamp(),
    count: 1,
  });
}
