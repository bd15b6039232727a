/** Sets of values that together reach every branch of the templates. */
import { expect } from "bun:test";
import type { Kubernetes } from "../kubernetes/kubelet";
import type { KubeObject } from "../kubernetes/objects";
import { render } from "./helm";
import { createNamespace } from "./release";

const fromApps = [{ namespaceSelector: { matchLabels: { team: "apps" } } }];

export const variants = {
  defaults: {},
  open: {
    replicas: 1,
    tls: { enabled: false },
    auth: { enabled: false },
    persistence: { enabled: false },
    podAntiAffinity: "none",
    podDisruptionBudget: { enabled: false },
    networkPolicy: { enabled: false },
    serviceAccount: { create: false },
    scaleHook: { enabled: false },
  },
  certManager: {
    tls: { clientCertAuth: true, extraDnsNames: ["db.example"], certManager: { enabled: true } },
    backup: { to: ["/backups/db"], existingClaim: "backups", recipients: ["none"] },
    encryption: { kmsEndpoint: "unix:///@kms", oldKmsEndpoint: "unix:///@old" },
    extraContainers: [
      {
        name: "kms",
        image: "registry.example/kms-plugin",
        securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ["ALL"] } },
      },
    ],
  },
  everything: {
    replicas: 5,
    global: { imagePullSecrets: [{ name: "shared" }] },
    fullnameOverride: "store",
    commonLabels: { team: "{{ .Release.Namespace }}" },
    image: {
      repository: "registry.example/keelson",
      digest: `sha256:${"0".repeat(64)}`,
      pullSecrets: ["pull"],
    },
    tls: { existingSecret: "server", peerExistingSecret: "peer" },
    auth: {
      existingSecret: "root",
      roles: [{ name: "web", permissions: [{ prefix: "web/", access: "readwrite" }] }],
      users: [
        { name: "web", roles: ["web"], existingSecret: "web" },
        { name: "batch", noPassword: true },
        { name: "system:apiserver", existingSecret: "apiserver" },
      ],
    },
    protectedPrefixes: ["web/"],
    quotas: [
      { prefix: "web/", bytes: "500MB", keys: 2_000_000 },
      { user: "web", weight: 0.5, warnOnly: true },
    ],
    clusterSecret: { existingSecret: "cluster" },
    backup: { to: ["s3://backups/db"], schedule: "30 2 * * *", recipients: [`age1${"q".repeat(58)}`] },
    encryption: { existingSecret: "new-key", oldExistingSecret: "old-key" },
    standby: {
      endpoints: ["https://a:2379", "https://b:2379"],
      caSecret: "source-ca",
      certSecret: "source",
      user: "standby",
      passwordSecret: "source",
    },
    restoreIdentitySecret: "identity",
    restoreFrom: "s3://backups/db",
    s3: { endpoint: "https://s3.example", region: "eu-west-1", existingSecret: "s3" },
    leaderPriority: [10, 10],
    autoCompaction: { mode: "revision", retention: 10_000_000 },
    quotaBackendBytes: 8 * 1024 ** 3,
    extraArgs: ["--metrics=extensive"],
    extraEnv: [{ name: "AWS_CA_BUNDLE", value: "/etc/s3/ca.crt" }],
    extraEnvFrom: [{ configMapRef: { name: "settings" } }],
    extraVolumes: [{ name: "s3", configMap: { name: "s3-ca" } }],
    extraVolumeMounts: [{ name: "s3", mountPath: "/etc/s3" }],
    securityContext: { enabled: true },
    persistence: { storageClass: "-", annotations: { note: "data" } },
    service: { type: "LoadBalancer", annotations: { note: "clients" } },
    serviceAccount: { annotations: { note: "backups" } },
    podAntiAffinity: "hard",
    topologySpreadConstraints: [{ maxSkew: 1, topologyKey: "zone", whenUnsatisfiable: "DoNotSchedule" }],
    nodeSelector: { disk: "ssd" },
    tolerations: [{ key: "storage", operator: "Exists" }],
    podLabels: { tier: "data" },
    podAnnotations: { note: "member" },
    networkPolicy: { clientsFrom: fromApps, metricsFrom: fromApps },
    scaleHook: { podLabels: { mesh: "off" }, podAnnotations: { note: "hook" } },
    metrics: {
      serviceMonitor: { enabled: true, labels: { release: "prometheus" } },
      prometheusRule: { enabled: true, consoleUrl: "https://console.example" },
      dashboard: { enabled: true },
    },
  },
} as const;

/** The API server does not have these custom resources. */
const customGroups = /^(?:cert-manager\.io|monitoring\.coreos\.com)\//;

/** Has the API server validate each object of each variant, and their pods under the restricted Pod Security level. */
export async function validateVariants(kubernetes: Kubernetes): Promise<void> {
  await createNamespace(kubernetes, "apps");
  const create = (object: Partial<KubeObject>) => {
    const { apiVersion, kind } = object;
    const resource = `${kind!.toLowerCase().replace(/y$/, "ie")}s`;
    const group = apiVersion === "v1" ? "api/v1" : `apis/${apiVersion}`;
    const path = `/${group}/namespaces/apps/${resource}?dryRun=All&fieldValidation=Strict`;
    return kubernetes.api.request("POST", path, object);
  };
  const createPod = (spec: object) => {
    // A dry run has not created the service account.
    const pod = { apiVersion: "v1", kind: "Pod", spec: { ...spec, serviceAccountName: "default" } };
    return create({ ...pod, metadata: { name: "pod", namespace: "apps", uid: "" } });
  };
  for (const values of Object.values(variants)) {
    for (const object of await render(values)) {
      if (!customGroups.test(object.apiVersion!)) await create(object);
      const { spec } = object as {
        spec?: { template?: { spec: { volumes: object[] } }; volumeClaimTemplates?: [] };
      };
      if (spec?.template === undefined) continue;
      const claims = spec.volumeClaimTemplates
        ? [{ name: "data", persistentVolumeClaim: { claimName: "data" } }]
        : [];
      await createPod({ ...spec.template.spec, volumes: [...spec.template.spec.volumes, ...claims] });
    }
  }
  const unrestricted = createPod({ containers: [{ name: "root", image: "keelson" }] });
  expect(await unrestricted.catch(String)).toContain("violates PodSecurity");
}
