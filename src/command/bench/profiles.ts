/** The mixes of requests that `keelson bench --profile` offers, modelled on a Kubernetes API server. */

/**
 * "update" is a compare-and-swap Txn: it puts an object if the mod revision is unchanged, and otherwise reads the
 * object. "create" is the same Txn for a new object. "list" reads a page of objects.
 */
export type RequestKind = "update" | "create" | "put" | "get" | "list";

export interface Share {
  readonly kind: RequestKind;
  /** The name of a Kubernetes resource, such as "pods". Keys have the form `<key prefix><resource>/<number>`. */
  readonly resource: string;
  readonly weight: number;
  readonly valueBytes: number;
}

export interface Profile {
  /** The defaults for --rate and --key-space. The key space is the number of objects per resource. */
  readonly ratePerSecond: number | undefined;
  readonly keySpace: number;
  /** Number of watchers per resource. The objects are divided among them, so each event goes to one watcher. */
  readonly watchers: number;
  readonly shares: readonly Share[];
}

export const profiles = {
  "control-plane": {
    ratePerSecond: 500,
    keySpace: 500,
    watchers: 10,
    shares: [
      { kind: "update", resource: "pods", weight: 50, valueBytes: 1024 },
      { kind: "put", resource: "events", weight: 10, valueBytes: 512 },
      { kind: "get", resource: "pods", weight: 38, valueBytes: 0 },
      { kind: "list", resource: "pods", weight: 2, valueBytes: 0 },
    ],
  },
  // 130,000 nodes each renew their lease every 10 s. In addition, 1,000 pods are created per second.
  "large-cluster": {
    ratePerSecond: 14_000,
    keySpace: 130_000,
    watchers: 1,
    shares: [
      { kind: "update", resource: "leases", weight: 13, valueBytes: 500 },
      { kind: "create", resource: "pods", weight: 1, valueBytes: 2048 },
    ],
  },
  "guarded-writes": {
    ratePerSecond: undefined,
    keySpace: 20_000,
    watchers: 0,
    shares: [{ kind: "update", resource: "leases", weight: 1, valueBytes: 512 }],
  },
} as const satisfies Record<string, Profile>;

export type ProfileName = keyof typeof profiles;

export function isProfile(name: string): name is ProfileName {
  return Object.hasOwn(profiles, name);
}
