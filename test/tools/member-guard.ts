/** Asks a cluster of m1, m2 and m3 to give up m3, in every way that an operator can. */
import { expect } from "bun:test";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { put } from "./backups";
import { type Cluster, type ClusterMember, listed } from "./cluster";
import { keelsonCommand } from "./server";
import { until } from "./until";

/** Runs a command of this build against a member. */
export async function commandOn({ clientUrl }: Pick<ClusterMember, "clientUrl">, words: string) {
  const command = [...keelsonCommand(), ...words.split(" "), "--endpoints", clientUrl];
  const child = Bun.spawn(command, { stdin: "ignore", stderr: "pipe" });
  const [out, error, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { code, output: out + error };
}

export async function makeLeader(cluster: Cluster, member: ClusterMember): Promise<void> {
  await until(`${member.name} is the leader`, async () => {
    const leader = await cluster.leader();
    if (leader !== member) await commandOn(leader, `ctl move-leader ${member.name}`);
    return leader === member;
  });
}

export function untilSafeToStop(asked: ClusterMember, name: string): Promise<void> {
  return until(
    `it is safe to stop ${name}`,
    async () => (await commandOn(asked, `status --safe-to-stop ${name}`)).code === 0,
  );
}

/** The process keeps running and answering, but nothing that it writes would survive a restart. */
function emptyDirectory({ dataDir }: ClusterMember): void {
  for (const name of readdirSync(dataDir)) rmSync(join(dataDir, name), { recursive: true });
}

interface Removal {
  readonly command: string;
  readonly code: number;
  readonly refusal: string;
  /** As in etcd, MemberRemove is always refused in the first five seconds of a connection, which would prove nothing. */
  readonly settleMs?: number;
}

/** Only a cluster without managed mode lets etcd's removal reach the quorum guard. */
export const staticRemoval: Removal = {
  command: "ctl member remove m3",
  code: 1,
  refusal: "unhealthy cluster",
  settleMs: 6_000,
};

export const removals: readonly Removal[] = [
  { command: "managed remove m3", code: 1, refusal: "would lose quorum" },
  { command: "ctl member remove m3", code: 1, refusal: "would rejoin" },
  { command: "status --safe-to-stop m3", code: 1, refusal: "Not safe to stop m3" },
  { command: "scale 2 --timeout 3s", code: 3, refusal: "quorum" },
];

/** m1 must be the leader, and no client may write. The command runs before m2 has noticed its loss, if it is fast enough. */
export async function expectRefusedAfterLoss(cluster: Cluster, removal: Removal): Promise<void> {
  const { command, code, refusal, settleMs = 0 } = removal;
  const [leader, emptied] = cluster.members as [ClusterMember, ClusterMember];
  await Bun.sleep(settleMs);
  await untilSafeToStop(leader, "m3");
  emptyDirectory(emptied);
  expect(await commandOn(leader, command)).toEqual({ code, output: expect.stringContaining(refusal) });
  expect((await listed(leader)).map(({ name }) => name).sort()).toEqual(["m1", "m2", "m3"]);
  await put(leader.clientUrl, "key", "m1 and m3 are still a quorum");
}
