/** A cluster of the previous release becomes a managed one by a single rolling restart. */
import { expect, test } from "bun:test";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { type ClusterMember } from "../tools/cluster";
import { ClusterClient } from "../tools/cluster-client";
import { newManagedCluster } from "../tools/managed-cluster";
import { ensureReleased } from "../tools/released";
import { Server } from "../tools/server";
import { until } from "../tools/until";

test("a cluster of 0.2.0 becomes managed with a secret under a writer, and then repairs a wiped member", async () => {
  const release = ensureReleased("0.2.0");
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
