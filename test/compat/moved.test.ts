/** A member that is restarted at another address goes on in its cluster. */
import { expect, test } from "bun:test";
import { type Cluster, type ClusterMember, startCluster } from "../tools/cluster";
import { freePorts } from "../tools/server";
import { ClusterLoad } from "./cluster-load";
import { until } from "../tools/until";

const calibrating = process.env["KEELSON_TEST_SUBJECT"] === "etcd";

async function startedElsewhere(member: ClusterMember, flags: (url: string) => readonly string[]) {
  await member.stop();
  const [port] = await freePorts(1);
  const url = `http://127.0.0.1:${port}`;
  await member.start({ begin: ["--listen-peer-urls", url, ...flags(url)] });
  return url;
}

async function peerUrlOf(cluster: Cluster, name: string): Promise<string> {
  const list = await (await cluster.etcdctl()).ok(["member", "list"]);
  return list
    .split("\n")
    .find((line) => line.includes(`, ${name},`))!
    .split(", ")[3]!;
}

test.skipIf(calibrating)(
  "a member changes its address under load without lost, stale or rejected requests",
  async () => {
    const cluster = await startCluster({ size: 3 });
    const m3 = cluster.members[2]!;
    const load = new ClusterLoad(cluster, 4);
    const writes = (count = load.acknowledged.length + 200) =>
      until("writes succeed", () => load.acknowledged.length >= count);
    await writes();
    await startedElsewhere(m3, () => []);
    const own = await cluster.etcdctl([m3]);
    expect(await own.ok(["get", "x/0"])).toContain("x/0");
    await writes();
    await load.stop();
    expect(load.errors).toEqual([]);
    expect(await load.check(m3.clientUrl)).toEqual([]);
    await cluster.kill();
  },
);

test("a moved member of three serves immediately, and updates its peer URL once its flags are correct", async () => {
  const cluster = await startCluster({ size: 3 });
  const [m1, m2, m3] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  const stale = await startedElsewhere(m3, () => [
    "--name=m3",
    `--initial-advertise-peer-urls=${m3.peerUrl}`,
  ]);
  const own = await cluster.etcdctl([m3]);
  await own.ok(["put", "after", "moving"]);
  expect(await own.ok(["get", "after", "--print-value-only"])).toBe("moving\n");
  // It counts: with one of the others gone, two are still a majority.
  await m1.stop();
  await own.ok(["put", "with two", "1"]);
  expect(await (await cluster.etcdctl([m2])).ok(["get", "with two", "--print-value-only"])).toBe("1\n");
  await m1.start({ begin: [] });
  if (!calibrating) {
    await until("it says how to tell the cluster", () =>
      m3.server!.log().includes("keelson ctl member update"),
    );
    expect(await peerUrlOf(cluster, "m3")).toBe(m3.peerUrl);
    expect(stale).not.toBe(m3.peerUrl);
    // With flags that lead to it, the cluster learns its address by itself.
    const url = await startedElsewhere(m3, (now) => ["--name=m3", `--initial-advertise-peer-urls=${now}`]);
    await until("the cluster knows", async () => (await peerUrlOf(cluster, "m3")) === url);
  }
  await cluster.kill();
});
