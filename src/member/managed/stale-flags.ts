/** Warns about `--peers` and `--cluster-size` that no longer fit the cluster. They matter only once a member has lost its data. */
import { isMajority } from "../../base/domain/majority";
import { hexId, type MemberId } from "../../base/ids";
import { shellQuoted } from "../../base/text/shell-words";
import type { Member as MemberRecord } from "../../proto/gen/etcd/rpc_pb";
import { compareNames, type Facts } from "./facts";
import type { ListedPeer, ManagedOptions, Probe, Waiting } from "./protocol";

export interface FlagFacts
  extends Pick<Facts, "record" | "members">, Pick<ManagedOptions, "usesDns" | "isOutsideKubernetes"> {
  /** Undefined if the member did not answer the latest probe. */
  probeOf(id: MemberId): Probe | undefined;
}

export function staleFlags(facts: FlagFacts): Waiting[] {
  const messages = [secondClusterWarning(facts), blockedRecoveryWarning(facts)];
  return messages.flatMap((message) => (message === undefined ? [] : { reason: "size-mismatch", message }));
}

/**
 * With these flags, less than a quorum could form a second cluster, if they lose their data while no member can reach
 * them. Any other stale list needs the loss of a quorum's data first.
 */
function secondClusterWarning(facts: FlagFacts): string | undefined {
  const { record, members } = facts;
  // A pending replacement holds a place only until it votes.
  const size = record.size - (record.expected ?? []).filter(({ replaces }) => replaces !== undefined).length;
  const stale = members.filter(({ ID }) => {
    const { size: flag, hasPartialList } = facts.probeOf(ID) ?? {};
    return flag !== undefined && hasPartialList !== true && !isMajority(flag, Math.min(size, members.length));
  });
  if (stale.length === 0) return undefined;
  return (
    `--cluster-size is below the intended size of ${size} on ${namesOf(stale)}; after losing its data while ` +
    `isolated, such a member could form a second cluster. Restart it with ${currentFlags(facts, size)}`
  );
}

/** After a total loss, the members restore only if the flags of each describe exactly the machines that exist. */
function blockedRecoveryWarning(facts: FlagFacts): string | undefined {
  const { record, members, probeOf } = facts;
  const isAutomatic = members.some(({ ID }) => probeOf(ID)?.restores === true);
  // The values to set are not known before a change has ended.
  const isChanging =
    members.length !== record.size || record.joins.length > 0 || (record.expected ?? []).length > 0;
  // A pod gets the current flags when it is recreated, whatever the running one has.
  const getsNewFlags = facts.usesDns === true && facts.isOutsideKubernetes !== true;
  if (!isAutomatic || isChanging || getsNewFlags) return undefined;
  const isEntryOf = ({ url, registeredUrl }: ListedPeer, member: MemberRecord) =>
    member.peerURLs.some((one) => one === url || one === registeredUrl);
  const nonMembersOf = ({ ID }: MemberRecord) =>
    (probeOf(ID)?.listedPeers ?? []).filter((entry) => !members.some((member) => isEntryOf(entry, member)));
  const stale = members.filter((one) => {
    const { size = record.size, listedPeers } = probeOf(one.ID) ?? {};
    const listsAll = members.every(
      (member) => listedPeers?.some((entry) => isEntryOf(entry, member)) ?? true,
    );
    return size !== record.size || !listsAll || nonMembersOf(one).length > 0;
  });
  if (stale.length === 0) return undefined;
  const awaited = [...new Set(stale.flatMap(nonMembersOf).map(({ url }) => url))].sort();
  const outcome = awaited.length > 0 ? `wait for ${awaited.join(", ")}` : "not start";
  return (
    `after a total loss, recovery with --restore-from would ${outcome}, because the flags of ${namesOf(stale)} ` +
    `do not match the current members. Set ${currentFlags(facts, record.size)} there, and restart one member at a time`
  );
}

function namesOf(members: readonly MemberRecord[]): string {
  const names = members.map(({ ID, name }) => name || hexId(ID));
  return names.sort(compareNames).join(", ");
}

function currentFlags({ members, usesDns }: FlagFacts, size: number): string {
  const urls = members.map(({ peerURLs }) => peerURLs[0]).sort();
  const peers = usesDns === true ? "" : `--peers ${shellQuoted(urls.join())} `;
  return `\`${peers}--cluster-size ${size}\``;
}
