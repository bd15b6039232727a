/** Every value of the chart is used, rejected or named in a warning. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import schema from "../../../src/deploy/helm/values.schema.json";
import { runToEnd } from "../../tools/install";
import { ensureReleased } from "../../tools/released";
import { scratchDir } from "../../tools/server";
import { chartDir, helm, render, warningsOf, withoutSecrets } from "./helm";

interface Node {
  readonly $ref?: string;
  readonly anyOf?: unknown;
  readonly type?: string | readonly string[];
  readonly enum?: readonly string[];
  readonly properties?: Readonly<Record<string, Node>>;
}
type Values = Readonly<Record<string, unknown>>;

const defaults = parse(readFileSync(join(chartDir, "values.yaml"), "utf8")) as Values;
/** With these, nothing is random. */
const fixed = {
  tls: { certManager: { enabled: true } },
  auth: { existingSecret: "root" },
  clusterSecret: { existingSecret: "cluster" },
};

/** For the values whose type says too little. */
const samples: Values = {
  enabled: false,
  "global.imagePullSecrets": ["x"],
  "podSecurityContext.enabled": false,
  "securityContext.enabled": false,
  "image.digest": `sha256:${"0".repeat(64)}`,
  "auth.roles": [{ name: "x" }],
  "auth.users": [{ name: "x", noPassword: true }],
  "auth.issuers": [{ name: "x", url: "https://x", audience: "x", rules: [] }],
  quotas: [{ prefix: "x", keys: 1 }],
  "encryption.kmsEndpoint": "unix:///@x",
  "encryption.oldKmsEndpoint": "unix:///@x",
  "backup.to": ["s3://x"],
  "backup.recipients": ["none"],
  "backup.schedule": "x",
  "backup.logInterval": "x",
  restoreFrom: "s3://x",
  "restorePoint.series": "0123abcd",
  "restorePoint.toRevision": 2,
  "standby.endpoints": ["https://x"],
  "s3.endpoint": "https://x",
  leaderPriority: [1],
  holdFeatureLevel: 9,
  quotaBackendBytes: 1,
  "persistence.size": "1Gi",
  "metrics.prometheusRule.consoleUrl": "https://x",
};
const samplesByDefinition: Values = { objects: [{ name: "x" }], resources: { limits: { cpu: 1 } } };

const nested = (path: readonly string[], value: unknown): Values =>
  path.reduceRight((inner, name) => ({ [name]: inner }), value) as Values;

function merged(base: unknown, more: unknown): Values {
  if (base?.constructor !== Object || more?.constructor !== Object) return more as Values;
  const entries = Object.entries(more).map(([name, one]) => [name, merged((base as Values)[name], one)]);
  return { ...base, ...(Object.fromEntries(entries) as Values) };
}

/** For each value in the schema: its name, the values that enable its section, and a change of it. */
function* changes(
  given: Node,
  path: string[],
  base: Values,
  present: unknown,
): Generator<[string, Values, Values]> {
  const definition = given.$ref?.split("/").at(-1) ?? "";
  const node = (schema.definitions as Record<string, Node>)[definition] ?? given;
  if (node.properties === undefined) {
    const byType = {
      boolean: present !== true,
      integer: Number(present ?? 0) + 1,
      array: ["x"],
      object: { x: "x" },
    };
    const sample =
      samples[path.join(".")] ??
      samplesByDefinition[definition] ??
      node.enum?.find((one) => one !== present) ??
      (byType as Values)[[node.type].flat()[0]!] ??
      "x";
    yield [path.join("."), base, nested(path, sample)];
    return;
  }
  for (const [name, child] of Object.entries(node.properties)) {
    const section = present as Values | undefined;
    const isOff = section?.["enabled"] === false && name !== "enabled";
    const enabled = isOff ? merged(base, nested([...path, "enabled"], true)) : base;
    yield* changes(child, [...path, name], enabled, section?.[name]);
  }
}

