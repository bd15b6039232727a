/**
 * Log messages copied from etcd, because start scripts look for them. The script in Bitnami's Helm chart even deletes a
 * member's data when it sees certain messages. So log each message only where etcd would log it.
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
