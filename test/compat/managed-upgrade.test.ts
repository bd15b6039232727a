/** A cluster becomes a managed one, or stops being one, by a single rolling restart. */
import { expect, test } from "bun:test";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { runCommand } from "../rest/commands";
import { type ClusterMember } from "../tools/cluster";
import { ClusterClient } from "../tools/cluster-client";
import { newManagedCluster } from "../tools/managed-cluster";
import { ensureReleased } from "../tools/released";
import { Server } from "../tools/server";
import { until, untilAnswered } from "../tools/until";

test("a static cluster of the last release becomes managed with a secret under a writer, and then repairs a wiped member", async () => {
  const release = ensureReleased();
  const cluster = await newManagedCluster({ size: 3 });
  const launchReleased = (member: ClusterMember): void => {
    const command = [release, ...member.addressFlags(), ...member.clusterFlags("new", cluster.founders)];
    member.server = new Server("keelson", command, member.clientPort, member.dataDir, member.logFile, {});
  };
  const client = new ClusterClient(() => cluster.members.map(({ clientUrl }) => clientUrl));
  const acknowledged: string[] = [];
  const writing = new AbortController();
  const write = async (): Promise<void> => {
    for (let count = 0; !writing.signal.aborted; count++) {
      // A put of a new key can be repeated, like a read.
      const reply = await client.unary("read", KV.method.put, { key: Buffer.from(`key/${count}`) });
      if (reply.ok) acknowledged.push(`key/${count}`);
      await Bun.sleep(20);
    }
  };
  const moreWrites = (count = acknowledged.length + 5) =>
    until("writes succeed", () => acknowledged.length >= count);
  try {
    for (const member of cluster.members) launchReleased(member);
    const before = await cluster.voters();
    const writer = write();
    for (const member of cluster.members) {
      await moreWrites();
      await member.stop();
      await cluster.launch(member);
      expect(await cluster.voters()).toEqual(before);
    }
    const required = "peers without the cluster secret are rejected from now on";
    await until("all are managed", () =>
      cluster.members.every(({ server }) => server!.log().includes(required)),
    );

    const wiped = cluster.members[0]!;
    await cluster.wipe(wiped);
    await moreWrites();
    await cluster.launch(wiped);
    expect((await cluster.voters())[wiped.name]).not.toBe(before[wiped.name]);
    writing.abort();
    await writer;
    const repaired = new ClusterClient(() => [wiped.clientUrl]);
    const { kvs } = await repaired.call("read", KV.method.range, {
      key: Buffer.from("key/"),
      rangeEnd: Buffer.from("key0"),
    });
    repaired.close();
    expect(kvs.map(({ key }) => Buffer.from(key).toString())).toEqual(expect.arrayContaining(acknowledged));

    const [, second, third] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    await second.stop();
    await second.launch({ begin: [] });
    await until("it is rejected", () => third.server!.log().includes("the cluster secret is required"));
  } finally {
    writing.abort();
    await cluster.kill();
    client.close();
  }
});

test("every member reports a follower or a leader without --peers, until no member has the flag", async () => {
  const cluster = await newManagedCluster({ size: 3 });
  const restartWithoutPeers = async (member: ClusterMember): Promise<void> => {
    await member.stop();
    await member.start();
  };
  const failure = 'keelson_condition{name="shared-settings",state="failed"} 1';
  const metricsOf = async ({ clientUrl }: ClusterMember) => (await fetch(`${clientUrl}/metrics`)).text();
  const statusOf = async ({ clientUrl }: ClusterMember) => (await runCommand(clientUrl, ["status"])).out;
  try {
    const [first, ...others] = cluster.members as [ClusterMember, ...ClusterMember[]];
    for (const member of cluster.members) {
      // A cluster secret requires --peers.
      const begin = cluster.managedFlags(member).filter((flag) => !flag.includes("secret"));
      await member.launch({ begin });
    }
    const ids = await cluster.voters();
    await untilAnswered("it is managed", async () => (await statusOf(first)).includes("intended size 3"));
    await restartWithoutPeers(first);
    for (const leader of [others[0]!, first]) {
      const headers = { "content-type": "application/json" };
      const url = `${first.clientUrl}/api/v1/members/${ids[leader.name]}/lead`;
      await untilAnswered("the leader moves", async () => (await fetch(url, { method: "POST", headers })).ok);
      for (const member of cluster.members) {
        await untilAnswered(`${member.name} reports it`, async () => {
          const status = await statusOf(member);
          return (
            status.startsWith(`At risk: Managed mode is not active on ${first.name}.`) &&
            status.includes(`Restart ${first.name} with --peers`) &&
            (await metricsOf(member)).includes(failure)
          );
        });
      }
    }
    for (const member of others) await restartWithoutPeers(member);
    await untilAnswered("it is healthy", async () => (await statusOf(first)).startsWith("Healthy"));
    expect(await metricsOf(first)).not.toContain(failure);
  } finally {
    await cluster.kill();
  }
});