const releasedChart = join(scratchDir("chart"), "keelson");
runToEnd([ensureReleased(), "init", "helm", releasedChart]);

const rendered = new Map<string, Promise<string>>();

function manifests(values: Values): Promise<string> {
  const key = JSON.stringify(values);
  if (!rendered.has(key)) rendered.set(key, helm(["template", "db", chartDir], values));
  return rendered.get(key)!;
}

/** Other values without which a change cannot be rendered, or does not matter. */
const prerequisites: Readonly<Record<string, Values>> = {
  "tls.certManager.enabled": withoutSecrets,
};

// The effect of createSecrets shows only with a cluster; see secrets.system.test.ts.
const allChanges = [...changes(schema, [], fixed, merged(defaults, fixed))].filter(
  ([name]) => name !== "createSecrets",
);

/**
 * The chart may reject these values although the last release accepted them, because the protection that they request
 * had no effect there.
 */
const protective = new Set([
  "auth.enabled",
  "backup.schedule",
  "backup.keep",
  "backup.logInterval",
  "backup.maxAge",
]);

test.each(allChanges)("%s is used, rejected or named in a warning", async (name, base, change) => {
  const others = merged(base, prerequisites[name] ?? {});
  const outcome = await manifests(merged(others, change)).catch(String);
  if (outcome === (await manifests(others)))
    expect((await warningsOf(merged(others, change))).join()).toContain(name.split(".").at(-1)!);
  // A rejection counts only if it is one of the chart's own explanations.
  if (outcome.startsWith("Error")) {
    expect(outcome).toContain("execution error at (keelson/templates/checks.yaml");
    if (!protective.has(name))
      await expect(helm(["template", "db", releasedChart], merged(others, change))).rejects.toThrow();
  }
});

const variable = (name: string, value: string) => ({ extraEnv: [{ name, value }] });

test.each([
  [{ enabled: false }, "enabled is false"],
  [{ auth: { users: [{ name: "a", existingSecretKey: "b" }] } }, 'existingSecretKey of user "a"'],
  [{ tls: { existingSecret: "a", extraDnsNames: ["b"] } }, "do not apply to tls.existingSecret"],
  [
    { tls: { existingSecret: "a", peerExistingSecret: "b", certManager: { enabled: true } } },
    "no certificate to issue",
  ],
  [{ service: { httpPort: 80 } }, "service.httpPort"],
  [{ serviceAccount: { create: false, annotations: { a: "b" } } }, "serviceAccount.annotations"],
  [{ backup: { schedule: "off" } }, "backup.schedule"],
  [{ podLabels: { "app.kubernetes.io/name": "ignored" } }, "use another label"],
  [{ logLevel: "warn", ...variable("ETCD_LOG_LEVEL", "debug") }, "the chart passes --log-level"],
  [{ tls: { clientCertAuth: true }, ...variable("ETCD_CLIENT_CERT_AUTH", "true") }, "ETCD_CLIENT_CERT_AUTH"],
  [variable("ETCD_LISTEN_METRICS_URLS", "http://0.0.0.0:9090"), "ETCD_LISTEN_METRICS_URLS"],
  [{ resources: { cpu: "ignored" } }, "resources.cpu"],
  [{ scaleHook: { resources: { cpu: "ignored" } } }, "scaleHook.resources.cpu"],
  [{ podSecurityContext: { enabled: "ignored" } }, "podSecurityContext.enabled"],
  [{ global: { imagePullSecrets: "ignored" } }, "global.imagePullSecrets"],
  [{ global: { storageClass: { name: "ignored" } } }, "global.storageClass"],
])("%j is a warning", async (values, text) => {
  expect((await warningsOf(values)).join()).toContain(text);
  expect(await manifests({ ...withoutSecrets, ...values })).not.toContain("ignored");
});

