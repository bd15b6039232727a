/**
 * Log lines with etcd's texts, for start scripts that wait for them. The script of
 * Bitnami's chart even deletes a member's data after some of them. So each line is
 * only logged in the situation in which etcd logs it.
 */
export const etcdLines = {
  connected: "established TCP streaming connection with remote peer",
  disconnected: "lost TCP streaming connection with remote peer",
  /** Logged when a known member connects here but addresses a different member id. */
  idMismatch: "ignored streaming request; ID mismatch",
  /** Cluster ids differ: the accepting member logs `otherClusterCame`, the dialing one `otherClusterAnswered`. */
  otherClusterCame: "request cluster ID mismatch",
  otherClusterAnswered: "request sent was ignored by remote peer due to cluster ID mismatch",
  clusterMismatch: "cluster ID mismatch",
} as const;
