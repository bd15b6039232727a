/** Moves managed clusters of release 0.3.0 to `--secure`, in the ways that the manual describes. */
import { afterEach, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { clientCaBundle } from "../../src/base/crypto/secret-ca";
import { TestCa } from "../../src/transport/tls/test-support";
import type { ClusterMember } from "../tools/cluster";
import { readiness } from "../tools/managed-cluster";
import { ensureReleased } from "../tools/released";
import { ask, logs, newSecureCluster, quickFlags, type SecureCluster, Writer } from "../tools/secure-cluster";
import { scratchDir, Server } from "../tools/server";
import { isFullLevel } from "../tools/level";
import { until } from "../tools/until";

let cluster: SecureCluster;
afterEach(() => cluster.kill());

function launchReleased(member: ClusterMember, flags: readonly string[]): void {
  const command = [ensureReleased("0.3.0"), ...member.addressFlags(), ...quickFlags, ...flags];
  member.server = new Server("keelson", command, member.clientPort, member.dataDir, member.logFile, {});
}

test("a cluster of 0.3.0 with its own certificates moves by rolling restarts, without downtime", async () => {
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

test("a cluster of 0.3.0 without TLS moves with one restart of each member, and gets authentication", async () => {
  cluster = await newSecureCluster({ size: 3, flags: quickFlags });
  const [m1, m2, m3] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  for (const member of cluster.members) launchReleased(member, cluster.plainFlags(member));
  for (const member of cluster.members)
    await until("it is ready", async () => (await readiness(member)) === "ok");

  await m1.stop();
  await cluster.launch(m1);
  await logs(m1, "the peer does not use TLS; start it with --secure");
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
