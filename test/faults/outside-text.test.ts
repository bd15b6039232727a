/** A marker is planted in the text of other programs and in the configuration. Only the log and administrators may show it. */
import { expect, onTestFinished, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fetchMember } from "../../src/client/direct-fetch";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { TestCa } from "../../src/transport/tls/test-support";
import { allRoutes } from "../tools/anonymous-requests";
import type { ClusterMember } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { TestIssuer } from "../tools/issuer";
import { KmsPlugin } from "../tools/kms";
import { newManagedCluster, newSecretFile } from "../tools/managed-cluster";
import { freePorts, keelsonCommand, scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";

const marker = "marmalade";
const probes = ["/livez", "/readyz", "/readyz?verbose", "/readyz/in_sync", "/health", "/metrics"];

function markedFolder(): string {
  const folder = join(scratchDir("outside"), marker);
  mkdirSync(folder);
  return folder;
}

async function keelson(...words: string[]): Promise<string> {
  const child = Bun.spawn([...keelsonCommand(), ...words], { stdout: "pipe", stderr: "pipe" });
  return (await child.stdout.text()) + (await child.stderr.text());
}

/** The routes whose headers or body contain the marker, each with the surrounding text. */
async function leaks(url: string, routes: readonly string[], headers: object = {}): Promise<string[]> {
  const found: string[] = [];
  for (const route of routes) {
    const [method, path] = route.includes(" ") ? route.split(" ") : ["GET", route];
    const init = {
      method: method!,
      headers: { accept: "text/html", ...headers },
      redirect: "manual",
    } as const;
    const response = await fetchMember(url, path!, init, { insecureSkipVerify: true });
    const text = JSON.stringify(response.headers) + (await response.text());
    const at = text.indexOf(marker);
    if (at >= 0) found.push(`${route}: ${text.slice(Math.max(0, at - 120), at + 40)}`);
  }
  return found;
}

type Cause = () => { flags: string[]; isSecure?: boolean; env?: Record<string, string> };

const failingCommand = `--encryption-key-command=set -x; false -u user:${marker}`;
const causes: Record<string, Cause> = {
  "a key command's error output": () => ({ flags: [failingCommand] }),
  "a key command's error output under --secure": () => ({ flags: [failingCommand], isSecure: true }),
  "the socket of a KMS plugin": () => ({ flags: [`--encryption-kms-endpoint=unix://${markedFolder()}/kms`] }),
  "a missing backup directory": () => ({ flags: [`--restore-from=${markedFolder()}/missing`] }),
  "an S3 bucket and endpoint": () => {
    const s3 = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      fetch: () => new Response(`<Error><Code>${marker}</Code></Error>`, { status: 403 }),
    });
    onTestFinished(() => s3.stop(true));
    return {
      flags: [`--prevent-empty-start=s3://${marker}/a`, `--s3-endpoint=${s3.url.origin}/${marker}`],
      env: { AWS_ACCESS_KEY_ID: "key", AWS_SECRET_ACCESS_KEY: "secret" },
    };
  },
};

test.each(Object.keys(causes))("a waiting member shows %s only with the cluster secret", async (name) => {
  const { flags, isSecure = false, env = {} } = causes[name]!();
  const cluster = await newManagedCluster({ size: 1, env });
  onTestFinished(() => cluster.kill());
  const [member] = cluster.members as [ClusterMember];
  const secured = (text: string) => (isSecure ? text.replaceAll("http://", "https://") : text);
  const url = secured(member.clientUrl);
  const metricsUrl = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  await cluster.launch(member, {
    begin: [...member.addressFlags(), ...cluster.managedFlags(member)].map(secured),
    flags: [...flags, `--listen-metrics-urls=${metricsUrl}`, ...(isSecure ? ["--secure"] : [])],
  });
  const status = (secretFile: string) =>
    keelson("status", `--endpoints=${url}`, `--cluster-secret-file=${secretFile}`);
  // The first line of the log lists the flags.
  const warning = new RegExp(`"level":"warn".*${marker}`);
  await until("the log has the cause", () => warning.test(member.server!.log()));

  const routes = [...probes, "/", "/ui/", "/version", "/api/v1/status", "POST /v3/kv/range"];
  expect([...(await leaks(url, routes)), ...(await leaks(metricsUrl, routes))]).toEqual([]);
  const client = new GrpcClient(url, { acceptsAnyServer: true });
  const reply = JSON.stringify(await client.unary(KV.method.range, { key: Buffer.from("a") }));
  client.close();
  expect(reply).toContain("see the member's log, or run keelson status with --cluster-secret-file");
  expect(reply + (await status(newSecretFile()))).not.toContain(marker);
  await until("the status shows the cause", async () => (await status(cluster.secretFile)).includes(marker));
});

