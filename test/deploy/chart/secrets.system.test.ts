/** The Secrets that the chart generates, with the real Helm and a real API server. No pod runs. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { ChildProcess } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runToEnd } from "../../tools/install";
import { helmTool } from "../../tools/kubernetes";
import { manualBlock, manualPath } from "../../tools/manual";
import { ensureReleased } from "../../tools/released";
import { freePorts, scratchDir, type Server, startKeelson } from "../../tools/server";
import { untilAnswered } from "../../tools/until";
import type { Api } from "../kubernetes/api";
import { startApiServer } from "../kubernetes/control-plane";
import type { DataObject, Pod } from "../kubernetes/objects";
import { runShell } from "../manual-shell";
import { chartDir, helm, objectsIn } from "./helm";

type Secrets = Record<string, Record<string, string>>;

const releasedChart = join(scratchDir("chart"), "keelson");
const withUsers = (...names: string[]) => ({ auth: { users: names.map((name) => ({ name })) } });
let store: Server;
let api: Api;
let kubeconfig: string;
let apiServer: ChildProcess | undefined;

beforeAll(async () => {
  runToEnd([ensureReleased(), "init", "helm", releasedChart]);
  store = await startKeelson({ flags: ["--unsafe-no-fsync"] });
  const [port] = await freePorts(1);
  const flags = "--advertise-address=127.0.0.1 --endpoint-reconciler-type=none";
  ({ api, kubeconfig, child: apiServer } = startApiServer(scratchDir("api-server"), store.url, port!, flags));
  await untilAnswered(
    "the API server has started",
    async () => Boolean(await Bun.sleep(250).then(() => api.request("GET", "/api/v1/namespaces/default"))),
    180_000,
  );
});
afterAll(async () => {
  apiServer?.kill("SIGKILL");
  await store.stop();
});

const helmIn = (namespace: string, args: readonly string[], values?: object) =>
  helm([...args, `--namespace=${namespace}`], values, kubeconfig);

/** Without those in which Helm stores its releases. */
async function secretsIn(namespace: string): Promise<Secrets> {
  const path = `/api/v1/namespaces/${namespace}/secrets?labelSelector=owner!=helm`;
  const { items } = await api.request<{ items: DataObject[] }>("GET", path);
  return Object.fromEntries(items.map(({ metadata, data }) => [metadata.name, data!]));
}

/** The contents of the files that the members of the release "db" get from Secrets, by volume and path. */
async function mountedFiles(namespace: string): Promise<Record<string, string | undefined>> {
  const path = `/apis/apps/v1/namespaces/${namespace}/statefulsets/db-keelson`;
  const { spec } = await api.request<{ spec: { template: Pod } }>("GET", path);
  const secrets = await secretsIn(namespace);
  const files = spec.template.spec.volumes!.flatMap(({ name, projected }) =>
    (projected?.sources ?? []).flatMap(({ secret }) =>
      secret!.items!.map((item) => [`${name}/${item.path}`, secrets[secret!.name]?.[item.key]] as const),
    ),
  );
  return Object.fromEntries(files);
}

/** What the Secrets of a release of 0.8.0 must become. */
function separated(before: Secrets, name: string): Secrets {
  const { "root-password": password, ...users } = before[`${name}-users`]!;
  const { names: _, ...tls } = before[`${name}-tls`]!;
  return {
    ...before,
    [`${name}-users`]: users,
    [`${name}-root`]: { "root-password": password!, "checksum-salt": expect.any(String) as string },
    [`${name}-tls`]: { ...tls, "tls.key": "" },
    [`${name}-server-tls`]: before[`${name}-tls`]!,
  };
}

/** Runs the manual's command, and stores its output in place of kubectl. */
async function createAsInManual(namespace: string, values: object): Promise<void> {
  const cwd = scratchDir("gitops");
  symlinkSync(chartDir, join(cwd, "chart"));
  writeFileSync(join(cwd, "values.yaml"), JSON.stringify(values));
  const script = `helm() { HOME=$PWD KUBECONFIG=${kubeconfig} ${helmTool.ensure()} "$@"; }
    kubectl() { [ "$*" = "apply -f -" ] && cat > secrets.yaml; }
    ${manualBlock("helm secrets").replaceAll("NAMESPACE", namespace)}`;
  await runShell(script, { cwd, path: manualPath() });
  const path = `/api/v1/namespaces/${namespace}/secrets`;
  const present = await secretsIn(namespace);
  for (const secret of objectsIn(await Bun.file(join(cwd, "secrets.yaml")).text())) {
    const { name } = secret.metadata;
    expect(JSON.stringify(secret.metadata)).toContain('"argocd.argoproj.io/sync-options":"Prune=false');
    await (name in present
      ? api.request("PATCH", `${path}/${name}`, secret)
      : api.request("POST", path, secret));
  }
}

