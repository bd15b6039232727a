/**
 * The table of server flags. The parser, environment variables, the configuration file, the help text and the
 * compatibility list all use it. Names and defaults are those of etcd 3.6.
 */
import { isIP } from "node:net";
import { parseDurationMs } from "../base/text/duration";
import { keepDefault, logIntervalDefault } from "./backups/schedule";
import { authToken } from "./auth-token";
import { certificateHosts } from "./certificate-hosts";
import { cipherSuites } from "./cipher-suites";
import { parseEndpoints, type UrlUse } from "./endpoint";
import { BadValue, boolean, custom, duration, type FlagType, integer, list, oneOf, text } from "./flag-types";
import { inBytes, inMilliseconds, inSeconds } from "./flag-units";
import { leaderPriorities } from "./leader-priority";
import { logRotation } from "./log-rotation";
import { peerItems } from "./peer-sources";
import { secret } from "./secret-settings";
import type { AutoCompaction, Endpoint, InitialMember, LogLevel } from "./server-options";

export const flagGroups = {
  member: "Member",
  clustering: "Clustering",
  security: "Security",
  backups: "Backups",
  standby: "Standby cluster",
  monitoring: "Monitoring and logging",
} as const;
export type FlagGroup = keyof typeof flagGroups;

type FlagStatus =
  | { readonly kind: "implemented" }
  /** The flag is accepted but has no effect. A warning gives the reason. */
  | { readonly kind: "ignored"; readonly reason: string }
  /**
   * Keelson lacks the flag's feature, and refuses any value that would turn the feature on. A mere warning might leave
   * users believing that the feature is active.
   */
  | { readonly kind: "refused"; readonly reason: string };

interface Flag<Value> {
  readonly group: FlagGroup;
  readonly type: FlagType<Value>;
  /** The default as text. Undefined when it depends on other flags; the description then explains it. */
  readonly fallback: string | undefined;
  readonly description: string;
  readonly status: FlagStatus;
}

/** Returns a function that defines flags with this group and status. */
function flagsIn(group: FlagGroup, status: FlagStatus) {
  return <Value>(type: FlagType<Value>, fallback: string | undefined, description: string): Flag<Value> => ({
    group,
    type,
    fallback,
    description,
    status,
  });
}

const implemented = (group: FlagGroup) => flagsIn(group, { kind: "implemented" });

function ignored(group: FlagGroup) {
  return <Value>(type: FlagType<Value>, fallback: string, description: string, reason: string): Flag<Value> =>
    flagsIn(group, { kind: "ignored", reason })(type, fallback, description);
}

/** Whether the value of an unsupported flag would turn its feature on. An empty value or the default does not. */
export function asksForMore({ type, fallback = "" }: Flag<unknown>, value: string): boolean {
  if (value === "" || value === fallback) return false;
  return fallback === "" || type.parse(value) !== type.parse(fallback);
}

const endpoints = (use: UrlUse, emptyAllowed: boolean): FlagType<readonly Endpoint[]> =>
  custom("urls", (value) => parseEndpoints(value, use, emptyAllowed), !emptyAllowed);

export const memberName = custom("text", (value) => {
  if (value === "") throw new BadValue("the name must not be empty");
  // Line ends, escape sequences and invisible or direction-changing characters would make
  // the name look like another one.
  if (/[\p{Cc}\p{Zl}\p{Zp}\u200b\u200e\u200f\u202a-\u202e\u2060-\u2069\ufeff\ufffd]/u.test(value)) {
    throw new BadValue(`"${value}" must not contain control characters`);
  }
  if (/[,=]/.test(value)) {
    throw new BadValue(`"${value}" must not contain "," or "=", which separate members in --initial-cluster`);
  }
  return value;
});

/** A level above the newest is accepted, because it is that of a later release, which may have been rolled back. */
const heldLevel = custom(
  "level",
  (value) => {
    if (!/^\d{1,6}$/.test(value))
      throw new BadValue(`"${value}" is not a feature level; use the number that keelson status shows`);
    return Number(value) || undefined;
  },
  true,
);

const directory = custom("directory", (value) => {
  if (value.includes("\0")) throw new BadValue("the path must not contain a NUL byte");
  return value;
});

export const initialCluster = custom<readonly InitialMember[]>(
  "name=url,...",
  (value) => {
    const urlsByName = new Map<string, string[]>();
    // Like etcd, ignores empty parts, for example after a trailing comma.
    for (const part of value.split(",").filter((one) => one.trim() !== "")) {
      const equals = part.indexOf("=");
      const name = part.slice(0, equals).trim();
      if (equals <= 0 || name === "") {
        throw new BadValue(`"${part.trim()}" must have the form name=url`);
      }
      memberName.parse(name);
      const urls = parseEndpoints(part.slice(equals + 1), "advertise-peer", false).map(({ url }) => url);
      urlsByName.getOrInsert(name, []).push(...urls);
    }
    if (urlsByName.size === 0) throw new BadValue("must list at least one member");
    return [...urlsByName].map(([name, peerUrls]) => ({ name, peerUrls }));
  },
  true,
);

