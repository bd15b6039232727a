/** Refuses flags that require managed mode without `--peers`, and flags that conflict with it. */
import type { GivenSettings } from "../given-settings";

const managedOnlyFlags = [
  "cluster-size",
  "cluster-secret-file",
  "force-new-cluster-on",
  "restore-from-file",
] as const;
const firstStartFlags = ["initial-cluster", "initial-cluster-state", "join", "discovery-srv"] as const;

/** Commands accept these variables too, but ignoring them could start a server without the requested protection. */
export function refuseCommandVariables(given: GivenSettings, isSecure: boolean): void {
  if (isSecure && given.shownAs("cluster-secret-file") === "KEELSON_CLUSTER_SECRET_FILE")
    given.refuse(
      "cluster-secret-file",
      "requires --peers (managed mode); if it is meant for commands, unset it and KEELSON_SECURE, and export KEELSON_SECRET_FILE",
    );
}

export function refuseManagedOnlyFlags(given: GivenSettings, isSecure: boolean): void {
  for (const name of managedOnlyFlags)
    if (given.has(name)) given.refuse(name, "requires --peers (managed mode)");
  if (isSecure) given.refuse("secure", "requires --peers and --cluster-secret-file");
}

export function refuseFirstStartFlags(given: GivenSettings): void {
  for (const name of firstStartFlags)
    if (given.has(name))
      given.refuse(
        name,
        "cannot be used with --peers; remove it, because managed members form and join automatically",
      );
}

export function refuseForcingEveryMember(given: GivenSettings): void {
  if (given.value("force-new-cluster"))
    given.refuse(
      "force-new-cluster",
      "with --peers, all members share one command line, and each would start its own cluster; use " +
        "--force-new-cluster-on=NAME to specify the member whose data should be kept",
    );
}

export function refuseZeroLearners(given: GivenSettings): void {
  if (given.value("max-learners") === 0)
    given.refuse("max-learners", "must be at least 1 with --peers, because members join as learners");
}
