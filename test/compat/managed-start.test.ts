/** How managed members form a cluster, what they answer while they wait, and what they refuse. */
import { afterEach, expect, test } from "bun:test";
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { TestCa } from "../../src/transport/tls/test-support";
import { SmallDisk } from "../faults/disks";
import { put } from "../tools/backups";
import type { ClusterMember } from "../tools/cluster";
import { DatagramReceiver } from "../tools/datagrams";
import { GrpcClient, statusOfReply } from "../tools/grpc-client";
import { type ManagedCluster, newManagedCluster, newSecretFile, waitsWith } from "../tools/managed-cluster";
import { freePorts, scratchDir } from "../tools/server";

type Three = [ClusterMember, ClusterMember, ClusterMember];

const clusters: ManagedCluster[] = [];
afterEach(() => Promise.all(clusters.splice(0).map((cluster) => cluster.kill())));

async function newCluster(size: number): Promise<ManagedCluster> {
  clusters.push(await newManagedCluster({ size }));
  return clusters.at(-1)!;
}

async function page(url: string, init?: RequestInit): Promise<[number, string]> {
  const answer = await fetch(url, init);
  return [answer.status, await answer.text()];
}

const hasLog = ({ dataDir }: ClusterMember) => existsSync(join(dataDir, "log"));

test("a waiting member is alive, says why it is not ready, keeps systemd waiting, and stops cleanly", async () => {
  const cluster = await newCluster(2);
  const [member, absent] = cluster.members as [ClusterMember, ClusterMember];
  const metricsUrl = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  const systemd = new DatagramReceiver(join(scratchDir("notify"), "socket"));
  await cluster.launch(member, {
    flags: [`--listen-metrics-urls=${metricsUrl}`],
    env: { NOTIFY_SOCKET: systemd.name },
  });
  const why = `no response from ${absent.peerUrl}`;
  await waitsWith(member, why);
  const says = expect.stringContaining("a peer is unreachable, or rejects this member. For details, see");
  for (const url of [member.clientUrl, metricsUrl]) {
    expect(await page(`${url}/livez`)).toEqual([200, "ok\n"]);
    expect(await page(`${url}/readyz`)).toEqual([503, says]);
    expect(await page(`${url}/health`)).toEqual([503, expect.stringContaining('"health":"false"')]);
    expect((await page(`${url}/metrics`))[1]).toContain('keelson_managed_waiting{reason="unreachable"} 1');
  }
  const write = { method: "POST", body: "{}" };
  expect(JSON.parse((await page(`${member.clientUrl}/v3/kv/put`, write))[1])).toEqual({
    code: 14,
    message: says,
  });
  const [, problem] = await page(`${member.clientUrl}/api/v1/kv/key`, { ...write, method: "PUT" });
  expect(JSON.parse(problem)).toMatchObject({ status: 503, detail: says, outcome: "not-applied" });
  const client = new GrpcClient(member.clientUrl);
  expect(statusOfReply(await client.unary(KV.method.range, { key: Buffer.from("key") }))).toEqual({
    code: 14,
    text: says,
  });
  client.close();

  expect((await member.stop())?.code).toBe(0);
  const told: string[] = [];
  for (let next = await systemd.next(); next !== undefined; next = await systemd.next(50)) told.push(next);
  systemd.close();
  expect(told).toEqual(
    expect.arrayContaining([
      expect.stringMatching(/^EXTEND_TIMEOUT_USEC=/),
      expect.stringContaining(why),
      "STOPPING=1",
    ]),
  );
  expect(told).not.toContain("READY=1");
  expect(member.server!.log().split(why)).toHaveLength(2);
});

test("members form one cluster in any order, but not with a wrong secret or a wrong size", async () => {
  const cluster = await newCluster(3);
  const [first, second, third] = cluster.members as Three;
  await cluster.launch(third);
  await cluster.launch(first);
  await cluster.launch(second, { flags: [`--cluster-secret-file=${newSecretFile()}`] });
  await waitsWith(second, "wrong cluster secret");
  await waitsWith(first, `${second.peerUrl} (wrong cluster secret`);
  await second.kill();
  await cluster.launch(second, { flags: ["--cluster-size=5"] });
  await waitsWith(first, "--cluster-size is 3 on this member, but differs on m2");
  expect(cluster.members.filter(hasLog)).toEqual([]);

  await second.kill();
  await cluster.launch(second);
  const before = await cluster.voters();
  await put(first.clientUrl, "key", "value");

  await cluster.wipe(second);
  await cluster.launch(second);
  const after = await cluster.voters();
  expect([after["m1"], after["m3"]]).toEqual([before["m1"], before["m3"]]);
  expect(after["m2"]).not.toBe(before["m2"]);
  expect(await page(`${second.clientUrl}/api/v1/kv/key`)).toEqual([200, "value"]);
});

