/** Credentials that are revoked, and must stay so whatever the operator does afterwards. */
import { Auth } from "../../../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient } from "../../../tools/grpc-client";
import { putWithToken } from "../checks/pod";
import { newSecret } from "../secrets";
import type { Action, World } from "../world";

/** Returns a login token that has just been accepted for a write. */
function workingToken({ journal, operator }: World, name: string, password: string): Promise<string> {
  return journal.until(`${name} logs in and writes`, async () => {
    const member = operator.anyMember();
    const client = new GrpcClient(member.clientUrl);
    const { token } = await client
      .call(Auth.method.authenticate, { name, password })
      .finally(() => client.close());
    return (await putWithToken(member, token)) && token;
  });
}

/** Revokes the token of a user with the role pod, and keeps trying it until the seed ends. */
export async function revokeToken(world: World, name: string, password: string): Promise<void> {
  const { operator, journal, members, anonymous, rng } = world;
  const token = await workingToken(world, name, password);
  if (rng.below(2) === 0) await operator.send("POST", `/users/${name}/revoke-credentials`);
  else await operator.repeatCommand(["ctl", "user", "revoke-credentials", name], operator.anyMember());
  // The probe is a write, because a member that is cut off may still serve stale reads to a revoked client.
  journal.repeat(1_000, async () => {
    for (const member of members.serving.filter(({ running }) => running))
      await anonymous.whileEnabled(async () => {
        const problem = `${member.name} accepts the revoked token of ${name}`;
        journal.check("removed access stays removed", (await putWithToken(member, token)) ? [problem] : []);
      });
  });
  // The password remains valid, and a new login must not revive the old token.
  await workingToken(world, name, password);
}

export const revokeCredentials: Action = {
  async run(world) {
    const [name, password] = [`leaked-${world.rng.below(1_000_000)}`, newSecret()];
    await world.operator.send("POST", "/apply", { setup: { users: [{ name, password }] } });
    await world.operator.send("PUT", `/users/${name}/roles/pod`);
    await revokeToken(world, name, password);
  },
};
