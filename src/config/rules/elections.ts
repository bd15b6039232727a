/** Refuses settings with which leader elections would not work as the user expects. */
import type { ParsedFlags } from "../parsed-flags";

/** As in etcd. With a shorter timeout, a few late heartbeats would start an election. The error names a flag that is set. */
export function refuseShortElectionTimeout({ settings, values, refuse }: ParsedFlags): void {
  const heartbeatIntervalMs = values["heartbeat-interval"];
  const electionTimeoutMs = values["election-timeout"];
  if (electionTimeoutMs < 5 * heartbeatIntervalMs)
    refuse(
      settings.byFlag.has("election-timeout") ? "election-timeout" : "heartbeat-interval",
      `the election timeout (${electionTimeoutMs} ms) must be at least five times the heartbeat interval (${heartbeatIntervalMs} ms)`,
    );
}

/** The member would look up the name "default" in the list, and silently get priority 0. */
export function refusePrioritiesWithoutName({ settings, values, refuse }: ParsedFlags): void {
  const listsMembers = typeof values["leader-priority"] !== "number";
  if (listsMembers && !settings.byFlag.has("name"))
    refuse("leader-priority", "lists members by name, which requires --name or --peers");
}