test("a running member shows outside text to root, but neither to strangers nor to other users", async () => {
  await using kms = await new KmsPlugin([`arn:${marker}`]).start();
  const issuer = new TestIssuer();
  onTestFinished(() => issuer.stop());
  issuer.other = () => Response.json({ error: marker, error_description: marker }, { status: 400 });
  issuer.discovery = { jwks_uri: `${issuer.url}/${marker}` };
  const folder = markedFolder();
  const { certFile, keyFile } = new TestCa(folder).issue("own");
  const [setupFile, password] = [join(folder, "apply.yaml"), randomBytes(12).toHex()];
  const setup = {
    authentication: true,
    users: ["root", "web"].map((name) => ({ name, passwordEnv: "PASSWORD" })),
    issuers: [
      {
        name: "corp",
        url: issuer.url,
        audience: "keelson",
        clientId: "keelson",
        rules: [{ subject: "alice", user: "web" }],
      },
    ],
    backup: { schedule: "hourly", to: [join(folder, "backups")], recipients: [] },
  };
  writeFileSync(setupFile, JSON.stringify(setup));
  const [port, tlsPort, metricsPort] = (await freePorts(3)) as [number, number, number];
  const server = await startKeelson({
    port,
    dataDir: join(folder, "data"),
    env: { PASSWORD: password },
    flags: [
      `--listen-client-urls=http://127.0.0.1:${port},https://127.0.0.1:${tlsPort}`,
      `--listen-metrics-urls=http://127.0.0.1:${metricsPort}`,
      `--cert-file=${certFile}`,
      `--key-file=${keyFile}`,
      `--apply-file=${setupFile}`,
      `--encryption-kms-endpoint=${kms.endpoint}`,
      "--encryption-kms-poll-interval=1s",
      "--bcrypt-cost=4",
    ],
  });
  onTestFinished(() => server.kill());
  const as = (user: string) => ({ authorization: `Basic ${btoa(`${user}:${password}`)}` });
  const overviewFor = async (user: string) =>
    (await fetch(`${server.url}/api/v1/overview?machines=true`, { headers: as(user) })).text();
  kms.set([`arn:${marker}`], `the ${marker} vault is sealed`);
  await until("root sees the KMS's error", async () =>
    (await overviewFor("root")).includes("vault is sealed"),
  );

  const begun = await fetch(`${server.url}/ui/login/corp`, { redirect: "manual" });
  const state = new URL(begun.headers.get("location")!).searchParams.get("state")!;
  const headers = { cookie: begun.headers.get("set-cookie")!.split(";")[0]! };
  for (const query of ["code=1", `error=${marker}&error_description=${marker}`]) {
    const callback = `${server.url}/ui/login/corp/callback?state=${state}&${query}`;
    const html = await (await fetch(callback, { headers })).text();
    expect(html).toMatch(/Sign-in with corp failed: (?:a request to )?the identity provider/);
    expect(html).not.toContain(marker);
  }
  const reads = allRoutes.filter((route) => route.startsWith("GET ") && !route.includes("/watch"));
  const { memberId } = JSON.parse(await overviewFor("web")) as { memberId: string };
  const details = [
    "/api/v1/overview?machines=true",
    `/api/v1/members/${memberId}`,
    `/ui/members/${memberId}`,
  ];
  expect({
    stranger: await leaks(server.url, [...reads, ...probes]),
    token: await leaks(server.url, details, { authorization: `Bearer ${issuer.token()}` }),
    metricsPort: await leaks(`http://127.0.0.1:${metricsPort}`, probes),
    user: await leaks(server.url, [...reads, ...details], as("web")),
  }).toEqual({ stranger: [], token: [], metricsPort: [], user: [] });
  expect(await leaks(server.url, details, as("root"))).toHaveLength(details.length);
});
