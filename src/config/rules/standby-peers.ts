/** Anyone who can act as a member can fetch all data, so a standby of a protected source needs a protected peer port. */
import type { ParsedFlags } from "../parsed-flags";
import { admitsAnyone, isLoopback, type ServerOptions } from "../server-options";
import { hasCredentials } from "../standby-settings";

type Options = Omit<ServerOptions, "effectiveFlags" | "settingOrigins">;

export function refuseOpenStandbyPeers(options: Options, { refuse }: ParsedFlags): void {
  if (!hasCredentials(options.standby) || options.managed?.secretFile !== undefined) return;
  const open = options.listenPeerEndpoints.filter((endpoint) => admitsAnyone(endpoint, options.peerTls));
  // The peer port accepts only the IDs of other members, and a single member has none to impersonate.
  const reachable = isSingleMember(options) ? open.find((endpoint) => !isLoopback(endpoint)) : open[0];
  if (reachable === undefined) return;
  refuse(
    "standby-of",
    `the source requires credentials, but anyone who can reach ${reachable.url} could read the copy; ` +
      "use --peers with --cluster-secret-file, or https peer URLs with --peer-client-cert-auth",
  );
}

function isSingleMember({ managed, initialCluster, joinEndpoints, discoverySrv }: Options): boolean {
  return (managed ?? discoverySrv) === undefined && initialCluster.length === 1 && joinEndpoints.length === 0;
}