/** Origins as browsers send them, or "*". Other values are refused, because they would never match. */
const origins = custom<readonly string[]>("list", (value) =>
  list.parse(value).map((one) => {
    if (one === "*") return one;
    const form = /^([a-z][a-z0-9+.-]*):\/\/[^/?#@\s]+\/?$/i.exec(one);
    if (form === null || !URL.canParse(one))
      throw new BadValue(`"${one}" is not a valid origin, such as https://console.example`);
    // Browsers omit the default port and write host names in lower case.
    return /^https?$/i.test(form[1]!) ? new URL(one).origin : one.replace(/\/$/, "");
  }),
);

/** Host names as in a Host header, without a port, or "*". */
const hostNames = custom<readonly string[]>("list", (value) =>
  list.parse(value).map((one) => {
    const bare = one.replace(/^\[|\]$/g, "");
    if (one !== "*" && isIP(bare) === 0 && !/^[\w.-]+$/.test(one))
      throw new BadValue(`"${one}" is not a valid hostname; omit the scheme and port`);
    return bare.toLowerCase();
  }),
);

/** Checks only the syntax of --auto-compaction-retention. {@link autoCompaction} interprets the value. */
const retention = custom(
  "number|duration",
  (value) => {
    const durationMs = parseDurationMs(value);
    if (!/^\d+$/.test(value) && (durationMs === undefined || durationMs < 0)) {
      throw new BadValue(`"${value}" must be a number, or a duration such as 30m`);
    }
    return value;
  },
  true,
);

/** Parses --auto-compaction-retention. A plain number means hours or revisions, depending on the mode. */
export function autoCompaction(mode: "periodic" | "revision", value: string): AutoCompaction | undefined {
  const bare = /^\d+$/.test(value) ? Number(value) : undefined;
  if (mode === "revision") {
    if (bare === undefined) {
      throw new BadValue(`"${value}" must be a number of revisions with --auto-compaction-mode=revision`);
    }
    if (!Number.isSafeInteger(bare)) throw new BadValue(`${value} is too large`);
    return bare === 0 ? undefined : { mode, retainedRevisions: bare };
  }
  const periodMs = bare === undefined ? parseDurationMs(value)! : bare * 3_600_000;
  if (periodMs > 2 ** 63 / 1e6) throw new BadValue(`${value} hours is too long`);
  return periodMs === 0 ? undefined : { mode, periodMs };
}

const logLevel = custom<LogLevel>(
  "debug|info|warn|error|panic|fatal",
  (value) => {
    const word = value.toLowerCase();
    if (word === "panic" || word === "dpanic") return "fatal";
    return oneOf("debug", "info", "warn", "error", "fatal").parse(word);
  },
  true,
);

/** The values of --log-outputs that do not name a file. */
export const logStreams: ReadonlySet<string> = new Set(["default", "stderr", "stdout", "systemd/journal"]);

const logOutputs = custom<readonly string[]>(
  "list",
  (value) => {
    const outputs = list.parse(value);
    if (outputs.length === 0)
      throw new BadValue("must be default, stderr, stdout, systemd/journal or a file");
    if (outputs.length > 1 && outputs.includes("default")) {
      throw new BadValue(`"default" cannot be combined with other outputs; use stderr, stdout or file paths`);
    }
    return outputs;
  },
  true,
);

const quotaBytes = inBytes(integer({ min: -Number.MAX_SAFE_INTEGER }));
const count = integer({ min: 0 });

/** etcd's feature gates. Each maps to the reason why Keelson ignores it, or to undefined if it is implemented. */
const featureGateEffects: ReadonlyMap<string, string | undefined> = new Map([
  ["LeaseCheckpoint", undefined],
  ["LeaseCheckpointPersist", "lease checkpoints are always persisted"],
  ["AllAlpha", "set LeaseCheckpoint, InitialCorruptCheck and CompactHashCheck individually"],
  ["AllBeta", "none of etcd's beta feature gates apply to Keelson"],
  ["StopGRPCServiceOnDefrag", "defragmentation does not block requests"],
  ["InitialCorruptCheck", undefined],
  ["CompactHashCheck", undefined],
  ["TxnModeWriteWithSharedBuffer", "Keelson does not use this buffer"],
  ["SetMemberLocalAddr", undefined],
  ["FastLeaseKeepAlive", "keep-alive requests never wait for entries to be applied"],
  ["PriorityRequest", "Keelson does not support request priorities"],
]);

const gateDefaults = {
  LeaseCheckpoint: true,
  InitialCorruptCheck: true,
  CompactHashCheck: true,
  SetMemberLocalAddr: false,
};

type FeatureGates = Readonly<typeof gateDefaults> & { readonly warnings: readonly string[] };

const featureGates = custom<FeatureGates>("Gate=true,...", (value) => {
  const switched = { ...gateDefaults };
  const warnings: string[] = [];
  for (const part of list.parse(value)) {
    const [name = "", state, ...more] = part.split("=").map((word) => word.trim());
    if (!featureGateEffects.has(name)) {
      const known = [...featureGateEffects.keys()].join(", ");
      throw new BadValue(`unknown feature gate "${name}"; valid gates are ${known}`);
    }
    if (state === undefined || more.length > 0) throw new BadValue(`"${part}" must have the form Gate=true`);
    const on = boolean.parse(state);
    const noEffect = featureGateEffects.get(name);
    if (Object.hasOwn(switched, name)) switched[name as keyof typeof switched] = on;
    else warnings.push(`feature gate ${name} has no effect: ${noEffect}`);
  }
  return { ...switched, warnings };
});

/** As in etcd, a cost outside bcrypt's range is replaced by the default. */
const bcryptCost = custom<number>("number", (value) => {
  const cost = integer({ min: -Infinity }).parse(value);
  return cost >= 4 && cost <= 31 ? cost : 10;
});

const clusterSize = custom(
  "number",
  (value) => (value === "" ? undefined : integer({ min: 1, max: 15 }).parse(value)),
  true,
);

const durationFromZero = duration(0);
const url = "http://localhost";
const noDiscovery =
  "the discovery service is not supported; list the members in --initial-cluster, or use --join";
const noPeerTimeouts = "peer connections are closed after one election timeout without traffic";

const durationOrOff: FlagType<number | "off"> = {
  placeholder: "duration|off",
  emptyIsAbsent: true,
  parse: (value, remark) => (value === "off" ? value : duration(1_000).parse(value, remark)),
};

const backups = implemented("backups");
const standby = implemented("standby");
const member = implemented("member");
const memberIgnored = ignored("member");
const clustering = implemented("clustering");
const clusteringIgnored = ignored("clustering");
const discoveryIgnored = flagsIn("clustering", { kind: "ignored", reason: noDiscovery });
const discoveryRefused = flagsIn("clustering", { kind: "refused", reason: noDiscovery });
const security = implemented("security");
const monitoring = implemented("monitoring");
const monitoringIgnored = ignored("monitoring");

const flags = {
  name: member(
    memberName,
    "default",
    "name of this member; with --peers, the stored name or else the host name",
  ),
  "data-dir": member(
    directory,
    undefined,
    "data directory; <name>.keelson in the working directory by default",
  ),
  "wal-dir": member(directory, "", "separate directory for the Raft log"),
  "listen-client-urls": member(
    endpoints("listen", false),
    `${url}:2379`,
    "URLs to listen on for client traffic: gRPC, REST, console, health checks and metrics",
  ),
  "listen-client-http-urls": member(
    endpoints("listen", true),
    "",
    "URLs to listen on for HTTP client traffic; --listen-client-urls then serves only gRPC",
  ),
  "listen-peer-urls": member(endpoints("listen", false), `${url}:2380`, "URLs to listen on for peer traffic"),
  "snapshot-count": member(
    integer({ min: 1, nothingIs: 10_000 }),
    "10000",
    "number of applied entries after which the Raft log is truncated; truncation runs at most once every 30 s",
  ),
  "snapshot-catchup-entries": member(
    count,
    "5000",
    "number of Raft log entries retained after truncation so that slow followers can catch up",
  ),
  "heartbeat-interval": member(
    inMilliseconds(integer({ min: 1, max: 10_000 })),
    "100",
    "heartbeat interval, in milliseconds or as a duration",
  ),
  "election-timeout": member(
    inMilliseconds(integer({ min: 1, max: 50_000 })),
    "1000",
    "election timeout, in milliseconds or as a duration; at least five heartbeat intervals",
  ),
  "quota-backend-bytes": member(
    quotaBytes,
    "0",
    "database size at which writes are rejected, such as 8GB; 0 means 2 GiB, and -1 disables the quota",
  ),
  "quota-compaction-keep": member(
    durationOrOff,
    "1h",
    "history to retain during the automatic compaction that runs when the database reaches 80 % of its quota",
  ),
  compression: member(
    boolean,
    "true",
    "compress the database and the Raft log; existing rows are converted in the background",
  ),
  "backend-batch-interval": member(
    durationFromZero,
    "1s",
    "maximum time before applied writes are committed to the database",
  ),
  "max-txn-ops": member(
    integer({ min: 1, most: 2 ** 32 - 1 }),
    "128",
    "maximum number of operations in a transaction's compare, success or failure list",
  ),
  "max-request-bytes": member(
    inBytes(integer({ min: 1, most: 2 ** 30 })),
    "1572864",
    "maximum size of a client request",
  ),
  "max-concurrent-streams": member(
    integer({ min: 1, max: 2 ** 32 - 1, nothingIs: 2 ** 32 - 1 }),
    "4294967295",
    "maximum number of concurrent streams per client connection",
  ),
  "grpc-keepalive-min-time": member(durationFromZero, "5s", "minimum interval allowed between client pings"),
  "grpc-keepalive-interval": member(
    durationFromZero,
    "2h",
    "idle time before the server pings a client; 0 disables pings",
  ),
  "grpc-keepalive-timeout": member(
    durationFromZero,
    "20s",
    "time to wait for a ping response before closing the connection; 0 disables pings",
  ),
  "fair-scheduling": member(
    boolean,
    "true",
    "share capacity fairly among clients and key prefixes when the member is overloaded",
  ),
  "enable-grpc-gateway": member(boolean, "true", "serve the JSON gateway under /v3/"),
  "watch-progress-notify-interval": member(
    duration(1, 600_000),
    "10m",
    "interval between progress notifications for idle watches",
  ),
  "compaction-batch-limit": member(
    integer({ min: 1, nothingIs: 1000 }),
    "1000",
    "maximum number of revisions removed in each compaction batch",
  ),
  "compaction-sleep-interval": member(durationFromZero, "10ms", "pause between compaction batches"),
  "max-learners": member(integer({ min: 0, most: 1000 }), "1", "maximum number of learners in the cluster"),
  "feature-gates": member(
    featureGates,
    "",
    "feature gates to enable or disable, such as Gate=true,Other=false",
  ),
  "unsafe-no-fsync": member(
    boolean,
    "false",
    "disable fsync of the Raft log; can lose acknowledged writes, so use it only for testing",
  ),

  "raft-read-timeout": memberIgnored(
    durationFromZero,
    "5s",
    "read timeout for peer connections",
    noPeerTimeouts,
  ),
  "raft-write-timeout": memberIgnored(
    durationFromZero,
    "5s",
    "write timeout for peer connections",
    noPeerTimeouts,
  ),
  "initial-election-tick-advance": memberIgnored(
    boolean,
    "true",
    "speed up the first election after startup",
    "a single member elects itself immediately, and a new cluster elects a leader as soon as all members are " +
      "connected; otherwise a member waits one election timeout",
  ),
  "max-snapshots": memberIgnored(
    count,
    "5",
    "maximum number of snapshot files to retain",
    "the Raft log is truncated without snapshot files",
  ),
  "max-wals": memberIgnored(
    count,
    "5",
    "maximum number of Raft log files to retain",
    "Raft log files are deleted when they are no longer needed",
  ),
  "memory-mlock": memberIgnored(
    boolean,
    "false",
    "lock memory pages in RAM",
    "the runtime does not support locking memory",
  ),
  "backend-batch-limit": memberIgnored(
    count,
    "0",
    "maximum number of operations per database commit",
    "commits are triggered by time and size",
  ),
  "backend-bbolt-freelist-type": memberIgnored(
    text,
    "map",
    "bbolt freelist type",
    "Keelson uses SQLite instead of bbolt",
  ),
  "bootstrap-defrag-threshold-megabytes": memberIgnored(
    count,
    "0",
    "minimum reclaimable space for defragmenting at startup",
    "free space is reclaimed while the member is running",
  ),
  "downgrade-check-time": memberIgnored(
    durationFromZero,
    "5s",
    "interval between downgrade status checks",
    "etcd's downgrade procedure is not supported",
  ),
  "socket-reuse-port": memberIgnored(
    boolean,
    "false",
    "set SO_REUSEPORT on listeners",
    "processes that share a port would receive each other's requests",
  ),
  "socket-reuse-address": memberIgnored(
    boolean,
    "false",
    "set SO_REUSEADDR on listeners",
    "the runtime sets this option automatically",
  ),
  "force-new-cluster": member(
    boolean,
    "false",
    "for disaster recovery: create a single-member cluster from this member's data; takes effect only once",
  ),
  "corrupt-check-time": member(
    durationFromZero,
    "0s",
    "interval at which the leader compares the data of all members; 0 disables the check",
  ),
  "compact-hash-check-time": member(
    duration(1),
    "1m",
    "interval between comparisons of compaction hashes; requires the feature gate CompactHashCheck",
  ),

  peers: clustering(
    peerItems,
    "",
    "enable managed mode with these member addresses: URLs, host[:port], dns:NAME[:PORT] or srv:NAME",
  ),
  "cluster-size": clustering(
    clusterSize,
    "",
    "with --peers: number of members when the cluster is created or switches to managed mode; defaults " +
      "to the number of listed peers",
  ),
  "cluster-secret-file": clustering(
    secret("file", text),
    "",
    "with --peers: file containing a shared secret of at least 32 characters for peer authentication",
  ),
  "force-new-cluster-on": clustering(
    text,
    "",
    "with --peers: recover from quorum loss by creating a single-member cluster from the named " +
      "member's data; takes effect once, until that member has started without it",
  ),
  "initial-advertise-peer-urls": clustering(
    endpoints("advertise-peer", false),
    undefined,
    "peer URLs to advertise to other members; defaults to --listen-peer-urls",
  ),
  "advertise-client-urls": clustering(
    endpoints("advertise-client", false),
    undefined,
    "client URLs to advertise in the member list; defaults to --listen-client-urls",
  ),
  "initial-cluster": clustering(
    initialCluster,
    undefined,
    "initial members of the cluster; defaults to this member only",
  ),
  "initial-cluster-state": clustering(
    oneOf("new", "existing"),
    "new",
    "whether to create a new cluster or join an existing one on first start",
  ),
  "initial-cluster-token": clustering(
    text,
    "etcd-cluster",
    "token from which the cluster ID and member IDs are derived",
  ),
  "strict-reconfig-check": clustering(
    boolean,
    "true",
    "reject membership changes that would cause a loss of quorum",
  ),
  join: clustering(
    endpoints("advertise-client", true),
    "",
    "client URLs of a running cluster to join; ignored if this member already has data",
  ),
  "join-user": clustering(
    secret("login", text),
    "",
    "with --join: user with the root role; defaults to ETCDCTL_USER",
  ),
  "join-password-file": clustering(
    secret("password-file", text),
    "",
    "with --join: file containing the password of --join-user; defaults to ETCDCTL_PASSWORD",
  ),
  "join-as-learner": clustering(
    boolean,
    "false",
    "with --join: remain a learner instead of being promoted after catching up",
  ),
  cacert: clustering(
    text,
    "",
    "with --join: CA file for verifying the cluster's certificates; defaults to --trusted-ca-file",
  ),
  cert: clustering(
    text,
    "",
    "with --join: client certificate to present to the cluster; defaults to this member's certificate",
  ),
  key: clustering(secret("file", text), "", "with --join: private key for --cert"),
  "insecure-skip-tls-verify": clustering(
    boolean,
    "false",
    "with --join: do not verify the cluster's certificates",
  ),
  "wait-cluster-ready-timeout": clustering(
    durationFromZero,
    "5s",
    "maximum time to wait for a leader at startup before serving clients",
  ),
  "leader-priority": clustering(
    leaderPriorities,
    "0",
    "leader priority; leadership is transferred to the healthy voting member with the highest value",
  ),
  "hold-feature-level": clustering(
    heldLevel,
    "0",
    "do not raise the feature level above this, so that an upgrade can be rolled back; 0 disables the hold",
  ),
  "pre-vote": clustering(
    boolean,
    "true",
    "use Raft pre-vote, which prevents a rejoining member from disrupting the cluster",
  ),
  "auto-compaction-mode": clustering(
    oneOf("periodic", "revision"),
    "periodic",
    "whether --auto-compaction-retention is a duration or a number of revisions",
  ),
  "auto-compaction-retention": clustering(
    retention,
    "0",
    "history to retain: a duration, a number of hours or a number of revisions; 0 disables periodic " +
      "and revision compaction",
  ),
  "v2-deprecation": clusteringIgnored(
    text,
    "write-only",
    "deprecation stage of the v2 store",
    "Keelson has no v2 store",
  ),
  "discovery-srv": clustering(text, "", "DNS domain whose SRV records list the initial members"),
  "discovery-srv-name": clustering(text, "", "with --discovery-srv: suffix for the SRV service name"),
  "discovery-token": discoveryRefused(secret("value", text), "", "cluster token for the discovery service"),
  "discovery-endpoints": discoveryRefused(text, "", "endpoints of the discovery service"),
  discovery: discoveryRefused(text, "", "URL of the v2 discovery service"),
  "discovery-proxy": discoveryRefused(text, "", "HTTP proxy for the v2 discovery service"),
  "discovery-cert": discoveryRefused(text, "", "client certificate for the discovery service"),
  "discovery-key": discoveryRefused(secret("file", text), "", "private key for --discovery-cert"),
  "discovery-cacert": discoveryRefused(text, "", "CA file for the discovery service"),
  "discovery-user": discoveryRefused(secret("login", text), "", "username for the discovery service"),
  "discovery-password": discoveryRefused(secret("value", text), "", "password for the discovery service"),
  "discovery-insecure-skip-tls-verify": discoveryRefused(
    boolean,
    "false",
    "do not verify the discovery service's certificate",
  ),
  "discovery-insecure-transport": discoveryIgnored(boolean, "true", "disable TLS for the discovery service"),
  "discovery-fallback": discoveryIgnored(oneOf("exit", "proxy"), "exit", "action to take if discovery fails"),
  "discovery-dial-timeout": discoveryIgnored(
    durationFromZero,
    "2s",
    "dial timeout for the discovery service",
  ),
  "discovery-request-timeout": discoveryIgnored(
    durationFromZero,
    "5s",
    "request timeout for the discovery service",
  ),
  "discovery-keepalive-time": discoveryIgnored(
    durationFromZero,
    "2s",
    "keep-alive interval for the discovery service",
  ),
  "discovery-keepalive-timeout": discoveryIgnored(
    durationFromZero,
    "6s",
    "keep-alive timeout for the discovery service",
  ),

  cors: security(
    origins,
    "",
    "allowed CORS origins, or *; by default, only same-origin requests are allowed",
  ),
  "host-whitelist": security(
    hostNames,
    "",
    "hostnames accepted in plain HTTP requests, or *; defaults to IP addresses, private hostnames and " +
      "this server's hostnames",
  ),
  "encryption-key-file": security(
    secret("key-file", text),
    "",
    "file containing the master key for encryption at rest: 32 random bytes, in hexadecimal or base64",
  ),
  "encryption-key-command": security(
    secret("command", text),
    "",
    "shell command that prints the master key, as an alternative to a key file",
  ),
  "encryption-kms-endpoint": security(
    text,
    "",
    "socket of a Kubernetes KMS v2 plugin, such as unix:///run/kms/kms.sock, as an alternative to a key file",
  ),
  "encryption-kms-poll-interval": security(
    duration(1_000),
    "1m",
    "interval for polling the KMS plugin's health and current key",
  ),
  "encryption-old-key-file": security(
    secret("key-file", text),
    "",
    "file containing the previous master key, for key rotation; if no new key is specified, encryption " +
      "is disabled",
  ),
  "encryption-old-key-command": security(
    secret("command", text),
    "",
    "shell command that prints the previous master key",
  ),
  "encryption-old-kms-endpoint": security(text, "", "socket of the KMS plugin for the previous master key"),
  "encryption-rotation-period": security(
    duration(1_000),
    "720h",
    "interval at which the data key is rotated and all data is re-encrypted",
  ),
  "admin-token-file": security(
    secret("file", text),
    "",
    "file containing the admin token for the REST API; if no token is set and authentication is " +
      "disabled, only local clients are served",
  ),
  "audit-log": security(
    text,
    "default",
    "audit log of administrative changes, logins and denied requests: a file, stdout, stderr or off; defaults to a file in the data directory",
  ),
  "audit-log-rotation-config-json": security(
    logRotation,
    `{"maxsize": 10, "maxbackups": 9}`,
    "rotation settings for the audit log, in the format of --log-rotation-config-json",
  ),
  "rest-requests-per-second": security(
    integer({ min: 0, max: 10_000_000 }),
    "10000",
    "REST rate limit per client address; 0 means unlimited; applies to local clients only if set explicitly",
  ),
  "apply-file": security(
    text,
    "",
    'setup file to apply once a majority of the voting members run with it, in the format of "keelson apply"',
  ),
  secure: security(
    boolean,
    "false",
    "with --peers and --cluster-secret-file: use TLS with certificates derived from the secret, require " +
      "authentication, and listen on all interfaces",
  ),
  "tls-san": security(
    certificateHosts,
    "",
    "with --secure: additional host names and IP addresses for the certificate, such as a load balancer's",
  ),
  "certs-dir": security(
    text,
    "",
    'directory created by "keelson certs" or mounted from a Kubernetes TLS secret; sets the ' +
      "certificates, keys, CAs and --client-cert-auth",
  ),
  "cert-file": security(text, "", "TLS certificate chain for client connections"),
  "key-file": security(secret("file", text), "", "private key for --cert-file"),
  "client-cert-auth": security(boolean, "false", "require clients to present a trusted certificate"),
  "http-client-cert-auth": security(
    boolean,
    "true",
    "if false, --listen-client-http-urls serves the console, REST and health checks without client certificates",
  ),
  "trusted-ca-file": security(
    text,
    "",
    "CA file for verifying client certificates; if set, clients must present a certificate",
  ),
  "client-cert-file": security(
    text,
    "",
    "client certificate for outgoing connections; defaults to --cert-file",
  ),
  "client-key-file": security(secret("file", text), "", "private key for --client-cert-file"),
  "client-crl-file": security(text, "", "certificate revocation list (CRL) for client certificates"),
  "client-cert-allowed-hostname": security(list, "", "allowed hostnames in client certificates"),
  "client-cert-allowed-cn": security(list, "", "allowed common names in client certificates"),
  "auto-tls": security(boolean, "false", "generate a self-signed certificate for client connections"),
  "peer-cert-file": security(text, "", "TLS certificate chain for peer connections"),
  "peer-key-file": security(secret("file", text), "", "private key for --peer-cert-file"),
  "peer-client-cert-auth": security(boolean, "false", "require peers to present a trusted certificate"),
  "peer-trusted-ca-file": security(
    text,
    "",
    "CA file for verifying peer certificates; if set, peers must present a certificate",
  ),
  "peer-client-cert-file": security(
    text,
    "",
    "client certificate for outgoing peer connections; defaults to --peer-cert-file",
  ),
  "peer-client-key-file": security(secret("file", text), "", "private key for --peer-client-cert-file"),
  "peer-cert-allowed-cn": security(list, "", "allowed common names in peer certificates"),
  "peer-cert-allowed-hostname": security(list, "", "allowed hostnames in peer certificates"),
  "peer-auto-tls": security(boolean, "false", "generate a self-signed certificate for peer connections"),
  "peer-crl-file": security(text, "", "certificate revocation list (CRL) for peer certificates"),
  "peer-skip-client-san-verification": security(
    boolean,
    "false",
    "do not verify that a peer's address is listed in its certificate",
  ),
  "self-signed-cert-validity": security(count, "1", "validity of self-signed certificates, in years"),
  "cipher-suites": security(cipherSuites, "", "allowed TLS 1.2 cipher suites, using Go's names"),
  "tls-min-version": security(oneOf("TLS1.2", "TLS1.3"), "TLS1.2", "minimum TLS version"),
  "tls-max-version": security(oneOf("", "TLS1.2", "TLS1.3"), "", "maximum TLS version; defaults to TLS1.3"),
  "auth-token": security(
    secret("jwt-options", authToken),
    "simple",
    "type of authentication token: simple, or jwt,sign-method=...,priv-key=...",
  ),
  "auth-token-ttl": security(
    inSeconds(integer({ min: 0, max: 1_000_000_000, nothingIs: 300 })),
    "300",
    "idle time after which a simple token expires, in seconds or as a duration",
  ),
  "bcrypt-cost": security(
    bcryptCost,
    "10",
    "bcrypt cost for password hashes, from 4 to 31; each increment doubles the hashing time",
  ),

  metrics: monitoring(
    oneOf("basic", "extensive"),
    "basic",
    "level of detail for metrics; extensive adds per-method latency",
  ),
  "listen-metrics-urls": monitoring(
    endpoints("listen", true),
    "",
    "additional URLs to listen on for metrics and health checks",
  ),
  "log-level": monitoring(logLevel, "info", "minimum log level"),
  "log-format": monitoring(
    oneOf("auto", "json", "console"),
    "auto",
    "log format; auto selects console on a terminal and json otherwise",
  ),
  "log-outputs": monitoring(
    logOutputs,
    "default",
    "log destinations: default (standard error), stderr, stdout, systemd/journal or files",
  ),
  "warning-apply-duration": monitoring(
    durationFromZero,
    "100ms",
    "log a warning if applying a request takes longer than this",
  ),
  "warning-unary-request-duration": monitoring(
    durationFromZero,
    "300ms",
    "log a warning if a unary request takes longer than this",
  ),
  logger: monitoringIgnored(
    oneOf("zap"),
    "zap",
    "logging library",
    "Keelson always uses its built-in logger",
  ),
  "enable-pprof": monitoringIgnored(
    boolean,
    "false",
    "serve profiling data over HTTP",
    "pprof is specific to the Go runtime",
  ),
  "enable-log-rotation": monitoring(
    boolean,
    "false",
    "rotate the log file; requires exactly one file in --log-outputs",
  ),
  "log-rotation-config-json": monitoring(
    logRotation,
    `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`,
    "log rotation settings: maxsize in megabytes, maxage in days and maxbackups; 0 means no limit for " +
      "maxage and maxbackups",
  ),
  "enable-distributed-tracing": monitoring(boolean, "false", "export OpenTelemetry traces of requests"),
  "distributed-tracing-address": monitoring(
    { ...text, placeholder: "host:port", emptyIsAbsent: true },
    "localhost:4317",
    "address of the trace collector, which receives OTLP over gRPC without TLS; unix:///path for a Unix socket",
  ),
  "distributed-tracing-service-name": monitoring(
    { ...text, emptyIsAbsent: true },
    "etcd",
    "service.name in traces",
  ),
  "distributed-tracing-instance-id": monitoring(
    text,
    "",
    "service.instance.id in traces; must be unique for each member",
  ),
  "distributed-tracing-sampling-rate": monitoring(
    count,
    "0",
    "number of requests to trace per million; applies only to requests without a trace context",
  ),

  "backup-schedule": backups(
    text,
    "",
    'backup schedule: an interval such as 1h, a cron expression in UTC such as "30 2 * * *", or off',
  ),
  "backup-to": backups(list, "", "backup destinations: directories and s3://bucket/prefix URLs"),
  "backup-keep": backups(
    text,
    keepDefault,
    "retention policy: how many backups to keep under each of the rules last, hourly, daily, weekly and monthly",
  ),
  "backup-log-interval": backups(
    text,
    "",
    `interval for archiving the log, or off; defaults to that of the existing schedule, or else ${logIntervalDefault}`,
  ),
  "backup-max-age": backups(
    text,
    "auto",
    "time without a successful backup after which backups are reported as overdue; auto means two scheduled runs",
  ),
  "backup-recipient": backups(
    list,
    "",
    "age public keys for encrypting backups on all members; can be repeated; none disables encryption",
  ),
  "backup-recipients-file": backups(text, "", "file containing additional age public keys, one per line"),
  "restore-from": backups(
    text,
    "",
    "if no member has data, restore the latest backup and archived log from this directory or " +
      "s3://bucket/prefix URL",
  ),
  "restore-series": backups(
    text,
    "",
    "with --restore-from: restore this backup series, or its latest successor",
  ),
  "restore-backup": backups(
    text,
    "",
    "with --restore-from: restore this backup, without replaying the archived log",
  ),
  "restore-to-revision": backups(text, "", "with --restore-from: restore to this revision"),
  "restore-identity-file": backups(
    secret("file", text),
    "",
    "file containing the age private keys for encrypted backups; read only for --restore-from and trial restores",
  ),
  "restore-from-file": backups(
    text,
    "",
    "with --peers: read the value of --restore-from from this file, which may be empty; the file is " +
      "reread while the member is waiting",
  ),
  "prevent-empty-start": backups(
    list,
    "",
    "do not form an empty cluster if one of these directories or s3://bucket/prefix URLs contains backups or is " +
      "unavailable; defaults to the destinations in --backup-to or --apply-file; off or an empty flag disables the check",
  ),
  "s3-endpoint": backups(text, "", "S3 endpoint URL; defaults to AWS_ENDPOINT_URL, or Amazon S3"),
  "s3-region": backups(text, "", "S3 region; defaults to AWS_REGION, or us-east-1"),
  "s3-credentials-file": backups(
    secret("file", text),
    "",
    "AWS credentials file; defaults to the AWS_* variables for access keys, web identity or container credentials",
  ),
  "s3-instance-role": backups(boolean, "false", "get S3 credentials from the role of this EC2 instance"),
  "s3-addressing-style": backups(
    oneOf("auto", "path", "virtual"),
    "auto",
    "whether to use path-style or virtual-hosted-style S3 URLs",
  ),
  "standby-of": standby(
    text,
    "",
    "run as a read-only copy of the etcd or Keelson cluster at these comma-separated client endpoints",
  ),
  "standby-cacert": standby(secret("public-file", text), "", "CA certificate used to verify the source"),
  "standby-cert": standby(secret("public-file", text), "", "client certificate for the source"),
  "standby-key": standby(secret("file", text), "", "private key of --standby-cert"),
  "standby-user": standby(secret("login", text), "", "user with the root role on the source"),
  "standby-password-file": standby(
    secret("password-file", text),
    "",
    "file containing the password of --standby-user",
  ),
} satisfies Record<string, Flag<unknown>>;

export type FlagName = keyof typeof flags;
/** The type of each flag's value. */
export type FlagValues = {
  readonly [Name in FlagName]: (typeof flags)[Name] extends Flag<infer Value> ? Value : never;
};

/** Throws an error that names the flag, or wherever else its value was set. */
export type Refuse = (name: FlagName, problem: string) => never;

export const flagNames = Object.keys(flags) as readonly FlagName[];

export function isFlagName(name: string): name is FlagName {
  return Object.hasOwn(flags, name);
}

/** Looks up the definition of a flag. The type of its value is `unknown`. */
export function flagOf(name: FlagName): Flag<unknown> {
  return flags[name];
}

const bootstrapFlags =
  /^(?:initial-(?:advertise|cluster)|discovery|join|(?:cacert|cert|key|insecure-skip-tls-verify)$)/;

/** Whether this is a bootstrap flag, which only matters to a member without data. See `config/bootstrap-flags.ts`. */
export function isBootstrapFlag(name: FlagName): boolean {
  return bootstrapFlags.test(name);
}

const ownFlagFamilies =
  /^(?:admin|apply|audit|backup|cluster|encryption|join|rest|restore|s3|standby)(?:-|$)/;
const otherOwnFlags: ReadonlySet<FlagName> = new Set<FlagName>([
  "cacert",
  "cert",
  "certs-dir",
  "client-cert-allowed-cn",
  "compression",
  "fair-scheduling",
  "force-new-cluster-on",
  "hold-feature-level",
  "http-client-cert-auth",
  "insecure-skip-tls-verify",
  "key",
  "leader-priority",
  "peers",
  "prevent-empty-start",
  "quota-compaction-keep",
  "secure",
  "tls-san",
  "wait-cluster-ready-timeout",
]);

/** Whether etcd has no flag of this name. */
export function isOwnFlag(name: string): boolean {
  return isFlagName(name) && (ownFlagFamilies.test(name) || otherOwnFlags.has(name));
}
