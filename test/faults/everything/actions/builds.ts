/** The operator replaces a member's executable with the other build, which then reads what the first one has stored. */
import { pick } from "../draw";
import type { Action, World } from "../world";
import { restart } from "./restarts";

async function switchOne(world: World): Promise<void> {
  const member = pick(world.rng, world.members.serving);
  world.members.builds.switch(member);
  await restart(world, member);
}

/** A switch or a change of members may have left all members with the same build. */
export async function mixBuilds(world: World): Promise<void> {
  if (world.members.builds.areAllUsedBy(world.members.serving)) return;
  await switchOne(world);
  await world.settle();
}

export const switchBuild: Action = {
  async run(world) {
    await switchOne(world);
    await mixBuilds(world);
  },
};
