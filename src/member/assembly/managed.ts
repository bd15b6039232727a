/** Assembles managed mode. Outside it, the part only answers calls. */
import { ManagedCluster } from "../managed/managed-cluster";
import { nameConflict } from "../managed/name-check";
import type { ClusterParts } from "./cluster";
import type { Core, HostOf } from "./core";
import type { RequestParts } from "./requests";

export function assembleManaged(
  member: HostOf<typeof ManagedCluster>,
  core: Core,
  parts: RequestParts & ClusterParts,
): ManagedCluster {
  return new ManagedCluster({ ...core, ...parts, member, managed: core.options.managed });
}

/** Closes the data and throws if it is another member's. */
export async function refuseSwappedData({ self, options, opened, state }: Core): Promise<void> {
  // A forced member has removed the others, but may not have applied that yet.
  const error =
    options.forceNewCluster === true ? undefined : nameConflict(self, options, state.cluster.members());
  if (error === undefined) return;
  await opened.log.close();
  state.close();
  state.database.close();
  throw error;
}
