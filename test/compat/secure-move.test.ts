/** Migrates managed clusters of the last release to `--secure`, following each procedure in the manual. */
import { afterEach, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { clientCaBundle } from "../../src/base/crypto/secret-ca";
import { TestCa } from "../../src/transport/tls/test-support";
import type { ClusterMember } from "../tools/cluster";
import { readiness } from "../tools/managed-cluster";
import { runToEnd } from "../tools/install";
import { pageText } from "../tools/manual";
import { ensureReleased } from "../tools/released";
import {
  ask,
  logs,
  newSecureCluster,
  quickFlags,
  type SecureCluster,
  urlOf,
  Writer,
} from "../tools/secure-cluster";
import { keelsonCommand, scratchDir, Server } from "../tools/server";
import { isFullLevel } from "../tools/level";
import { until } from "../tools/until";

let cluster: SecureCluster;
afterEach(() => cluster.kill());

function launchReleased(member: ClusterMember, flags: readonly string[]): void {
  const command = [ensureReleased(), ...member.addressFlags(), ...quickFlags, ...flags];
  member.server = new Server("keelson", command, member.clientPort, member.dataDir, member.logFile, {});
}

test("a cluster with its own certificates moves by rolling restarts, without downtime", async () => {
  cluster = await newSecureCluster({ size: 3, flags: quickFlags });
  const folder = scratchDir("move");
  const [ca, peerCa] = [new TestCa(folder), new TestCa(folder, "peer-ca")];
  const [server, peer, root] = [ca.issue("server"), peerCa.issue("peer"), ca.issue("root")];
  const serverPair = [`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`];
  const peerPair = [`--peer-cert-file=${peer.certFile}`, `--peer-key-file=${peer.keyFile}`];
  const cas = [
    `--trusted-ca-file=${ca.caFile}`,
    "--client-cert-auth",
    `--peer-trusted-ca-file=${peerCa.caFile}`,
  ];
  for (const member of cluster.members)
    launchReleased(member, [...cluster.tlsFlags(member), ...serverPair, ...peerPair, ...cas]);
  const bothCas = join(folder, "both.crt");
  writeFileSync(bothCas, readFileSync(ca.caFile, "utf8") + clientCaBundle(cluster.rootTls.secrets!));
  cluster.probeTls = { ...root, caFile: bothCas };
  await cluster.serving();
  await using writer = new Writer(cluster, () => cluster.probeTls);
  const restartWith = (...flags: string[]) =>
    cluster.roll(
      () => writer.progresses(),
      () => ({ flags }),
    );

  await restartWith(...serverPair, ...peerPair, ...cas);
  // The operator's certificate takes precedence, so the secret alone does not verify the server.
  await expect(ask(cluster.members[0]!, "/health", {}, cluster.rootTls)).rejects.toThrow("unknown authority");
  await cluster.succeeds("credentials", `--dir=${join(folder, "out")}`, `--cacert=${ca.caFile}`);
  await restartWith(...cas);
  cluster.probeTls = cluster.rootTls;
  if (isFullLevel) {
    await restartWith();
    expect((await ask(cluster.members[0]!, "/api/v1/members")).status).toBe(401);
  }
  await writer.expectNothingLost();
});

test("systemd settings with a certificate directory move by the manual's steps, and a password client keeps working", async () => {
  cluster = await newSecureCluster({ size: 3 });
  const cwd = scratchDir("move");
  const text = (name: string): string => readFileSync(join(cwd, name), "utf8");
  let program = [ensureReleased()];
  const run = (words: string) => runToEnd([...program, ...words.split(" ")], { cwd });
  run("init systemd .");
  // `--secure` rejects the existing cluster secret, so replace it as step 1 of the manual says.
  writeFileSync(join(cwd, "secrets/cluster-secret"), `${randomBytes(32).toString("base64url")}\n`);
  run(`certs ${cluster.members.map(({ name }) => `${name}=127.0.0.1`).join(" ")}`);
  mkdirSync(join(cwd, "backups"));
  const local = (paths: string) =>
    paths.replaceAll("/etc/keelson", cwd).replaceAll("/var/backups/keelson", join(cwd, "backups"));
  writeFileSync(join(cwd, "apply.yaml"), local(text("apply.yaml")));
  const settings = new Map(
    Array.from(text("keelson.env").matchAll(/^(\w+)=(.*)/gm), ([, name, value]) => [name!, value!]),
  );
  for (const name of ["KEELSON_LISTEN_METRICS_URLS", "KEELSON_SECURE"]) settings.delete(name);
  settings.set("KEELSON_CERTS_DIR", "/etc/keelson/certs").set("KEELSON_CLIENT_CERT_AUTH", "false");
  const launch = (member: ClusterMember): void => {
    const own = [...settings].map(([name, value]) => [
      name,
      local(value.replace("/certs", `/certs/${member.name}`)),
    ]);
    const env = {
      ...Object.fromEntries(own),
      KEELSON_NAME: member.name,
      KEELSON_DATA_DIR: member.dataDir,
      KEELSON_PEERS: cluster.members.map(({ peerPort }) => `127.0.0.1:${peerPort}`).join(),
      KEELSON_LISTEN_CLIENT_URLS: urlOf(member),
      KEELSON_LISTEN_PEER_URLS: `https://127.0.0.1:${member.peerPort}`,
    };
    member.server = new Server(
      "keelson",
      [...program, ...quickFlags],
      member.clientPort,
      member.dataDir,
      member.logFile,
      env,
    );
  };
  let caFile = join(cwd, "certs/ca.crt");
  const headers = { authorization: `Basic ${btoa(`root:${text("secrets/root-password").trim()}`)}` };
  const allAcceptWrites = async (): Promise<void> => {
    for (const member of cluster.running)
      await until(
        `${member.name} accepts a write`,
        async () => (await ask(member, "/api/v1/kv/a", { method: "PUT", body: "x", headers }, { caFile })).ok,
      );
  };
  const roll = async (): Promise<void> => {
    for (const member of cluster.members) {
      await member.stop();
      await allAcceptWrites();
      launch(member);
      await cluster.serving();
    }
    await allAcceptWrites();
  };
  const rotate = async (): Promise<void> => {
    run("keygen cluster.secret");
    const [old, next] = [text("secrets/cluster-secret"), text("cluster.secret")];
    for (const [lines, status] of [
      [old + next, "Ready for step 2"],
      [next + old, "Ready for step 3"],
      [next, "only one cluster secret"],
    ] as const) {
      writeFileSync(join(cwd, "secrets/cluster-secret"), lines);
      await roll();
      await until(status, async () => {
        await Bun.sleep(100);
        return (
          await (await ask(cluster.members[0]!, "/api/v1/overview", { headers }, { caFile })).text()
        ).includes(status);
      });
    }
  };
  for (const member of cluster.members) launch(member);
  await cluster.serving();
  program = [...keelsonCommand()];
  await roll();

  const section = /### Move an existing cluster(.*?)\n#/s.exec(pageText("web/docs/tls.md"))![1]!;
  for (const step of section.split(/^\d\. /m).slice(1)) {
    for (const [, name, value] of step.matchAll(/Add `(KEELSON_\w+)=(.*?)`/g)) settings.set(name!, value!);
    for (const [, name] of step.matchAll(/Remove `(KEELSON_\w+)`/g)) settings.delete(name!);
    await (step.startsWith("[Rotate") ? rotate() : roll());
    for (const [, words] of step.matchAll(/`keelson (credentials .*?)`/g)) {
      run(`${words} --endpoints=${cluster.endpoints}`);
      caFile = join(cwd, "credentials/ca.crt");
    }
  }
  expect([...settings.values()].join()).not.toContain("/certs");
  expect(run(`ctl get a --cluster-secret-file=cluster.secret --endpoints=${cluster.endpoints}`)).toContain(
    "x",
  );
});

test("a cluster without TLS moves with one restart of each member, and gets authentication", async () => {
  cluster = await newSecureCluster({ size: 3, flags: quickFlags });
  const [m1, m2, m3] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  for (const member of cluster.members) launchReleased(member, cluster.plainFlags(member));
  for (const member of cluster.members)
    await until("it is ready", async () => (await readiness(member)) === "ok");

  await m1.stop();
  await cluster.launch(m1);
  // The peer URL of m1 has changed, so m1 waits for the other members.
  await logs(m1, "could not confirm its peer URL");
  await until(
    "the others write",
    async () => (await fetch(`${m2.clientUrl}/api/v1/kv/old`, { method: "PUT", body: "x" })).ok,
  );
  expect((await ask(m1, "/api/v1/kv/old?serializable=true")).status).toBe(503);
  for (const member of [m2, m3]) {
    await member.stop();
    await cluster.launch(member);
  }
  await cluster.voters();
  expect((await ask(m1, "/api/v1/kv/old")).status).toBe(401);
  expect(await cluster.succeeds("ctl get old")).toBe("old\nx\n");
  await until(
    "all peer URLs are https",
    async () => !(await cluster.succeeds("ctl member list")).includes("http://"),
  );
});

test("a new member with --secure names the flag that a peer without TLS lacks", async () => {
  cluster = await newSecureCluster({ size: 2, flags: quickFlags });
  const [m1, m2] = cluster.members as [ClusterMember, ClusterMember];
  launchReleased(m2, cluster.plainFlags(m2));
  await cluster.launch(m1);
  await logs(m1, "the peer does not use TLS; start it with --secure");
});