test("an installation into a new namespace generates separate CAs, and certificates for any number of pods", async () => {
  await helmIn("apps", ["install", "db", chartDir, "--create-namespace"]);
  const secrets = await secretsIn("apps");
  const certificate = (suffix: string, key: string) =>
    new X509Certificate(Buffer.from(secrets[`db-keelson-${suffix}`]![key]!, "base64"));
  const [server, peer] = [certificate("server-tls", "tls.crt"), certificate("peer-tls", "tls.crt")];
  const peerCa = certificate("peer-tls", "ca.crt").publicKey;
  expect([peer.verify(peerCa), server.verify(peerCa)]).toEqual([true, false]);
  for (const one of [server, peer])
    expect(one.checkHost("db-keelson-14.db-keelson-headless.apps.svc.cluster.local")).toBeDefined();
  expect(server.checkHost("db-keelson.apps.svc")).toBeDefined();
  const members = await api.request("GET", "/apis/apps/v1/namespaces/apps/statefulsets/db-keelson");
  expect(JSON.stringify(members)).not.toContain('-ca"');
});

test("the Secrets that applications mount have neither root's password nor a private key", async () => {
  const install = ["install", "db", chartDir, "--create-namespace"];
  const notes = await helmIn("mounted", install, withUsers("web"));
  const secrets = await secretsIn("mounted");
  expect(Object.keys(secrets["db-keelson-users"]!)).toEqual(["checksum-salt", "web-password"]);
  expect(Object.values(secrets["db-keelson-tls"]!).map(atob).join()).not.toContain("PRIVATE KEY");
  expect(secrets["db-keelson-tls"]!["ca.crt"]).toBe(secrets["db-keelson-ca"]!["tls.crt"]!);
  expect(notes).toContain("get secret db-keelson-root -o jsonpath='{.data.root-password}'");
  expect(Object.values(await mountedFiles("mounted"))).not.toContainAnyValues([undefined, ""]);
});

test("a given password is not a template, and its user's name may contain a colon", async () => {
  const password = "{{ .Release.Name }}";
  const values = { auth: { users: [{ name: "system:apiserver", password }] } };
  await helmIn("given", ["install", "db", chartDir, "--create-namespace"], values);
  expect((await secretsIn("given"))["db-keelson-users"]).toMatchObject({
    "system_apiserver-password": btoa(password),
  });
});

test("a release of 0.8.0 keeps its Secrets through previews, upgrades and a reinstallation", async () => {
  await helmIn("upgraded", ["install", "db", releasedChart, "--create-namespace"], withUsers("web"));
  const released = await secretsIn("upgraded");
  expect(Object.keys(released)).toHaveLength(6);
  await expect(helm(["template", "db", chartDir, "--namespace=upgraded"], withUsers("web"))).rejects.toThrow(
    "without access to the cluster",
  );
  const upgrade = ["upgrade", "db", chartDir, "--reuse-values"];
  const preview = await helmIn("upgraded", [...upgrade, "--dry-run=server"]);
  expect(preview).toContain(released["db-keelson-cluster"]!["cluster-secret"]!);
  await helmIn("upgraded", upgrade);
  const before = await secretsIn("upgraded");
  expect(before).toEqual(separated(released, "db-keelson"));
  for (const args of [
    upgrade,
    [...upgrade, "--set=createSecrets=false"],
    [...upgrade, "--set=createSecrets=true"],
    ["uninstall", "db"],
    ["install", "db", chartDir, "--set=auth.users[0].name=web"],
  ]) {
    await helmIn("upgraded", args);
    expect(await secretsIn("upgraded")).toEqual(before);
  }
  await helmIn("upgraded", upgrade, withUsers("web", "batch"));
  const after = await secretsIn("upgraded");
  expect(after).toMatchObject(before);
  expect(after["db-keelson-users"]).toContainKey("batch-password");
});

