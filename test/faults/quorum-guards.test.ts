/** An operator's command must neither split a managed cluster nor take its quorum. */
import { afterEach, expect, onTestFinished, test } from "bun:test";
import { put } from "../tools/backups";
import { type ClusterMember, listed, startCluster } from "../tools/cluster";
import { isFullLevel } from "../tools/level";
import {
  type ManagedCluster,
  newManagedCluster,
  readiness,
  startManagedCluster,
  waitsWith,
} from "../tools/managed-cluster";
import {
  commandOn,
  expectRefusedAfterLoss,
  makeLeader,
  removals,
  staticRemoval,
  untilSafeToStop,
} from "../tools/member-guard";
import { until } from "../tools/until";
import { SmallDisk } from "./disks";

let cluster: ManagedCluster;
afterEach(() => cluster?.kill());

test("a forced recovery is refused while members that --peers does not list have a quorum", async () => {
  cluster = await startManagedCluster({ size: 3 });
  const [first, ...replaced] = cluster.members as [ClusterMember, ...ClusterMember[]];
  const firstFlags = cluster.managedFlags(first);
  await makeLeader(cluster, first);
  for (const old of replaced) {
    const added = await cluster.newMember();
    await untilSafeToStop(first, old.name);
    const replacing = await commandOn(first, `managed replace ${old.name} ${added.name}`);
    expect(replacing.code, replacing.output).toBe(0);
    await cluster.launch(added);
    await cluster.voters(cluster.running.filter((member) => member !== old));
    // Clients may still list the removed member first.
    await waitsWith(old, "removed");
    const written = await commandOn({ clientUrl: `${old.clientUrl},${first.clientUrl}` }, "ctl put a b");
    expect(written.output).toBe("OK\n");
    await old.kill();
  }
  const before = await cluster.voters();

  await first.stop();
  await first.launch({ begin: firstFlags, flags: ["--force-new-cluster-on=m1"] });
  let state = "";
  await until("m1 has decided", async () => /^ok$|would split/.test((state = await readiness(first))));
  expect(state).toContain("would split the cluster");

  await put(cluster.members.at(-1)!.clientUrl, "key", "written meanwhile");
  await first.stop();
  await first.launch({ begin: firstFlags });
  expect(await cluster.voters()).toEqual(before);
  expect(await (await fetch(`${first.clientUrl}/api/v1/kv/key`)).text()).toBe("written meanwhile");
});

test.each(removals.slice(0, isFullLevel ? undefined : 1))(
  "without writes, a follower whose directory was just emptied does not count: $command",
  async (removal) => {
    cluster = await startManagedCluster({ size: 3 });
    await makeLeader(cluster, cluster.members[0]!);
    await expectRefusedAfterLoss(cluster, removal);
  },
);

test("without managed mode, such a follower does not count for member remove either", async () => {
  const unmanaged = await startCluster({ size: 3 });
  onTestFinished(() => unmanaged.kill());
  await makeLeader(unmanaged, unmanaged.members[0]!);
  await expectRefusedAfterLoss(unmanaged, staticRemoval);
});

test("a follower with a full disk cannot take the place of one with space", async () => {
  cluster = await newManagedCluster({ size: 3 });
  const [leader, full] = cluster.members as [ClusterMember, ClusterMember];
  const disk = SmallDisk.mount(full.dataDir, 256);
  try {
    await Promise.all(cluster.members.map((member) => cluster.launch(member)));
    await cluster.voters();
    await makeLeader(cluster, leader);
    // This is enough to sync the guard's entries, but less than clients' writes require.
    disk.fill(4 * 1024 ** 2);
    await until("m2 has measured its disk", async () =>
      (await commandOn(leader, "status --safe-to-stop m3")).output.includes("m2 has a full disk"),
    );
    await untilSafeToStop(leader, "m2");
    for (const { command, code, refusal } of removals)
      expect(await commandOn(leader, command)).toEqual({ code, output: expect.stringContaining(refusal) });
    expect(await listed(leader)).toHaveLength(3);
    await put(leader.clientUrl, "key", "m1 and m3 have space");
  } finally {
    disk.unmount();
  }
});