test.each([
  variable("ETCD_LISTEN_METRICS_URLS", "https://0.0.0.0:2381"),
  variable("KEELSON_LISTEN_METRICS_URLS", "http://127.0.0.1:2381"),
  { tls: { clientCertAuth: true }, ...variable("KEELSON_HTTP_CLIENT_CERT_AUTH", "true") },
])("%j is rejected, because the port would lack the requested protection", async (values) => {
  await expect(render(values)).rejects.toThrow("would not protect the port");
});

test("the default values get only the warning about backups", async () => {
  expect(await warningsOf({})).toEqual([expect.stringContaining("backups are not configured")]);
});

const specOf = async (values: object, kind = "StatefulSet") =>
  ((await render(merged(fixed, values))).find((one) => one.kind === kind) as { spec?: unknown }).spec;

test("global values set the registry, the pull Secrets and the storage class", async () => {
  const values = {
    global: { imageRegistry: "mirror.test", imagePullSecrets: ["a", { name: "b" }], storageClass: "shared" },
    image: { repository: "registry.test:5000/team/keelson", tag: "1", pullSecrets: ["b"] },
    persistence: { storageClass: "own" },
  };
  const spec = {
    imagePullSecrets: [{ name: "a" }, { name: "b" }],
    containers: [{ image: "mirror.test/team/keelson:1" }],
  };
  expect(await specOf(values)).toMatchObject({
    template: { spec },
    volumeClaimTemplates: [{ spec: { storageClassName: "shared" } }],
  });
  expect(await specOf(values, "Job")).toMatchObject({ template: { spec } });
});

test('"-", "enabled: false" and templates have their usual meaning, but not for Vault', async () => {
  const vault = '{{ with secret "db" }}{{ .Data.Values }}{{ end }}';
  const values = {
    persistence: { storageClass: "-" },
    podSecurityContext: { enabled: false },
    securityContext: { enabled: true },
    commonLabels: { team: "{{ .Release.Name }}" },
    podAnnotations: { vault, name: '{{ include "keelson.fullname" . }}' },
  };
  const text = JSON.stringify(await render(merged(fixed, values)));
  expect(text).not.toMatch(/"enabled"|\.Release|"fsGroup"|"defaultMode":288/);
  expect(await specOf(values)).toMatchObject({
    template: { metadata: { labels: { team: "db" }, annotations: { vault, name: "db-keelson" } } },
    volumeClaimTemplates: [{ spec: { storageClassName: "" } }],
  });
});

test("an init container changes the volume's owner to the member's user, before other init containers", async () => {
  const values = {
    volumePermissions: { enabled: true },
    podSecurityContext: { runAsUser: 1_000_000 },
    extraInitContainers: [{ name: "own" }],
  };
  const first = {
    command: ["sh", "-c", "chown -R 1000000 /var/lib/keelson"],
    securityContext: { runAsUser: 0, runAsNonRoot: false },
  };
  expect(await specOf(values)).toMatchObject({
    template: { spec: { initContainers: [first, { name: "own" }] } },
  });
});

test("a user name may contain a colon, and every port of a Service has an appProtocol", async () => {
  const users = [{ name: "system:apiserver" }];
  const objects = await render(merged(fixed, { auth: { users } }));
  const text = JSON.stringify(objects);
  expect(text).toContain(
    "name: system:apiserver\\n  passwordFile: /etc/keelson/secrets/system_apiserver-password",
  );
  expect(text).toContain('{"key":"system_apiserver-password","path":"system_apiserver-password"}');
  expect(text.match(/(?<="appProtocol":")\w+/g)).toEqual(["tls", "tls", "tls", "http"]);
});

test("a variable can set a flag whose value is left at its default", async () => {
  const spec = await specOf({ extraEnv: [{ name: "ETCD_QUOTA_BACKEND_BYTES", value: "1" }] });
  expect(JSON.stringify(spec)).not.toContain("--quota-backend-bytes");
});
