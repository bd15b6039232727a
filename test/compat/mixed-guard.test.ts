/** A leader of this build needs evidence that its followers can sync a write. Members of releases must be able to give it. */
import { afterEach, describe, expect, test } from "bun:test";
import { put } from "../tools/backups";
import type { ClusterMember } from "../tools/cluster";
import { type ManagedCluster, newManagedCluster } from "../tools/managed-cluster";
import {
  commandOn,
  expectRefusedAfterLoss,
  makeLeader,
  removals,
  untilSafeToStop,
} from "../tools/member-guard";
import { ensureReleased, type Release } from "../tools/released";

let cluster: ManagedCluster;
afterEach(() => cluster.kill());

/** Forms a cluster of the release, upgrades m1, and makes it the leader. */
async function startMixed(release: Release) {
  const executable = ensureReleased(release);
  cluster = await newManagedCluster({ size: 3 });
  const [leader, second, third] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  for (const member of cluster.members) await cluster.launch(member, { executable });
  await cluster.voters();
  await leader.stop();
  await cluster.launch(leader);
  await cluster.voters();
  await makeLeader(cluster, leader);
  await untilSafeToStop(leader, third.name);
  return { executable, leader, second, third };
}

describe.each(["0.3.0", "0.4.0", "0.5.0"] as const)("with followers of %s", (release) => {
  test("each member is safe to stop, a wiped one is repaired, and the cluster scales down", async () => {
    const { executable, leader, second, third } = await startMixed(release);
    await put(leader.clientUrl, "key", "value");
    for (const { name } of cluster.members) await untilSafeToStop(leader, name);

    const before = await cluster.voters();
    await cluster.wipe(second);
    expect(await commandOn(leader, "status --safe-to-stop m3")).toMatchObject({ code: 1 });
    await cluster.launch(second, { executable });
    expect((await cluster.voters())[second.name]).not.toBe(before[second.name]);
    expect(await (await fetch(`${second.clientUrl}/api/v1/kv/key`)).text()).toBe("value");

    expect(await cluster.leader()).toBe(leader);
    const scaled = await commandOn(leader, "scale 2 --timeout 60s");
    expect(scaled.code, scaled.output).toBe(0);
    await third.kill();
    await cluster.voters();
    await put(leader.clientUrl, "key", "written by two");
  });
});

test("a follower of 0.5.0 is removed by name", async () => {
  const { leader, second } = await startMixed("0.5.0");
  const removed = await commandOn(leader, "managed remove m3");
  expect(removed.code, removed.output).toBe(0);
  await cluster.voters([leader, second]);
});

test.each([...removals])(
  "a follower of 0.5.0 whose directory was just emptied does not count: $command",
  async (removal) => {
    await startMixed("0.5.0");
    await expectRefusedAfterLoss(cluster, removal);
  },
);
