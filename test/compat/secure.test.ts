/** One cluster with `--secure`, from its first start to the rotation of its secret. The tests build on each other. */
import { create, toBinary } from "@bufbuild/protobuf";
import { afterAll, beforeAll, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { makeCertificate } from "../../src/base/crypto/certificate";
import { readRandomSecrets } from "../../src/base/crypto/random-secrets";
import { always, caOf, type CaKind } from "../../src/base/crypto/secret-ca";
import { fetchMember } from "../../src/client/direct-fetch";
import type { ClientTls } from "../../src/client/tls";
import { MoveBatchSchema } from "../../src/proto/gen/keelson/move_pb";
import { TestCa } from "../../src/transport/tls/test-support";
import { allRoutes, allRpcs, servedDuring, servedOf, watchByWebSocket } from "../tools/anonymous-requests";
import type { ClusterMember } from "../tools/cluster";
import { ensureEtcd } from "../tools/etcd";
import { newSecretFile } from "../tools/managed-cluster";
import {
  ask,
  logs,
  newSecureCluster,
  quickFlags,
  type SecureCluster,
  urlOf,
  Writer,
} from "../tools/secure-cluster";
import { keelsonCommand, scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";

const folder = scratchDir("secure");
const dir = join(folder, "credentials");
const caFile = join(dir, "ca.crt");
const openSnapshot = join(folder, "open.db");
const clientTls = (name: string): ClientTls => ({
  caFile,
  certFile: join(dir, `${name}.crt`),
  keyFile: join(dir, `${name}.key`),
});
const asRoot = (password: string): RequestInit => ({
  headers: { authorization: `Basic ${btoa(`root:${password}`)}` },
});
const rootPassword = (): string => readFileSync(join(dir, "root.password"), "utf8").trim();
let cluster: SecureCluster;
let m1: ClusterMember;
let m3: ClusterMember;

const statusOf = async (init: RequestInit, tls?: ClientTls): Promise<number> =>
  (await ask(m1, "/api/v1/members", init, tls)).status;
const credentials = (...flags: string[]) => cluster.succeeds("credentials", `--dir=${dir}`, ...flags);

async function withStranger(work: () => Promise<unknown>): Promise<void> {
  expect(await servedDuring(cluster.members, work)).toEqual([]);
}

beforeAll(async () => {
  cluster = await newSecureCluster({ size: 3, flags: quickFlags });
  [m1, , m3] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  const open = await startKeelson();
  try {
    await fetch(`${open.url}/api/v1/kv/from-snapshot`, { method: "PUT", body: "x" });
    const save = [...keelsonCommand(), "snapshot", "save", openSnapshot, `--endpoints=${open.url}`];
    expect(await Bun.spawn(save, { stdout: "ignore", stderr: "ignore" }).exited).toBe(0);
  } finally {
    await open.kill();
  }
});
afterAll(() => cluster.kill());

test("a member does not start with a weak secret, or with one that is also its master key", async () => {
  const weak = join(folder, "weak");
  writeFileSync(weak, "correct horse battery staple, and then some");
  for (const [flag, cause] of [
    [`--cluster-secret-file=${weak}`, "the secret is too weak"],
    [`--encryption-key-file=${cluster.secretFile}`, "contains the master key"],
  ] as const)
    expect((await m1.refused({ begin: cluster.managedFlags(m1), flags: [flag] })).log).toContain(cause);
});

test("a member with a wrong secret or without --secure names the cause, and does not join", async () => {
  await Promise.all(cluster.members.slice(0, 2).map((member) => cluster.launch(member)));
  await cluster.launch(m3, { begin: cluster.plainFlags(m3) });
  await logs(m3, "the peer requires TLS; start this member with --secure");
  await logs(m1, "rejected connection on peer endpoint");
  await m3.kill();
  const ca = new TestCa(folder);
  const { certFile, keyFile } = ca.issue("peer");
  const own = [
    `--peer-cert-file=${certFile}`,
    `--peer-key-file=${keyFile}`,
    `--peer-trusted-ca-file=${ca.caFile}`,
  ];
  await cluster.launch(m3, { begin: cluster.tlsFlags(m3), flags: [...own, "--auto-tls"] });
  await logs(m3, "the peer runs with --secure; start this member with it too");
  await m3.kill();
  await cluster.launch(m3, { flags: [`--cluster-secret-file=${newSecretFile()}`] });
  await logs(m3, "wrong cluster secret");
  expect((await ask(m3, "/readyz")).status).toBe(503);
  await m3.kill();
});

test("a client without credentials gets no data from the first start on", async () => {
  await withStranger(async () => {
    await cluster.launch(m3);
    await cluster.voters();
  });
  expect(await watchByWebSocket(m1)).toContain("user name is empty");
  const status = await ask(m1, "/v3/auth/status", { method: "POST", body: "{}" });
  expect(await status.json()).toMatchObject({ enabled: true });
});

test("of all RPCs, REST operations and console pages, only probes and the login work without credentials", async () => {
  expect(await servedOf(m1, allRpcs, allRoutes)).toEqual([
    "/etcdserverpb.Auth/AuthStatus",
    ...["Check", "List", "Watch"].map((name) => `/grpc.health.v1.Health/${name}`),
    "POST /v3/auth/status",
    // The front page and the API explorer are static files.
    ...["/ui/login", "/", "/docs", "/metrics", "/version", "/health", "/livez", "/readyz"].map(
      (path) => `GET ${path}`,
    ),
  ]);
});

test("the console does not offer to disable authentication, and names the secret for commands", async () => {
  const htmlOf = async (path: string) => (await ask(m1, path, {}, cluster.rootTls)).text();
  for (const path of ["/ui/users", "/ui/palette?find=disable+authentication"])
    expect(await htmlOf(path)).not.toContain("/ui/users/disable");
  expect(await htmlOf("/ui/users/disable")).toContain("cannot be disabled");
  expect(await htmlOf("/ui/users")).toContain("KEELSON_SECRET_FILE");
});

test("root can log in only with a certificate until its password is set", async () => {
  expect(await statusOf(asRoot(""))).toBe(401);
  expect(await statusOf(asRoot("root"))).toBe(401);
  expect(await statusOf({}, cluster.rootTls)).toBe(200);
});

test("keelson credentials prints curl and etcdctl commands that work, and keeps the password until it is reset", async () => {
  const lines = (await credentials("--client=root")).split("\n").map((line) => line.trim());
  const { etcdctl } = await ensureEtcd();
  for (const program of ["curl", "etcdctl"]) {
    const line = lines.find((one) => one.includes(`${program} --`))!.replace("etcdctl --", `${etcdctl} --`);
    expect(await Bun.spawn(["sh", "-c", line], { stderr: "ignore" }).stdout.text()).toContain(urlOf(m3));
  }
  for (const file of ["root.password", "root.key"]) expect(statSync(join(dir, file)).mode & 0o077).toBe(0);
  expect(await statusOf({}, clientTls("root"))).toBe(200);

  const first = rootPassword();
  expect(await credentials()).toContain("unchanged");
  expect(await statusOf(asRoot(first))).toBe(200);
  await credentials("--reset-password");
  expect([await statusOf(asRoot(first)), await statusOf(asRoot(rootPassword()))]).toEqual([401, 200]);
});

test("commands that use REST or gRPC accept the secret as their credential", async () => {
  // The exit code of `status` depends on the rejected requests of the tests before.
  expect((await cluster.run("status")).out).toContain("In sync");
  for (const words of ["health", "managed status", "ctl endpoint health --cluster"])
    await cluster.succeeds(words);
  await cluster.succeeds("snapshot save", join(folder, "saved.db"));
});

test("a command with a wrong secret names the cause, and replaces no file", async () => {
  const before = readFileSync(caFile, "utf8");
  const wrong = await cluster.run("credentials", `--dir=${dir}`, `--cluster-secret-file=${newSecretFile()}`);
  expect(wrong).toMatchObject({ code: 1, error: expect.stringContaining("wrong or missing cluster secret") });
  expect(readFileSync(caFile, "utf8")).toBe(before);
});

test("a client certificate that expires soon is reported once it is used", async () => {
  await cluster.succeeds("ctl user add --no-password web");
  await credentials("--client=web", "--days=10");
  expect((await ask(m1, "/api/v1/kv/a", { method: "PUT" }, clientTls("web"))).status).toBe(403);
  await logs(m1, "a client certificate expires soon");
  // The metrics need no login, so they do not name the user.
  const metrics = await (await ask(m1, "/metrics")).text();
  expect(metrics).toMatch(/expiry_days.*a client certificate in use"\} 9\./);
  expect(metrics).not.toContain("of web");
  expect((await cluster.run("doctor")).out).toMatch(
    /client certificate of web on m1 expires.*keelson credentials/,
  );
});

test("a client certificate is not accepted as a member's, and a member's cannot log in", async () => {
  const issued = (kind: CaKind, ...uses: ("server" | "client")[]): ClientTls => {
    const ca = caOf(readRandomSecrets(cluster.secretFile)[0]!, kind);
    const { certificate, key } = makeCertificate({ commonName: "root", uses, ...always }, ca);
    const [certFile, keyFile] = [join(folder, "made.crt"), join(folder, "made.key")];
    writeFileSync(certFile, certificate);
    writeFileSync(keyFile, key);
    return { certFile, keyFile, insecureSkipVerify: true };
  };
  const askPeer = (tls: ClientTls) =>
    fetchMember(`https://127.0.0.1:${m1.peerPort}`, "/version", {}, { ...tls, insecureSkipVerify: true });
  expect(await askPeer(issued("peer", "client"))).toBeInstanceOf(Response);
  for (const tls of [{}, clientTls("root"), issued("client", "client")])
    await expect(askPeer(tls)).rejects.toThrow();
  await expect(statusOf({}, issued("peer", "server", "client"))).rejects.toThrow();
  await expect(statusOf({}, issued("client", "server"))).rejects.toThrow();
  await logs(m1, "incompatible key usage");
});

test("authentication cannot be disabled, by a command, a setup or a migration", async () => {
  const refusal = "authentication cannot be disabled";
  expect((await cluster.run("ctl auth disable")).error).toContain(refusal);
  const init = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '{"setup":{"authentication":false}}',
  };
  expect(await (await ask(m1, "/api/v1/apply", init, cluster.rootTls)).text()).toContain(refusal);
  const client = cluster.client();
  const data = toBinary(MoveBatchSchema, create(MoveBatchSchema, { auth: { enabled: false } }));
  await expect(client.call("moveIn", { source: 1n, data }).finally(() => client.close())).rejects.toThrow(
    refusal,
  );
  expect(await statusOf({})).toBe(401);
});

test("restoring a snapshot without authentication, with its users, keeps authentication and root's password", async () => {
  await withStranger(() => cluster.succeeds("restore --with-users --yes", `--file=${openSnapshot}`));
  expect((await ask(m1, "/api/v1/kv/from-snapshot", asRoot(rootPassword()))).status).toBe(200);
  expect(await cluster.succeeds("ctl user list")).toBe("root\n");
});

test("a restart without --secure is refused", async () => {
  await m3.stop();
  for (const begin of [cluster.plainFlags(m3), []]) {
    const { code, log } = await m3.refused({ begin });
    expect([code, log.trim().split("\n").at(-1)]).toEqual([
      2,
      expect.stringContaining("was used with --secure"),
    ]);
  }
});

test("a member whose host name has changed keeps its name, and its certificate has the new host name and those of --tls-san", async () => {
  const wrapper = ["unshare", "--map-root-user", "--uts", "sh", "-c", 'hostname renamed && exec "$@"', "sh"];
  const begin = cluster.managedFlags(m3).filter((flag) => !flag.startsWith("--name="));
  await cluster.launch(m3, { wrapper, begin, flags: ["--tls-san=lb.example"] });
  await cluster.serving();
  const askAs = (serverName: string) => ask(m3, "/api/v1/members", {}, { ...cluster.rootTls, serverName });
  for (const name of ["renamed", "lb.example"])
    expect(await (await askAs(name)).text()).toContain('"name":"m3"');
  await expect(askAs("other.example")).rejects.toThrow("other.example");
});

test("a wiped member is repaired and the secret is rotated without losing a write", async () => {
  await using writer = new Writer(cluster, () => clientTls("root"));
  const before = await cluster.voters([m1]);
  await cluster.wipe(m3);
  await writer.progresses();
  await withStranger(async () => {
    await cluster.launch(m3);
    await cluster.voters();
  });
  expect((await cluster.voters())["m3"]).not.toBe(before["m3"]!);

  const oldTls = cluster.rootTls;
  const [old, next] = [readFileSync(cluster.secretFile, "utf8"), randomBytes(32).toHex()];
  const restartWith = (...lines: string[]): Promise<void> => {
    writeFileSync(cluster.secretFile, lines.join("\n"));
    // With one member down, a write needs both of the others, whichever lines they have.
    return cluster.roll(() => writer.progresses());
  };
  const oldCaFile = join(folder, "old-ca.crt");
  writeFileSync(oldCaFile, readFileSync(caFile));
  await credentials();
  expect(readFileSync(caFile, "utf8")).toBe(readFileSync(oldCaFile, "utf8"));
  const watch = cluster.run("ctl watch unchanged");
  // The command has read the secret when its watch is open, on whichever member answered first.
  await until("the watch is open", async () => {
    const metrics = await Promise.all(
      cluster.members.map(async (member) => (await ask(member, "/metrics", {}, oldTls)).text()),
    );
    return metrics.some((text) => /^etcd_debugging_mvcc_watcher_total [1-9]/m.test(text));
  });
  await restartWith(old, next);
  await cluster.reportsRotation("step 1 of 3 is complete", "old secret are in use", "root at 127.0.0.1");
  await credentials();
  await restartWith(next, old);
  await logs(m1, "was not issued from the first secret");
  await cluster.reportsRotation("step 2 of 3 is complete", "old secret are in use", "root at 127.0.0.1");
  await until("the watch has ended", () => Bun.peek.status(watch) !== "pending");
  expect(await watch).toMatchObject({
    code: 5,
    error: expect.stringContaining("wrong or missing cluster secret"),
  });
  await credentials("--client=root");
  await cluster.reportsRotation("ready for step 3");
  const forgotten = Bun.spawn(
    [(await ensureEtcd()).etcdctl, `--endpoints=${urlOf(m1)}`, `--cacert=${oldCaFile}`, "get", "a"],
    { stderr: "ignore" },
  );
  await cluster.reportsRotation("rejected by: a client at 127.0.0.1").finally(() => forgotten.kill());
  await restartWith(next);
  await cluster.reportsRotation("only one cluster secret");
  await writer.expectNothingLost();
  await expect(statusOf({}, { ...oldTls, insecureSkipVerify: true })).rejects.toThrow();
  expect(await statusOf(asRoot(rootPassword()), { caFile })).toBe(200);
});
