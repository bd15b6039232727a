/** Single sign-on together with `--secure`, restores, and a migration back to etcd. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { startEtcdFrom } from "../tools/etcd-restore";
import { GrpcClient } from "../tools/grpc-client";
import { TestIssuer } from "../tools/issuer";
import { ask, newSecureCluster, type SecureCluster } from "../tools/secure-cluster";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { loggedIn, passwordOf } from "../tools/users";

const folder = scratchDir("single-sign-on");
const [setupFile, snapshot] = [join(folder, "setup.json"), join(folder, "snapshot.db")];
const provider = new TestIssuer();
const clientSecret = "the-secret-of-the-client";
const corp = {
  name: "corp",
  url: provider.url,
  audience: "keelson",
  clientId: "keelson",
  clientSecretEnv: "OIDC_CORP",
  rules: [
    { subject: "alice", user: "web" },
    { subject: "admin", user: "root" },
  ],
};
const setup = {
  roles: [{ name: "web", permissions: [{ prefix: "web/", access: "readwrite" }] }],
  users: [{ name: "web", passwordFile: "password", roles: ["web"] }],
};
let cluster: SecureCluster;

function tokenFlag(sub: string): string {
  writeFileSync(join(folder, sub), provider.token({ sub }));
  return `--token-file=${join(folder, sub)}`;
}

function apply(issuer: object): Promise<string> {
  writeFileSync(setupFile, JSON.stringify({ ...setup, issuers: [issuer] }));
  return cluster.succeeds("apply", "-f", setupFile);
}

async function statusWithToken(): Promise<number> {
  const headers = { authorization: `Bearer ${provider.token()}` };
  return (await ask(cluster.members[0]!, "/api/v1/kv/web/a", { headers })).status;
}

beforeAll(async () => {
  writeFileSync(join(folder, "password"), passwordOf("web"));
  cluster = await newSecureCluster({ size: 1, env: { OIDC_CORP: clientSecret } });
  await cluster.launch(cluster.members[0]!);
  await cluster.voters();
  await apply(corp);
  await cluster.succeeds("ctl put web/a 1", tokenFlag("alice"));
  await cluster.succeeds("snapshot save", snapshot, tokenFlag("admin"));
});

afterAll(async () => {
  provider.stop();
  await cluster.kill();
});

test("with --secure, a token needs no client certificate, and takes precedence over root's", async () => {
  expect(await statusWithToken()).toBe(200);
  expect((await cluster.run("ctl put other 1", tokenFlag("alice"))).error).toContain("permission denied");
  expect((await cluster.run("audit", tokenFlag("alice"))).code).not.toBe(0);
  expect((await cluster.run("ctl get web/a", tokenFlag("bob"))).error).toContain("was rejected");
  expect((await cluster.run("audit", tokenFlag("bob"))).code).not.toBe(0);
  expect(await cluster.succeeds("audit", tokenFlag("admin"))).toContain("web (corp:alice)");
});

test("the client secret is sent to the provider, and is in no snapshot or log", async () => {
  const member = cluster.members[0]!;
  const begun = await ask(member, "/ui/login/corp");
  const query = new URL(begun.headers.get("location")!).searchParams;
  let authorization = "";
  provider.other = ({ headers }) => {
    authorization = headers.get("authorization") ?? "";
    return Response.json({ id_token: provider.token({ nonce: query.get("nonce") }) });
  };
  const headers = { cookie: begun.headers.get("set-cookie")!.split(";")[0]! };
  const ended = await ask(member, `/ui/login/corp/callback?code=1&state=${query.get("state")}`, { headers });
  expect([ended.status, authorization]).toEqual([200, `Basic ${btoa(`keelson:${clientSecret}`)}`]);
  for (const answer of [begun, ended]) expect(answer.headers.get("set-cookie")).toContain("; Secure");
  const saved = await Bun.file(snapshot).text();
  expect([saved, member.server!.log()].some((text) => text.includes(clientSecret))).toBe(false);
});

test("the cluster secret is not sent to a provider", async () => {
  await apply({ ...corp, bearerTokenFile: cluster.secretFile });
  await until("doctor reports it", async () =>
    (await cluster.run("doctor")).out.replaceAll(/\s+/g, " ").includes("one of the member's own secrets"),
  );
  await apply(corp);
});

test("a restore brings back a removed rule only with --with-users", async () => {
  await apply({ ...corp, rules: corp.rules.slice(1) });
  await cluster.succeeds("restore -y", `--file=${snapshot}`, tokenFlag("admin"));
  expect(await statusWithToken()).toBe(401);
  await cluster.succeeds("restore -y --with-users", `--file=${snapshot}`, tokenFlag("admin"));
  expect(await statusWithToken()).toBe(200);
  await cluster.succeeds("ctl put web/a 2", tokenFlag("alice"));
});

test("etcd starts from a snapshot with issuers, and accepts the passwords but not the tokens", async () => {
  const etcd = await startEtcdFrom(snapshot);
  const client = new GrpcClient(etcd.url);
  try {
    const request = { key: Buffer.from("web/a") };
    expect((await client.call(KV.method.range, request, await loggedIn(client, "web"))).count).toBe(1n);
    const metadata = { token: provider.token() };
    expect((await client.unary(KV.method.range, request, { metadata })).ok).toBe(false);
  } finally {
    client.close();
    await etcd.stop();
  }
});
