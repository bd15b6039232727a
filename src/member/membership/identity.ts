/**
 * Computes the ids of members and clusters, by etcd's rules. So the same configuration
 * gives the same ids as in etcd.
 */
import { createHash } from "node:crypto";
import type { ClusterId, MemberId } from "../../base/ids";

function firstEightBytes(data: string | Uint8Array): bigint {
  return createHash("sha1").update(data).digest().readBigUInt64BE(0);
}

/**
 * The id of a member: the first 8 bytes of SHA-1 over its sorted peer URLs and the cluster token. If the
 * member is added to a running cluster, the time is hashed too (E16).
 */
export function memberIdOf(
  peerUrls: readonly string[],
  clusterToken: string,
  addedAtSeconds?: number,
): MemberId {
  const when = addedAtSeconds === undefined ? "" : String(addedAtSeconds);
  return firstEightBytes([...peerUrls].sort().join("") + clusterToken + when);
}

/** The id of a cluster: the first 8 bytes of SHA-1 over the sorted ids of its initial members. */
export function clusterIdOf(members: readonly MemberId[]): ClusterId {
  const sorted = [...members].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
  const bytes = Buffer.alloc(sorted.length * 8);
  sorted.forEach((id, position) => bytes.writeBigUInt64BE(id, position * 8));
  return firstEightBytes(bytes);
}
