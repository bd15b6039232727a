/** The names of buckets and keys in etcd's bbolt database. Numbers in its keys and values are big-endian. */

export const buckets = {
  alarm: "alarm",
  auth: "auth",
  roles: "authRoles",
  users: "authUsers",
  cluster: "cluster",
  key: "key",
  lease: "lease",
  members: "members",
  removedMembers: "members_removed",
  meta: "meta",
} as const;

export const metaKeys = {
  appliedIndex: "consistent_index",
  term: "term",
  voters: "confState",
  storageVersion: "storageVersion",
  scheduledCompaction: "scheduledCompactRev",
  finishedCompaction: "finishedCompactRev",
} as const;

export const authKeys = { enabled: "authEnabled", revision: "authRevision" } as const;

/** Length of a revision key in the bucket named "key": main revision (u64), "_", sub revision (u64). */
export const revisionKeyBytes = 17;
/** etcd marks a delete by appending this byte, "t", to its revision key. */
export const tombstoneMark = 0x74;
