/** A real kube-apiserver issues service account tokens, and clients use them instead of a password. */
import { afterAll, beforeAll, expect, setSystemTime, test } from "bun:test";
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { RestHarness } from "../rest/harness";
import { killAtExit } from "../tools/children";
import { ensureDebianProgram } from "../tools/install";
import { apiServerTool, issueCertificate } from "../tools/kubernetes";
import { manualBlock } from "../tools/manual";
import { freePorts, keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";
import { tokenClientTool } from "../tools/token-client";
import { until, untilAnswered } from "../tools/until";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";

const patienceMs = 180_000;
const folder = scratchDir("service-accounts");
const file = (name: string): string => join(folder, name);
const children: ChildProcess[] = [];
let store: Server;
/** In this process, so that the test can set its clock: Kubernetes issues no token for less than ten minutes. */
let member: RestHarness;
let apiUrl: string;

function launch([program, ...rest]: readonly string[]) {
  const child = spawn(program!, rest, {
    stdio: ["ignore", "pipe", "pipe"],
    env: { PATH: process.env["PATH"] },
  });
  killAtExit(child);
  children.push(child);
  const result = { output: "", errors: "", code: once(child, "close").then(([code]) => code as number) };
  child.stdout.on("data", (piece) => (result.output += piece));
  child.stderr.on("data", (piece) => (result.errors += piece));
  return result;
}

async function run(...command: string[]): Promise<string> {
  const result = launch(command);
  return (await result.code) === 0 ? result.output : `failed: ${result.output}${result.errors}`;
}

const keelson = (...words: string[]) => [...keelsonCommand(), ...words, `--endpoints=${member.url}`];

async function kubernetes(path: string, body: object): Promise<unknown> {
  const [ca, cert, key] = ["ca.crt", "admin.crt", "admin.key"].map((name) =>
    readFileSync(file(name), "utf8"),
  );
  const response = await fetch(`${apiUrl}/api/v1/namespaces/default/serviceaccounts${path}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
    tls: { ca: ca!, cert: cert!, key: key! },
  });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

/** Replaces a token file atomically, as the kubelet does. */
async function project(name: string, account: string, spec: object): Promise<string> {
  const { status } = (await kubernetes(`/${account}/token`, { spec })) as { status: { token: string } };
  writeFileSync(file("new"), status.token);
  renameSync(file("new"), file(name));
  return status.token;
}

beforeAll(async () => {
  [store, member] = await Promise.all([
    startKeelson({ flags: ["--unsafe-no-fsync"] }),
    RestHarness.start(["--bcrypt-cost=4"]),
  ]);
  const [port] = await freePorts(1);
  apiUrl = `https://127.0.0.1:${port}`;
  issueCertificate(folder, "ca", "kubernetes");
  issueCertificate(folder, "admin", "admin/O=system:masters", "subjectAltName=IP:127.0.0.1");
  const flags = `--bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port=${port} --endpoint-reconciler-type=none
    --authorization-mode=RBAC --client-ca-file=${file("ca.crt")} --etcd-servers=${store.url}
    --service-account-issuer=${apiUrl} --service-account-key-file=${file("ca.key")}
    --service-account-signing-key-file=${file("ca.key")} --service-cluster-ip-range=10.96.0.0/24
    --tls-cert-file=${file("admin.crt")} --tls-private-key-file=${file("admin.key")}`;
  launch([apiServerTool.ensure(), ...flags.split(/\s+/)]);
  for (const name of ["keelson", "web", "other"])
    await untilAnswered(
      "the account exists",
      () =>
        Bun.sleep(200)
          .then(() => kubernetes("", { metadata: { name } }))
          .then(Boolean),
      patienceMs,
    );
  const authorization = `Bearer ${await project("member-token", "keelson", {})}`;
  const tls = { ca: readFileSync(file("ca.crt"), "utf8") };
  await until(
    "the default roles exist",
    async () => (await fetch(`${apiUrl}/openid/v1/jwks`, { headers: { authorization }, tls })).ok,
    patienceMs,
  );

  const issuers = manualBlock("issuer for pods")
    .replace(/https:.*/, apiUrl)
    .replace(/\/var.*\/ca.crt/, file("ca.crt"))
    .replace(/\/var.*\/token/, file("member-token"));
  writeFileSync(file("root-password"), "the-password-of-root");
  writeFileSync(
    file("setup.yaml"),
    `authentication: true
roles: [{ name: web, permissions: [{ prefix: web/, access: readwrite }] }]
users: [{ name: root, passwordFile: root-password }, { name: web, noPassword: true, roles: [web] }]
${issuers}`,
  );
  expect(await run(...keelson("apply", "-f", file("setup.yaml")))).toContain('issuer "kubernetes"');
  await project("token", "web", { audiences: ["keelson"], expirationSeconds: 600 });
  await until(
    "the keys are fetched",
    async () => (await curl(readFileSync(file("token"), "utf8"), "/auth")).includes("web"),
    patienceMs,
  );
});

afterAll(async () => {
  setSystemTime();
  for (const child of children) child.kill("SIGKILL");
  await Promise.all([store.stop(), member.stop()]);
});

const curl = (token: string, path: string, ...more: string[]) =>
  run(
    ensureDebianProgram("curl"),
    "-fsS",
    "-H",
    `Authorization: Bearer ${token}`,
    ...more,
    `${member.url}/api/v1${path}`,
  );

test("only tokens of the mapped account and for this audience are accepted", async () => {
  await curl(readFileSync(file("token"), "utf8"), "/kv/web/a", "-XPUT", "-d1");
  const ctl = (name: string, ...words: string[]) =>
    run(...keelson("ctl", ...words, `--token-file=${file(name)}`));
  const example = manualBlock("token of a pod").replace("web/index", "web/a").trim().split(" ");
  expect(await run(...keelson(...example.slice(1, -1), file("token")))).toBe("web/a\n1\n");
  expect(await ctl("token", "history", "web/a")).toContain(
    "web (kubernetes:system:serviceaccount:default:web)",
  );
  expect(await ctl("token", "get", "other")).toContain("permission denied");
  expect(await curl(await project("other", "other", { audiences: ["keelson"] }), "/auth")).toContain("401");
  expect(await ctl("member-token", "get", "web/a")).toContain("the token in --token-file was rejected");
});

test("etcd's Go client and keelson ctl keep their watch and lease when the token is replaced and expires", async () => {
  const go = launch([tokenClientTool.ensure(), member.url, file("token")]);
  const ctl = launch(keelson("ctl", "watch", "web/", "--prefix", "--rev=1", `--token-file=${file("token")}`));
  await until("both watch", () => [go, ctl].every(({ output }) => output.includes("running")), patienceMs);
  const old = readFileSync(file("token"), "utf8");
  const renewed = await project("token", "web", { audiences: ["keelson"], expirationSeconds: 3_600 });
  const values = ["0", "1", "2", "3", "4", "5", "end"];
  for (const value of values) {
    if (value === "2") setSystemTime(Date.now() + 660_000);
    // By then, the member has noticed the jump of its clock.
    if (value === "5") await Bun.sleep(1_100);
    await curl(renewed, "/kv/web/count", "-XPUT", `-d${value}`);
  }
  expect(await curl(old, "/auth")).toContain("401");
  expect([await go.code, go.errors, go.output.trim().split("\n")]).toEqual([0, "", ["running", ...values]]);
  await until("ctl has all events", () => ctl.output.includes("end\n"), patienceMs);
  expect([...ctl.output.matchAll(/web\/count\n(.*)/g)].map(([, value]) => value)).toEqual(values);
});
