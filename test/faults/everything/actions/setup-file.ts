/** What the actions with `--apply-file` share. */
import type { OverviewJson } from "../../../../src/rest/operations/overview";
import type { ClusterMember } from "../../../tools/cluster";
import { newSecret } from "../secrets";
import type { World } from "../world";
import { restart } from "./restarts";

/**
 * Gives the member the version of the setup file that is in effect, so that its next edit is applied. After an earlier
 * action, another member may have that version. The file of the last `keelson apply` replaces it from any member.
 */
export async function takeOverSetupFile(world: World, member: ClusterMember): Promise<void> {
  const { secrets, operator, journal } = world;
  // A member that starts with its previous file takes nothing over, so each call needs other content.
  const setup = { roles: [{ name: `marker-${newSecret()}` }] };
  await operator.send("POST", "/apply", { setup });
  await restart(world, member, [
    `--apply-file=${secrets.write(`${newSecret()}.yaml`, JSON.stringify(setup))}`,
  ]);
  await journal.until(`the setup file of ${member.name} is in effect`, async () => {
    const { conditions = [] } = await operator.call<OverviewJson>("GET", "/overview", { at: member });
    return conditions.some(({ name, state }) => name === "setup-file" && state === "verified");
  });
  await operator.remove(`/roles/${setup.roles[0]!.name}`);
}
