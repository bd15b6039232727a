/**
 * Actions that edit the `--apply-file` file. Each sets `isCalm`, because a crashed member restarts without the flag.
 */
import { Auth } from "../../../../src/proto/gen/etcd/rpc_pb";
import type { OverviewJson } from "../../../../src/rest/operations/overview";
import type { Setup } from "../../../../src/service/setup/setup";
import type { ClusterMember } from "../../../tools/cluster";
import { GrpcClient } from "../../../tools/grpc-client";
import { checkEverywhere } from "../checks/effects";
import { shuffled } from "../draw";
import { newSecret } from "../secrets";
import type { Action, World } from "../world";
import { restart } from "./restarts";

export interface Login {
  readonly name: string;
  readonly password: string;
}

export const newLogin = ({ rng }: World): Login => ({
  name: `listed-${rng.below(1_000_000)}`,
  password: newSecret(),
});

/** Returns the three members in random order. */
export const drawMembers = ({ rng, members }: World) =>
  shuffled(rng, members.serving) as [ClusterMember, ClusterMember, ClusterMember];

/** Matches the `setup-file` condition once the file is in effect, even if the cluster differs from the file. */
export const inEffect = /^The setup file is applied|^The cluster differs/;

function flagFor({ secrets }: World, { users, ...others }: Setup): string {
  const listed = users?.map(({ password, ...user }) => ({
    ...user,
    passwordFile: secrets.write(newSecret(), password!),
  }));
  return `--apply-file=${secrets.write(`${newSecret()}.yaml`, JSON.stringify({ ...others, users: listed }))}`;
}

async function untilReported({ journal, operator }: World, at: ClusterMember, text: RegExp): Promise<void> {
  await journal.until(`the status of the setup file of ${at.name} matches ${text}`, async () => {
    const { conditions = [] } = await operator.call<OverviewJson>("GET", "/overview", { at });
    const own = conditions.find(({ name, memberName }) => name === "setup-file" && memberName === at.name);
    if (!text.test(own?.text ?? "")) throw new Error(JSON.stringify(own));
    return true;
  });
}

/** Restarts a majority with the file, and waits until it is in effect. */
export async function rollOut(world: World, majority: readonly ClusterMember[], setup: Setup): Promise<void> {
  const flag = flagFor(world, setup);
  for (const member of majority) await restart(world, member, [flag]);
  for (const member of majority) await untilReported(world, member, inEffect);
}

/**
 * Restarts one member with a file that no other member has, and waits until it reports that the file is not in effect.
 */
export async function tryOnMinority(world: World, member: ClusterMember, setup: Setup): Promise<void> {
  await restart(world, member, [flagFor(world, setup)]);
  await untilReported(world, member, /is not in effect/);
}

export function checkLogin(world: World, login: Login, expected: "accepted" | "rejected"): Promise<void> {
  const ask = async ({ clientUrl }: ClusterMember) => {
    const client = new GrpcClient(clientUrl);
    const reply = await client.unary(Auth.method.authenticate, login).finally(() => client.close());
    if (!reply.ok && !reply.text.includes("authentication failed")) throw new Error(reply.text);
    return reply.ok ? "accepted" : "rejected";
  };
  const check = expected === "accepted" ? "access is as granted" : "removed access stays removed";
  return checkEverywhere(world, check, `the password of ${login.name}`, ask, expected);
}

export const removeUserAndRollBack: Action = {
  isCalm: true,
  async run(world) {
    const [first, second, third] = drawMembers(world);
    const [kept, removed] = [newLogin(world), newLogin(world)];
    const before = { users: [kept, { ...removed, roles: ["root"] }] };
    await rollOut(world, [first, second], before);
    await checkLogin(world, removed, "accepted");
    await rollOut(world, [third, second], { users: [kept] });
    // The first member still runs with the earlier file.
    await untilReported(world, first, /is not in effect/);
    await checkLogin(world, removed, "rejected");
    await checkLogin(world, kept, "accepted");
    await rollOut(world, [second], before);
    await checkLogin(world, removed, "accepted");
    for (const member of [first, second, third]) await restart(world, member);
    for (const { name } of [kept, removed]) await world.operator.remove(`/users/${name}`);
  },
};

/** One member starts with an abandoned edit of the setup file. At first, no other member has a setup file. */
export const abandonSetupEdit: Action = {
  isCalm: true,
  async run(world) {
    const [first, second, odd] = drawMembers(world);
    const [listed, added] = [newLogin(world), newLogin(world)];
    await tryOnMinority(world, odd, { users: [{ ...added, roles: ["root"] }], authentication: false });
    await checkLogin(world, added, "rejected");
    await rollOut(world, [first, second], { users: [listed] });
    await tryOnMinority(world, odd, { users: [added] });
    for (const member of [first, second, odd]) {
      await restart(world, member);
      await checkLogin(world, listed, "accepted");
      await checkLogin(world, added, "rejected");
    }
    await world.operator.remove(`/users/${listed.name}`);
  },
};
