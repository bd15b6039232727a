/** The chart without a cluster. `scenario.system.test.ts` has the API server validate the same variants. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { version } from "../../../package.json";
import { manualBlock, pageText } from "../../tools/manual";
import type { DataObject, KubeObject, Pod } from "../kubernetes/objects";
import { chartDir, helm, render, withoutSecrets } from "./helm";
import { variants } from "./variants";

const chartFile = (name: string) =>
  parse(readFileSync(join(chartDir, name), "utf8")) as Record<string, unknown>;

function find<Found = { spec: Record<string, unknown> }>(
  objects: readonly KubeObject[],
  kind: string,
  suffix = "",
) {
  return objects.find((one) => one.kind === kind && one.metadata.name.endsWith(suffix)) as Found;
}

const podOf = (objects: readonly KubeObject[], kind: string) => find(objects, kind).spec["template"] as Pod;

test("the chart has the version of the product", () => {
  expect(chartFile("Chart.yaml")).toMatchObject({ version, appVersion: version });
});

test.each(Object.entries(variants))("helm lint accepts the variant %s", async (_name, values) => {
  expect(await helm(["lint", "--strict", chartDir], values)).toContain("0 chart(s) failed");
});

test("the manual's values are accepted, and it names all values", async () => {
  const objects = await render(parse(manualBlock("production values")) as object);
  expect(parse(find<DataObject>(objects, "ConfigMap").data!["apply.yaml"]!)).toMatchObject({
    authentication: true,
    users: [{ name: "root" }, { name: "web", passwordFile: "/etc/keelson/secrets/web-password" }],
    backup: { to: ["s3://backups/keelson"] },
  });
  const page = pageText("web/docs/helm-values.md");
  const unnamed = Object.keys(chartFile("values.yaml")).filter(
    (name) => !new RegExp(`\`${name}[.\`]`).test(page),
  );
  expect(unnamed).toEqual([]);
});

test("quotas are passed to the apply file, with large numbers in full", async () => {
  const objects = await render({ quotas: [{ prefix: "web/", bytes: "500MB", keys: 2_000_000 }] });
  expect(find<DataObject>(objects, "ConfigMap").data!["apply.yaml"]).toContain(
    "quotas:\n- bytes: 500MB\n  keys: 2000000\n  prefix: web/",
  );
});

test.each([
  [{}, "{}\n"],
  [{ extraEnv: [{ name: "KEELSON_APPLY_FILE", value: "/own.yaml" }] }, undefined],
  [{ extraEnvFrom: [{ configMapRef: { name: "own" } }] }, undefined],
  [{ extraArgs: ["--config-file=/own.yaml"] }, undefined],
])("with nothing to apply and the values %j, the apply file is %j", async (values, file) => {
  const objects = await render({ auth: { enabled: false }, ...values });
  expect<unknown>(find<DataObject>(objects, "ConfigMap").data!["apply.yaml"]).toBe(file);
  const { args } = podOf(objects, "StatefulSet").spec.containers[0]!;
  expect(args!.some((word) => word.startsWith("--apply-file"))).toBe(file !== undefined);
});

test("issuers are passed to the apply file, and only members that need it get a service account token", async () => {
  const corp = {
    name: "corp",
    url: "https://login.example.com",
    audience: "keelson",
    clientId: "keelson",
    scopes: ["email", "roles"],
    rules: [],
  };
  const bearerTokenFile = "/var/run/secrets/kubernetes.io/serviceaccount/token";
  const objects = await render({ auth: { issuers: [{ ...corp, existingSecret: "sso", bearerTokenFile }] } });
  expect(parse(find<DataObject>(objects, "ConfigMap").data!["apply.yaml"]!)).toHaveProperty("issuers", [
    { ...corp, bearerTokenFile, clientSecretFile: "/etc/keelson/secrets/issuers/corp" },
  ]);
  const pod = JSON.stringify(podOf(objects, "StatefulSet"));
  expect(pod).toContain('{"name":"sso","items":[{"key":"client-secret","path":"issuers/corp"}]}');
  const mounted = '"automountServiceAccountToken":true';
  expect(pod).toContain(mounted);
  expect(JSON.stringify(objects).split(mounted)).toHaveLength(2);
  expect(JSON.stringify(await render({ auth: { issuers: [corp] } }))).not.toContain(mounted);
});

const existing = {
  createSecrets: true,
  clusterSecret: { existingSecret: "cluster" },
  auth: { existingSecret: "root" },
  tls: { existingSecret: "server", peerExistingSecret: "peer" },
};

test.each([
  ["cluster", { clusterSecret: {} }],
  ["root", { auth: {} }],
  ["root", { auth: { rootPassword: "a given password" } }],
  ["users", { auth: { existingSecret: "root", users: [{ name: "web" }] } }],
  ["ca", { tls: { peerExistingSecret: "peer" } }],
  ["peer-ca", { tls: { existingSecret: "server" } }],
])("without a cluster, the Secret %s is not generated: %j", async (suffix, values) => {
  await expect(render({ ...existing, ...values })).rejects.toThrow(
    `cannot generate the Secret db-keelson-${suffix} without access to the cluster`,
  );
});

test.each([
  [{ auth: { users: [{ name: "web" }] } }],
  [existing],
  [{ ...existing, tls: { certManager: { enabled: true } } }],
])("without a cluster, %j always renders the same objects, and no Secret", async (values) => {
  const objects = await render(values);
  expect(await render(values)).toEqual(objects);
  expect(find(objects, "Secret")).toBeUndefined();
});

test.each([
  [{ to: ["s3://a", "s3://b"] }, ["--prevent-empty-start=s3://a,s3://b"]],
  [{ to: ["s3://a"], preventEmptyStart: false }, ["--prevent-empty-start="]],
  [{ preventEmptyStart: false }, ["--prevent-empty-start="]],
  [{}, []],
])("with the backup values %j, members get %j", async (backup, flags) => {
  const { args } = podOf(await render({ backup }), "StatefulSet").spec.containers[0]!;
  expect(args!.filter((word) => word.startsWith("--prevent-empty-start"))).toEqual(flags);
});

// Helm reads an unquoted off as false.
test.each([
  [{}, { schedule: "1h", logInterval: "1m" }],
  [{ logInterval: "off" }, { logInterval: "off" }],
  [{ logInterval: false }, { logInterval: "off" }],
  [{ logInterval: null }, { logInterval: "off" }],
  [{ schedule: false }, { schedule: "off" }],
])("with the backup values %j, the apply file has %j", async (values, backup) => {
  const objects = await render({ backup: { to: ["s3://a"], ...values } });
  expect(parse(find<DataObject>(objects, "ConfigMap").data!["apply.yaml"]!)).toMatchObject({ backup });
});

test.each([
  [{ backup: { to: ["s3://a"], recipients: ["none"] } }],
  [{ backup: { to: ["s3://a"], schedule: false } }],
  [{ backup: { to: ["s3://a"] }, extraArgs: ["--backup-recipients-file=/keys"] }],
])("encrypted volumes are accepted with %j", async (values) => {
  expect(find(await render({ encryption: { existingSecret: "a" }, ...values }), "StatefulSet")).toBeDefined();
});

test("cert-manager never issues peer certificates from the clients' issuer", async () => {
  const issuerRef = { kind: "ClusterIssuer", name: "company" };
  const objects = await render({ ...existing, tls: { certManager: { enabled: true, issuerRef } } });
  expect(find(objects, "Certificate", "keelson-tls").spec).toMatchObject({
    issuerRef,
    secretName: "db-keelson-tls",
  });
  expect(find(objects, "Certificate", "peer-tls").spec["issuerRef"]).toEqual({
    kind: "Issuer",
    name: "db-keelson-peer-ca",
  });
  expect(find(objects, "Issuer", "peer-ca").spec).toEqual({ ca: { secretName: "db-keelson-peer-ca" } });
  expect(find(objects, "Secret", "-tls")).toBeUndefined();
});

test("with existing Secrets nothing is random, and the size and restoreFrom are not in the pod template", async () => {
  const first = await render({ ...variants.everything, createSecrets: true });
  const second = await render({
    ...variants.everything,
    createSecrets: true,
    replicas: 3,
    restorePoint: { series: "0123abcd", toRevision: 1_000_000_007 },
  });
  expect(find<DataObject>(second, "ConfigMap", "store").data).toMatchObject({
    "cluster-size": "3",
    "restore-from": "s3://backups/db\nseries=0123abcd\nto-revision=1000000007",
  });
  expect(find(first, "Secret")).toBeUndefined();
  expect(podOf(second, "StatefulSet")).toEqual(podOf(first, "StatefulSet"));
  expect(podOf(first, "StatefulSet").spec.containers[0]!.args).toContainValues([
    "--auto-compaction-retention=10000000",
    "--quota-backend-bytes=8589934592",
    "--leader-priority=store-0=10,store-1=10",
    "--encryption-old-key-file=/etc/keelson/keys/old-master-key",
    "--restore-identity-file=/etc/keelson/keys/identity",
  ]);
});

test("a KMS plugin runs beside the member, and no key is mounted then", async () => {
  const { containers, volumes } = podOf(await render(variants.certManager), "StatefulSet").spec;
  expect(containers.map(({ name }) => name)).toEqual(["keelson", "kms"]);
  expect(containers[0]!.args!.filter((word) => word.startsWith("--encryption"))).toEqual([
    "--encryption-kms-endpoint=unix:///@kms",
    "--encryption-old-kms-endpoint=unix:///@old",
  ]);
  expect(volumes!.map(({ name }) => name)).not.toContain("keys");
});

test("a standby's flags name files of optional Secrets, and it may connect to any source", async () => {
  const objects = await render(variants.everything);
  const { containers, volumes } = podOf(objects, "StatefulSet").spec;
  expect(containers[0]!.args!.filter((word) => word.startsWith("--standby"))).toEqual([
    "--standby-of=https://a:2379,https://b:2379",
    "--standby-cacert=/etc/keelson/standby/ca.crt",
    "--standby-cert=/etc/keelson/standby/tls.crt",
    "--standby-key=/etc/keelson/standby/tls.key",
    "--standby-user=standby",
    "--standby-password-file=/etc/keelson/standby/password",
  ]);
  expect(volumes!.find(({ name }) => name === "standby")!.projected!.sources).toMatchObject([
    { secret: { name: "source-ca", optional: true, items: [{ path: "ca.crt" }] } },
    { secret: { name: "source", optional: true, items: [{ path: "tls.crt" }, { path: "tls.key" }] } },
    { secret: { name: "source", optional: true, items: [{ path: "password" }] } },
  ]);
  expect(find(objects, "NetworkPolicy").spec["policyTypes"]).toEqual(["Ingress"]);
});

// `standby.ts` runs both blocks in a cluster.
test("the manual's standby needs no password, and its promotion names the StatefulSet", async () => {
  const values = parse(manualBlock("helm standby values")) as object;
  const text = await helm(["template", "keelson", chartDir, "--show-only=templates/statefulset.yaml"], {
    ...withoutSecrets,
    ...values,
  });
  expect(text.match(/(?<=--standby-)[\w-]+/g)).toEqual(["of", "cacert", "cert", "key"]);
  expect(manualBlock("helm standby promotion")).toContain(
    ` statefulset/${(parse(text) as KubeObject).metadata.name} `,
  );
});

test("the standby values may be absent, as with --reuse-values of an earlier release", async () => {
  expect(JSON.stringify(podOf(await render({ standby: null }), "StatefulSet"))).not.toContain("standby");
});

test("the NetworkPolicy admits only members to the peer port, and the hook to the client port", async () => {
  const objects = await render(variants.everything);
  const rules = find(objects, "NetworkPolicy").spec["ingress"] as {
    ports: { port: number }[];
    from: { podSelector?: { matchLabels: object } }[];
  }[];
  const openPorts = (kind: string) => {
    const { labels } = podOf(objects, kind).metadata;
    return rules
      .filter(({ from }) =>
        from.some(({ podSelector }) => podSelector && Bun.deepMatch(podSelector.matchLabels, labels)),
      )
      .flatMap(({ ports }) => ports.map(({ port }) => port));
  };
  expect([openPorts("StatefulSet"), openPorts("Job")]).toEqual([[2380, 2379], [2379]]);
  for (const kind of ["StatefulSet", "Job"])
    expect(podOf(objects, kind).spec).toMatchObject({ automountServiceAccountToken: false });
});

test("the alerts select what the ServiceMonitor of this release scrapes", async () => {
  const objects = await render(variants.everything);
  expect(JSON.stringify(find(objects, "ServiceMonitor").spec)).toContain(
    '{"targetLabel":"job","replacement":"store"}',
  );
  const groups = find(objects, "PrometheusRule").spec["groups"] as { rules: { expr: string }[] }[];
  const selectors = groups.flatMap(({ rules }) =>
    rules.flatMap(({ expr }) => expr.match(/job=[^,}]*(?:,namespace=[^,}]*)?/g)),
  );
  expect([...new Set(selectors)]).toEqual(['job="store",namespace="apps"']);
  expect(JSON.stringify(groups)).toContain("https://console.example/");
  const dashboard = Object.values(find<DataObject>(objects, "ConfigMap", "-dashboard").data!)[0]!;
  expect(JSON.parse(dashboard)).toHaveProperty("panels");
});

test.each([
  [{ replicaCount: 3 }, "replicaCount"],
  [{ replicas: 0 }, "/replicas"],
  [{ restoreFrom: "bucket" }, "/restoreFrom"],
  [{ tls: { enabled: false, clientCertAuth: true } }, "set tls.enabled=true"],
  [{ tls: { certManager: { issuerRef: { name: "a" } } } }, "requires tls.certManager.enabled=true"],
  [{ auth: { enabled: false, users: [{ name: "a" }] } }, "require auth.enabled=true"],
  [{ auth: { users: [{ name: "root" }] } }, 'user "root" is defined twice'],
  [{ auth: { users: [{ name: "a", roles: ["b"] }] } }, 'user "a" has the unknown role "b"'],
  [{ auth: { rootPassword: "a" } }, "would have no effect with createSecrets=false"],
  [{ backup: { logInterval: true } }, "/backup/logInterval"],
  [{ auth: { rootPassword: "a", existingSecret: "b" } }, 'user "root" has several password sources'],
  [{ auth: { users: [{ name: "a:b" }, { name: "a_b" }] } }, "would share the key a_b-password"],
  [{ extraEnv: [{ name: "ETCD_CLIENT_CERT_AUTH", value: "true" }] }, "would not protect the port"],
  [{ standby: { endpoints: ["https://a"], user: "b" } }, "must be set together"],
  [{ standby: { endpoints: ["https://a:b@c"] } }, "must not contain a password"],
  [{ standby: { endpoints: ["https://a", "http://b"], caSecret: "c" } }, "require https URLs"],
  [{ restorePoint: { toRevision: 5 } }, "requires restoreFrom"],
  [{ encryption: { existingSecret: "a", kmsEndpoint: "unix:///@a" } }, "both a Secret and a KMS endpoint"],
  [{ encryption: { kmsEndpoint: "unix:///run/kms.sock" } }, "is not on a volume"],
  [{ backup: { recipients: ["AGE-SECRET-KEY-1"] } }, "must list age public keys"],
  [{ backup: { to: ["/backups"] } }, "set backup.existingClaim"],
  [{ encryption: { existingSecret: "a" }, backup: { to: ["s3://a"] } }, "set backup.recipients"],
  [{ encryption: { kmsEndpoint: "unix:///@a" }, backup: { to: ["s3://a"] } }, "set backup.recipients"],
  [{ backup: { schedule: "2h" } }, "set backup.to"],
  [{ auth: { enabled: false, existingSecret: "a" } }, "set auth.enabled=true"],
  [
    { networkPolicy: { enabled: false, clientsFrom: [{ podSelector: {} }] } },
    "set networkPolicy.enabled=true",
  ],
  [{ extraEnv: [{ name: "KEELSON_APPLY_FILE", value: "/own.yaml" }] }, "would protect nothing"],
])("%j is rejected", async (values, message) => {
  expect(await render(values).catch(String)).toContain(message);
});
