/** Restarts, with which most settings are changed. */
import type { ClusterMember } from "../../../tools/cluster";
import { pick, shuffled } from "../draw";
import type { Action, World } from "../world";

export async function restart(
  { members, rng }: World,
  member: ClusterMember,
  flags: readonly string[] = [],
): Promise<void> {
  await members.stop(member, pick(rng, ["stop", "kill"] as const));
  await members.launch(member, flags);
  await members.ready(member);
}

export async function rollingRestart(world: World): Promise<void> {
  for (const member of shuffled(world.rng, world.members.serving)) await restart(world, member);
}

export const killAll: Action = {
  async run({ members }) {
    await members.stopAll(members.serving);
    await members.launchAll(members.serving);
  },
};

/** The operator stops a majority without scaling down first. */
export const stopMajority: Action = {
  async run({ members, journal, anonymous, rng }) {
    const [survivor, ...stopped] = shuffled(rng, members.serving);
    await members.stopAll(stopped, "stop");
    await journal.linger(2_500);
    anonymous.sweep(survivor!);
    await members.launchAll(stopped);
  },
};