test("a lost majority waits until --force-new-cluster-on names the survivor", async () => {
  const cluster = await newCluster(3);
  const [survivor, ...lost] = cluster.members as Three;
  for (const member of cluster.members) await cluster.launch(member);
  await cluster.voters();
  await put(survivor.clientUrl, "key", "value");
  for (const member of lost) await cluster.wipe(member);
  for (const member of lost) await cluster.launch(member);
  await waitsWith(lost[0], "--force-new-cluster-on");
  expect(lost.filter(hasLog)).toEqual([]);

  await cluster.kill();
  for (const member of cluster.members)
    await cluster.launch(member, { flags: ["--force-new-cluster-on=m1"] });
  await cluster.voters();
  expect(await page(`${lost[1].clientUrl}/api/v1/kv/key`)).toEqual([200, "value"]);
});

test("a member waits while its data directory is read-only", async () => {
  const cluster = await newCluster(1);
  const member = cluster.members[0]!;
  const disk = SmallDisk.mount(member.dataDir, 128);
  try {
    disk.remount("ro");
    await cluster.launch(member);
    await waitsWith(member, `disk: cannot write to ${member.dataDir}`);
    expect(await page(`${member.clientUrl}/livez`)).toEqual([200, "ok\n"]);
    disk.remount("rw");
    await cluster.voters();
  } finally {
    await cluster.kill();
    disk.unmount();
  }
});

test("a peer list that leads to another cluster changes nothing on either side", async () => {
  const [own, other] = [await newCluster(1), await newCluster(1)];
  const [[member], [foreign]] = [own.members, other.members] as [[ClusterMember], [ClusterMember]];
  const sameSecret = `--cluster-secret-file=${other.secretFile}`;
  await other.launch(foreign);
  const foreignIds = await other.voters();
  const misled = { flags: [sameSecret, "--name=visitor", `--peers=${foreign.peerUrl}`] };
  await own.launch(member, misled);
  await waitsWith(member, "--peers does not include this member");
  await own.wipe(member);

  await own.launch(member);
  await own.voters();
  await member.stop();
  writeFileSync(join(member.dataDir, "state-1", "state.db"), "not a database".repeat(100));
  await own.launch(member, misled);
  await waitsWith(member, "the volume belongs to cluster");
  expect(readdirSync(member.dataDir).filter((name) => name.startsWith("set-aside"))).toEqual([]);
  expect(await other.voters()).toEqual(foreignIds);
});

test("startup and --check reject a weak secret, and peers that are indistinguishable from clients", async () => {
  const cluster = await newCluster(1);
  const member = cluster.members[0]!;
  const weak = join(scratchDir("weak"), "secret");
  writeFileSync(weak, "hunter2\n");
  const ca = new TestCa(scratchDir("shared"));
  const { certFile, keyFile } = ca.issue("member");
  const sharedCa = ["", "peer-"].flatMap((kind) => [
    `--${kind}cert-file=${certFile}`,
    `--${kind}key-file=${keyFile}`,
    `--${kind}trusted-ca-file=${ca.caFile}`,
  ]);
  const https = [member.clientUrl, member.peerUrl].map((url) => url.replace("http", "https"));
  sharedCa.push(`--listen-client-urls=${https[0]}`, `--listen-peer-urls=${https[1]}`);
  const cases = [
    [[...sharedCa, "--cluster-secret-file=", `--peers=${https[1]},peer.invalid`], "trust the same CA"],
    [[`--cluster-secret-file=${weak}`], "the secret is too weak"],
    [
      ["--cluster-secret-file=", `--peers=${member.peerUrl},peer.invalid`],
      "must be able to distinguish peers from clients",
    ],
  ] as const;
  for (const [flags, message] of cases) {
    for (const check of [[], ["--check"]]) {
      const logBytes = member.server?.log().length ?? 0;
      const { code, log } = await member.refused({
        begin: cluster.managedFlags(member),
        flags: [...flags, ...check],
      });
      expect([code, log.slice(logBytes)]).toEqual([2, expect.stringContaining(message)]);
      expect(log).not.toContain("hunter2");
    }
  }
  expect(existsSync(join(member.dataDir, "managed.json"))).toBe(false);
});
