/** Fault injection. Faults wait for an effect, such as a new leader, so they also work on a slow machine. */
import { expect } from "bun:test";
import type { ClusterMember } from "../../tools/cluster";
import { eventually, type FaultyCluster, moreWrites, statusOf } from "./cluster";

interface Target {
  readonly cluster: FaultyCluster;
  readonly victim: ClusterMember;
  readonly others: readonly ClusterMember[];
}

type Fault = (cluster: FaultyCluster) => Promise<void>;

function on(role: "leader" | "follower", inject: (target: Target) => Promise<void>): Fault {
  return async (cluster) => {
    const leader = await cluster.leader();
    const victim = role === "leader" ? leader : cluster.members.find((member) => member !== leader)!;
    await inject({ cluster, victim, others: cluster.members.filter((member) => member !== victim) });
  };
}

async function continueWithoutVictim({ others }: Target): Promise<void> {
  await eventually("another member is the leader", async () =>
    (await Promise.all(others.map(statusOf))).some(({ isLeader }) => isLeader),
  );
  await moreWrites(others);
}

async function kill(target: Target): Promise<void> {
  await target.victim.kill();
  await continueWithoutVictim(target);
  await target.cluster.launch(target.victim);
}

async function killAll(cluster: FaultyCluster): Promise<void> {
  await cluster.kill();
  for (const member of cluster.members) await cluster.launch(member);
}

async function pause(target: Target): Promise<void> {
  target.victim.server!.signal("SIGSTOP");
  await continueWithoutVictim(target);
  target.victim.server!.signal("SIGCONT");
}

/** Partitions the victim from its peers, but not from clients. */
async function isolate(target: Target): Promise<void> {
  const { cluster, victim, others } = target;
  cluster.network.part(
    [victim.name],
    others.map(({ name }) => name),
  );
  await continueWithoutVictim(target);
  const { revision } = await statusOf(victim);
  await moreWrites(others, 20);
  expect((await statusOf(victim)).revision, "an isolated member receives no writes").toBe(revision);
}

async function partition(target: Target): Promise<void> {
  await isolate(target);
  target.cluster.network.heal();
}

async function wipe(target: Target): Promise<void> {
  const { cluster, victim } = target;
  const { id } = await statusOf(victim);
  await cluster.wipe(victim);
  await continueWithoutVictim(target);
  await cluster.launch(victim);
  await eventually(`${victim.name} rejoins with a new id`, async () => (await statusOf(victim)).id !== id);
}

/** Members truncate their logs every 30 s at most, up to what has been archived. */
const truncationMs = 34_000;

/** The victim keeps running, so its watches are open while its database is replaced. */
async function catchUpBySnapshot(target: Target): Promise<void> {
  const { cluster, victim } = target;
  const { length } = victim.server!.log();
  await isolate(target);
  await Bun.sleep(truncationMs);
  // Without a reset, the entries that the network has held back would arrive.
  cluster.network.heal({ reset: true });
  await eventually(`${victim.name} installs a snapshot`, async () =>
    victim.server!.log().includes("installed the leader's snapshot", length),
  );
}

export const faults = {
  "a killed leader": on("leader", kill),
  "a killed follower": on("follower", kill),
  "all members killed": killAll,
  "a paused leader": on("leader", pause),
  "a paused follower": on("follower", pause),
  "a partitioned leader": on("leader", partition),
  "a partitioned follower": on("follower", partition),
  "a wiped leader": on("leader", wipe),
  "a wiped follower": on("follower", wipe),
  "a catch-up by snapshot": on("follower", catchUpBySnapshot),
} satisfies Record<string, Fault>;

export type FaultName = keyof typeof faults;