// Helm 3 has no server-side apply.
test.each([true, false])(
  "members get the same files after an upgrade from 0.8.0 and its rollback (server-side: %p)",
  async (isServerSide) => {
    const namespace = `rollback-${isServerSide}`;
    const run = (...args: string[]) => helmIn(namespace, [...args, `--server-side=${isServerSide}`]);
    const expectMoved = async (files: object) => {
      await run("upgrade", "db", chartDir, "--reset-values");
      expect(await mountedFiles(namespace)).toEqual({ ...files });
      const secrets = await secretsIn(namespace);
      expect(secrets["db-keelson-users"] ?? {}).not.toContainKey("root-password");
      expect(secrets["db-keelson-tls"]!["tls.key"]).toBe("");
    };
    await run("install", "db", releasedChart, "--create-namespace");
    const files = await mountedFiles(namespace);
    await expectMoved(files);
    await run("rollback", "db", "--no-hooks");
    expect(await mountedFiles(namespace)).toEqual(files);

    // The Secret of root is still there, and is now outdated.
    await run("upgrade", "db", releasedChart, "--set=auth.rootPassword=changed");
    await expectMoved({ ...files, "secrets/root-password": btoa("changed") });
  },
);

test("a rollback keeps the passwords after an upgrade that has dropped all users", async () => {
  const run = (...args: string[]) => helmIn("dropped", [...args, "--set=tls.enabled=false"]);
  await run("install", "db", chartDir, "--create-namespace", "--set=auth.users[0].name=web");
  const files = await mountedFiles("dropped");
  const output = await run("upgrade", "db", chartDir, "--set=auth.enabled=false");
  expect(output).toContain("no longer list these users: web.");
  expect(output).toContain("does not disable authentication");
  // Helm 3 can roll back only if these Secrets are still part of the release.
  const secrets = objectsIn(await helmIn("dropped", ["get", "manifest", "db"])).filter(
    ({ kind }) => kind === "Secret",
  );
  expect(secrets.map(({ metadata }) => metadata.name)).toContainValues([
    "db-keelson-root",
    "db-keelson-users",
  ]);
  await helmIn("dropped", ["rollback", "db", "--no-hooks"]);
  expect(await mountedFiles("dropped")).toEqual(files);
});

test("the manual's command for Argo CD creates all that the pods mount, and keeps it when a user is added", async () => {
  await api.request("POST", "/api/v1/namespaces", { metadata: { name: "gitops" } });
  await createAsInManual("gitops", { createSecrets: false, ...withUsers("web") });
  const before = await secretsIn("gitops");
  const values = { createSecrets: false, ...withUsers("web", "batch") };
  const objects = objectsIn(await helm(["template", "keelson", chartDir, "--namespace=gitops"], values));
  const members = objects.find(({ kind }) => kind === "StatefulSet")!;
  // Argo CD's objects lack the annotations by which Helm recognizes its own.
  await api.request("POST", "/apis/apps/v1/namespaces/gitops/statefulsets", members);

  await createAsInManual("gitops", values);
  const after = await secretsIn("gitops");
  expect(after).toMatchObject(before);
  const { volumes } = (members as unknown as { spec: { template: Pod } }).spec.template.spec;
  const mounted = volumes!.flatMap(({ projected }) => projected?.sources ?? []).map(({ secret }) => secret!);
  expect(mounted).toHaveLength(6);
  for (const { name, items } of mounted) expect(after[name]).toContainKeys(items!.map(({ key }) => key));
});

test("that command keeps the Secrets that a render of 0.8.0 has created", async () => {
  await api.request("POST", "/api/v1/namespaces", { metadata: { name: "synced" } });
  const rendered = await helm(["template", "keelson", releasedChart, "--namespace=synced"], withUsers("web"));
  for (const secret of objectsIn(rendered).filter(({ kind }) => kind === "Secret"))
    await api.request("POST", "/api/v1/namespaces/synced/secrets", secret);
  const before = await secretsIn("synced");
  expect(Object.keys(before)).toHaveLength(6);
  await createAsInManual("synced", withUsers("web"));
  expect(await secretsIn("synced")).toEqual(separated(before, "keelson"));
});
